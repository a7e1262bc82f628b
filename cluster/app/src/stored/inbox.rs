//! The durable kind whose turns run the handler of a subscriber.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tracing::{Instrument, Span};
use umbel_actors::System;
use umbel_durable::__private::Subscription;
use umbel_durable::{self as durable, Durable, Turn};
use umbel_services::Failure;

use super::delivery::{Delivery, Subscriber};
use super::entry::{Body, Entry, Trace};
use super::event::StoredEvent;

/// The actors of a subscription. They have no state.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Inbox;

/// The resource with the handler of one instance of a module.
pub(super) struct Handler {
    subscriber: Arc<Subscriber>,
    function: Function,
}

/// A handler that takes its event as JSON.
pub(super) type Function =
    Box<dyn Fn(&str, Delivery) -> serde_json::Result<Handling> + Send + Sync>;

type Handling = BoxFuture<'static, Result<(), Failure>>;

pub(super) fn decoding<E: StoredEvent, F: Future<Output = Result<(), Failure>> + Send + 'static>(
    handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
) -> Function {
    Box::new(move |json, delivery| Ok(handle(serde_json::from_str(json)?, delivery).boxed()))
}

impl Handler {
    pub(super) fn new(subscription: Subscription, function: Function) -> Self {
        Self { subscriber: Arc::new(Subscriber::new(subscription)), function }
    }
}

impl Durable for Inbox {
    /// Each subscription runs this type under a name of its own.
    const KIND: &'static str = "events";
    type Message = Entry;
    type Answer = ();

    async fn handle(
        &mut self,
        entry: Entry,
        turn: &mut Turn<Self>,
    ) -> Result<(), durable::Failure> {
        let json = match entry.body {
            Body::Event(json) => json,
            Body::Expired(count) => {
                turn.refuse(format!(
                    "{count} events expired before the module read them; repair its data, and discard this letter"
                ));
                return Ok(());
            }
        };
        let handler = turn.resource::<Handler>()?;
        let delivery = Delivery {
            app: turn.resource()?,
            context: turn.resource()?,
            subscriber: handler.subscriber.clone(),
            id: entry.id,
            published_at: UNIX_EPOCH + Duration::from_millis(entry.at),
            attempt: turn.attempt(),
            has_transaction: AtomicBool::new(false),
        };
        let span = span(turn.system(), entry.trace, &delivery);
        // An unreadable event gets all its attempts, because a newer replica may read it.
        let handling = span
            .in_scope(|| (handler.function)(&json, delivery))
            .map_err(|why| format!("the handler's type cannot read the event: {why}"))?;
        handling.instrument(span).await.map_err(durable::Failure::new)
    }

    fn only_reads(_: &Entry) -> bool {
        true
    }
}

/// Returns a span in the publisher's trace, if there is one.
fn span(system: &System, trace: Option<Trace>, delivery: &Delivery) -> Span {
    let Some((traces, trace)) = system.traces().zip(trace.and_then(|it| it.context())) else {
        return Span::none();
    };
    let span = tracing::info_span!(
        target: "umbel::message", parent: None, "stored event",
        module = delivery.context.name(), id = delivery.id(), attempt = delivery.attempt,
    );
    traces.go_on(&span, &trace);
    span
}
