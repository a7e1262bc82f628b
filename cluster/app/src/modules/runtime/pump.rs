//! The actors that run a module's event handlers.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::{Instrument, Span};
use umbel_actors::supervision::__private::contained;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, AskError, ChildSpec, Message, Myself, Reply,
    Shutdown, TraceContext,
};

use crate::modules::activity::Activity;
use crate::modules::context::ModuleContext;
use crate::modules::events::{Attendance, HandlerSubscription, Inbox, Running, Traced};
use crate::modules::module::panicked;
use crate::modules::registration::Handler;

/// A subscription that is passed on from one instance of a module to the next. Cheap to clone.
#[derive(Clone)]
pub(super) struct SharedSubscription {
    /// `None` once the module has stopped for good.
    events: Arc<Mutex<Option<HandlerSubscription>>>,
    inbox: Arc<Inbox>,
    /// True once it has been unsubscribed.
    has_ended: watch::Sender<bool>,
    /// True if the next instance does not take the subscription over.
    is_orphaned: Arc<AtomicBool>,
}

impl SharedSubscription {
    pub(super) fn new(events: HandlerSubscription) -> Self {
        Self {
            inbox: events.inbox.clone(),
            events: Arc::new(Mutex::new(Some(events))),
            has_ended: watch::Sender::new(false),
            is_orphaned: Arc::default(),
        }
    }

    /// Waits until the subscription has been unsubscribed.
    pub(super) async fn ended(&self) {
        // The sender is in `self`, so the channel is open.
        let _ = self.has_ended.subscribe().wait_for(|has_ended| *has_ended).await;
    }

    /// Lets the replaced instance handle the queued events and then unsubscribe, because the next
    /// instance has no handler for them. Call this method before the replaced instance pauses its
    /// handlers.
    pub(super) fn drain_here(&self) {
        self.is_orphaned.store(true, Ordering::Release);
    }

    pub(super) fn lost(&self) -> u64 {
        self.inbox.record_losses()
    }
}

/// Which events the handlers of an instance take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intake {
    /// None; another instance handles them.
    Paused,
    /// All events.
    All,
    /// The queued events. The handler then unsubscribes, because its module stops.
    Drain,
}

/// Runs one event handler, for one event after the other, while its instance serves.
#[derive(Clone)]
pub(super) struct Pump {
    pub(super) topic: &'static str,
    pub(super) handler: Handler,
    pub(super) subscription: SharedSubscription,
    pub(super) intake: watch::Receiver<Intake>,
    /// The number of the instance's pumps that may be processing an event.
    pub(super) busy: watch::Sender<usize>,
    pub(super) context: ModuleContext,
}

#[derive(Message)]
pub(super) struct Take(Traced, Running, Reply<()>);

impl Pump {
    pub(super) fn child(self, number: usize) -> ChildSpec<()> {
        self.subscription.inbox.set_module(self.context.name());
        if self.context.is_optional() {
            self.subscription.inbox.make_optional();
        }
        let name = self.context.actor_name(&format!("on/{}/{number}", self.topic));
        let (system, longest) = (self.context.system().clone(), self.context.options().event);
        let child = system.child(name, move || (self.clone(), ()));
        child.shutdown(Shutdown::Timeout(longest)).with_handle(())
    }

    /// Forwards events to the actor while its instance serves. The subscription stays locked during
    /// that time, so that no two instances take the same event.
    async fn forward_events(self, to: Address<Take>, _attendance: Attendance) {
        let mut intake = self.intake.clone();
        let longest = self.context.options().event.saturating_add(Duration::from_secs(5));
        loop {
            if intake.wait_for(|intake| self.topic_intake(*intake) != Intake::Paused).await.is_err()
            {
                return;
            }
            let mut subscription = self.subscription.events.lock().await;
            let _busy = BusyGuard::new(&self.busy);
            loop {
                let Some(events) = subscription.as_ref().map(|it| &it.inbox) else { return };
                let now = *intake.borrow_and_update();
                let event = match self.topic_intake(now) {
                    Intake::Paused => break,
                    Intake::All => tokio::select! {
                        biased;
                        changed = intake.changed() => match changed {
                            Ok(()) => continue,
                            // The instance has been dropped.
                            Err(_) => return,
                        },
                        event = events.next() => event,
                    },
                    Intake::Drain => events.try_next(),
                };
                events.record_losses();
                let Some((event, running)) = event else {
                    *subscription = None;
                    self.subscription.has_ended.send_replace(true);
                    return;
                };
                match to.ask_within(longest, |reply| Take(event, running, reply)).await {
                    // After a timeout the handler is still blocked. The next event waits behind it
                    // in the mailbox.
                    Ok(()) | Err(AskError::TimedOut(_)) => {}
                    // The actor has ended, and this task ends with it.
                    Err(_) => return,
                }
            }
        }
    }

    /// Returns which events of this topic to take, given those that the instance takes in general.
    fn topic_intake(&self, instance: Intake) -> Intake {
        match instance {
            Intake::Paused if self.subscription.is_orphaned.load(Ordering::Acquire) => {
                Intake::Drain
            }
            intake => intake,
        }
    }

    /// Returns the span in which the handler continues the trace of an event's publisher.
    fn span(&self, trace: Option<&TraceContext>) -> Span {
        let Some((traces, trace)) = self.context.system().traces().zip(trace) else {
            return Span::none();
        };
        let (module, topic) = (self.context.name(), self.topic);
        let span = tracing::info_span!(target: "umbel::message", parent: None, "event", otel.name = topic, otel.kind = "consumer", module, topic);
        traces.go_on(&span, trace);
        span
    }
}

/// Marks a pump as busy until it is dropped.
struct BusyGuard<'a>(&'a watch::Sender<usize>);

impl<'a> BusyGuard<'a> {
    fn new(busy: &'a watch::Sender<usize>) -> Self {
        busy.send_modify(|busy| *busy += 1);
        Self(busy)
    }
}

impl Drop for BusyGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|busy| *busy -= 1);
    }
}

impl Actor for Pump {
    type Msg = Take;
    /// The task that forwards events. It ends with the actor.
    type State = JoinSet<()>;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Take>,
        (): (),
    ) -> Result<JoinSet<()>, ActorProcessingErr> {
        let mut forwarding = JoinSet::new();
        forwarding
            .spawn(self.clone().forward_events(myself.address(), self.subscription.inbox.attend()));
        Ok(forwarding)
    }

    async fn handle(
        &self,
        _: ActorRef<Take>,
        Take(Traced { event, trace }, running, reply): Take,
        _: &mut JoinSet<()>,
    ) -> Result<(), ActorProcessingErr> {
        let within = self.context.options().event;
        // Catch a panic, so that it fails only this event. If the actor ended, its restart would
        // count towards the module's restart limit.
        let handled = AssertUnwindSafe(
            Activity::Event(self.topic).run(async { (self.handler)(event).await }),
        );
        let span = self.span(trace.as_ref());
        let handled = handled.catch_unwind().instrument(span.clone());
        let why = match timeout(within, handled).await {
            Ok(Ok(Ok(()))) => None,
            Ok(Ok(Err(why))) => Some(why.to_string()),
            Ok(Err(panic)) => Some(panicked(contained::panic_text(panic)).to_string()),
            Err(_) => Some(format!("it did not finish within {within:?}")),
        };
        if let Some(why) = why {
            let (module, topic) = (self.context.name(), self.topic);
            let _entered = span.enter();
            tracing::warn!(target: "umbel::module", module, topic, %why, "failed to handle an event");
        }
        running.finish();
        reply.send(());
        Ok(())
    }
}
