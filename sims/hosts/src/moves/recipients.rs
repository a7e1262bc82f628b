//! The durable actors whose mail waits through an upgrade. Each keeps a list of the messages that it has run.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tracing_subscriber::registry::{LookupSpan, Registry};
use umbel::actors::tracing::{Instrument, Span, info_span};
use umbel::actors::{TraceContext, Traces};
use umbel::durable::{Actors, Durables, Failure, Options, Turn};

use super::event::Event;
use crate::Result;
use crate::event::{Time, now};
use crate::reporting::report;

/// The shortest postponement, for a message whose time has come while its writer still holds it.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The deadline of a call. It has room for a busy machine.
const CALL_WITHIN: Duration = Duration::from_secs(60);

/// A message to a recipient.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) number: usize,
    /// The `traceparent` and the `tracestate` under which it is sent.
    pub(super) trace: Option<(String, String)>,
    /// A build that never runs this message, and the time until which that build postpones it.
    pub(super) postponed: Option<(String, Time)>,
}

/// A message that has run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Delivery {
    pub(super) note: Note,
    /// The trace that its turn has continued.
    pub(super) trace: Option<(String, String)>,
    pub(super) build: String,
    pub(super) at: Time,
    pub(super) attempt: u32,
}

/// The work of a node for one recipient.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Action {
    Tell(Note),
    /// Lets a turn of the recipient send the message.
    Forward(Note),
    Purge,
    Inspect,
}

/// A recipient, as the store and its holder show it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) has_state: bool,
    /// The number of stored messages, and of those that wait for a later time without a failed attempt.
    pub(super) waiting: usize,
    pub(super) postponed: usize,
    /// The build of the holder.
    pub(super) holder: String,
    pub(super) deliveries: Vec<Delivery>,
}

/// The name of this node's build.
struct Build(String);

#[derive(Default, Serialize, Deserialize)]
struct Recipient {
    deliveries: Vec<Delivery>,
}

#[umbel::actor(durable)]
impl Recipient {
    pub fn deliver(&mut self, note: Note, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let build = turn.resource::<Build>()?.0.clone();
        if let Some((writer, until)) = &note.postponed
            && *writer == build
        {
            return Err(Failure::retry_after(until.saturating_sub(now()).max(AGAIN_AFTER)));
        }
        let trace = SpanTraces.current().map(|it| (it.to_string(), it.state().to_owned()));
        self.deliveries.push(Delivery { note, trace, build, at: now(), attempt: turn.attempt() });
        Ok(())
    }

    pub fn forward(&mut self, note: Note, turn: &mut Turn<Self>) {
        turn.send(turn.me().deliver(note));
    }

    pub fn read(&self, turn: &mut Turn<Self>) -> Result<(String, Vec<Delivery>), Failure> {
        Ok((turn.resource::<Build>()?.0.clone(), self.deliveries.clone()))
    }
}

/// A handle to the recipients.
#[derive(Clone)]
pub(super) struct Recipients(Actors<Recipient>);

impl Recipients {
    pub(super) async fn start(durables: &Durables, build: String) -> Result<Self> {
        let options = Options::new().in_order().resource(Build(build));
        Ok(Self(durables.run_with::<Recipient>(options).await?.within(CALL_WITHIN)))
    }

    /// Carries out actions, and reports the inspected recipients or the first error.
    pub(super) async fn obey(&self, actions: Vec<(String, Action)>) {
        // Each has a task, because an ask would wait behind the earlier tells of its task.
        let mut tasks = JoinSet::new();
        for (key, action) in actions {
            let recipients = self.clone();
            tasks.spawn(async move {
                let status = recipients.act(&key, action.clone()).await;
                let status = status.map_err(|why| format!("{action:?} of {key} failed: {why}"))?;
                Ok(status.map(|status| (key, status)))
            });
        }
        let outcomes = tasks.join_all().await;
        report(&Event::Acted(outcomes.into_iter().filter_map(Result::transpose).collect()));
    }

    async fn act(&self, key: &str, action: Action) -> Result<Option<Status>, Failure> {
        let recipient = self.0.get(key);
        match action {
            Action::Tell(note) => {
                let (span, id) = (span_of(&note)?, note.number.to_string());
                async { recipient.deliver(note).once(id).tell().await }.instrument(span).await?;
            }
            Action::Forward(note) => {
                let (span, id) = (span_of(&note)?, note.number.to_string());
                async { recipient.forward(note).once(id).await }.instrument(span).await?;
            }
            Action::Purge => self.0.purge(key).await?,
            Action::Inspect => return self.inspect(key).await.map(Some),
        }
        Ok(None)
    }

    async fn inspect(&self, key: &str) -> Result<Status, Failure> {
        let stored = self.0.inspect(key).await?;
        let (holder, deliveries) = self.0.get(key).read().await?;
        let now = Some(UNIX_EPOCH + now());
        Ok(Status {
            has_state: stored.state.is_some(),
            waiting: stored.mail.len(),
            postponed: stored.mail.iter().filter(|it| it.attempts == 0 && it.due > now).count(),
            holder,
            deliveries,
        })
    }
}

fn span_of(note: &Note) -> Result<Span, Failure> {
    let span = info_span!("send");
    if let Some((parent, state)) = &note.trace {
        SpanTraces.go_on(&span, &parent.parse::<TraceContext>()?.with_state(state)?);
    }
    Ok(span)
}

/// A tracer that keeps each context unchanged in its span.
pub(super) struct SpanTraces;

impl Traces for SpanTraces {
    fn current(&self) -> Option<TraceContext> {
        Span::current().with_subscriber(|(id, dispatch)| {
            let span = dispatch.downcast_ref::<Registry>()?.span(id)?;
            span.scope().find_map(|it| it.extensions().get().cloned())
        })?
    }

    fn go_on(&self, span: &Span, with: &TraceContext) {
        span.with_subscriber(|(id, dispatch)| {
            dispatch.downcast_ref::<Registry>()?.span(id)?.extensions_mut().replace(with.clone())
        });
    }
}
