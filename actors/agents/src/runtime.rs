//! The parts that the agents of a node share, and the list of those that have an actor.
//!
//! The folder has the ways to those actors: `handle` sends them `mail`, `router` reaches other nodes, and `topic` and
//! `delivery` carry the messages of agents.

pub(crate) mod delivery;
pub(crate) mod feed;
pub(crate) mod handle;
pub(crate) mod life;
pub(crate) mod mail;
pub(crate) mod router;
pub(crate) mod topic;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use umbel_actors::{Address, DeadLetter, DeadLetterReason, SupervisorRef, System};

use self::mail::Mail;
use self::router::Router;
use crate::definition::setup::Setup;
use crate::tool::enforcer::Enforcer;
use crate::trail::Trail;
use crate::{AgentError, BoxFuture, Grant, PolicyError, SessionStore, State, Status};

pub(crate) struct Runtime {
    pub(crate) system: System,
    /// The name of the supervision tree.
    pub(crate) name: String,
    pub(crate) tree: OnceLock<SupervisorRef>,
    pub(crate) setup: Mutex<Arc<Setup>>,
    /// The topics at the start.
    pub(crate) topics: Vec<String>,
    pub(crate) store: Arc<dyn SessionStore>,
    pub(crate) router: Option<Arc<dyn Router>>,
    /// True if the program's own requests go through the router, too.
    pub(crate) is_relayed: bool,
    pub(crate) enforcer: Enforcer,
    /// Each handle of the program has a receiver.
    pub(crate) handles: watch::Sender<()>,
    /// False while the services of tools may be starting or stopping. Each send restarts the maintenance.
    pub(crate) is_serving: watch::Sender<bool>,
    /// The busy agents that the start has left to the maintenance.
    pub(crate) unresumed: Mutex<Option<Vec<String>>>,
    pub(crate) is_stopped: AtomicBool,
    pub(crate) is_draining: AtomicBool,
    pub(crate) halt: watch::Sender<Halt>,
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) sandboxing: Arc<crate::tool::sandboxing::Sandboxing>,
    /// The time until which new turns are left to the next node. `None` unless the agents of a cluster are paused.
    pub(crate) defers_until: Mutex<Option<Instant>>,
    /// Number of relayed turns that callers on this node hold, by the names of their agents.
    pub(crate) callers: Mutex<BTreeMap<Arc<str>, usize>>,
    pub(crate) policy_error: Mutex<Option<PolicyError>>,
    pub(crate) sweep_error: Mutex<Option<String>>,
    pub(crate) active: Mutex<BTreeMap<Arc<str>, Active>>,
    /// The warning that the store ignores grants.
    pub(crate) unfenced_warning: Arc<Once>,
    #[cfg(feature = "http")]
    pub(crate) bearers: Mutex<Bearers>,
    pub(crate) start: Start,
}

/// The progress of an end that cannot wait for whole turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Halt {
    NotYet,
    /// The turns have stopped between two steps, and their callers on this node wait no longer.
    Turns,
    /// The end is about to close the connections, so no HTTP request waits for any turn.
    Requests,
}

/// The latest token of each group of HTTP routes.
#[cfg(feature = "http")]
#[derive(Default)]
pub(crate) struct Bearers {
    pub(crate) conversations: Option<umbel_http::Bearer>,
    pub(crate) approvals: Option<umbel_http::Bearer>,
}

/// An agent that has an actor. Only the drop of that actor removes it, so no agent ever has two.
pub(crate) struct Active {
    address: watch::Receiver<Option<Address<Mail>>>,
    pub(crate) status: Status,
    pub(crate) changed: Instant,
    /// The definitions that the actor uses.
    pub(crate) setup: Arc<Setup>,
    /// Number of turns that the actor has ended.
    pub(crate) ended: usize,
    /// The value of `ended` for which a pause waits.
    pub(crate) awaited: usize,
    /// True while a tool runs.
    pub(crate) is_calling: bool,
    /// True if a report has named the turn as cut off.
    pub(crate) is_overdue: bool,
}

/// The function that starts the actor of an agent.
///
/// An actor starts other agents when it delegates or sends. So the runtime lies below the actor, and is given this.
type Start = fn(
    &Arc<Runtime>,
    &Arc<Setup>,
    &str,
    Option<Grant>,
) -> BoxFuture<'static, Option<Address<Mail>>>;

impl Runtime {
    pub(crate) fn trail(&self) -> &Trail {
        &self.enforcer.trail
    }

    pub(crate) fn setup(&self) -> Arc<Setup> {
        self.setup.lock().clone()
    }

    /// Returns the router if it carries the program's own requests.
    pub(crate) fn relay(&self) -> Option<&Arc<dyn Router>> {
        self.router.as_ref().filter(|_| self.is_relayed)
    }

    /// Makes each actor look at its definitions and its next step.
    pub(crate) fn alarm_all(&self) {
        let actors: Vec<_> =
            self.active.lock().values().filter_map(|it| it.address.borrow().clone()).collect();
        for actor in actors {
            // Any other message in a full mailbox has the same effect.
            let _ = actor.try_tell(Mail::Alarm);
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.system.is_stopping() || self.is_stopped.load(Ordering::SeqCst)
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.is_stopping() || self.is_draining.load(Ordering::SeqCst)
    }

    /// Returns whether an agent leaves its next turn to the next node. The end may be waiting for a caller on this one.
    pub(crate) fn defers(&self, name: &str) -> bool {
        let until = *self.defers_until.lock();
        until.is_some_and(|it| Instant::now() < it) && !self.callers.lock().contains_key(name)
    }

    /// Reports a dead letter for a kind or a topic, and returns its cause. It has no key and no text to forget.
    pub(crate) fn refused(&self, to: &str, why: AgentError) -> AgentError {
        let reason = match why {
            AgentError::Denied(_) => DeadLetterReason::Denied,
            AgentError::RateLimited { .. } => DeadLetterReason::RateLimited,
            _ => DeadLetterReason::NotStored,
        };
        self.system.dead_letter(DeadLetter::new(format!("agents/{to}"), "Prompt", 1, reason));
        why
    }

    /// Returns whether an agent still waits for the approval with this id.
    pub(crate) fn is_open(&self, name: &str, id: &str) -> bool {
        let active = self.active.lock();
        active.get(name).is_some_and(|it| it.status.approvals.iter().any(|it| it.id == id))
    }

    pub(crate) fn running(&self, name: &str) -> Option<Address<Mail>> {
        self.active.lock().get(name)?.address.borrow().clone()
    }

    /// Returns the agent's actor, and starts one if necessary.
    pub(crate) async fn activate(
        self: &Arc<Self>,
        setup: &Arc<Setup>,
        name: &Arc<str>,
        grant: Option<&Grant>,
    ) -> Result<Address<Mail>, AgentError> {
        while !self.is_stopping() {
            if let Some(mut address) = self.register(setup, name, grant)? {
                let started = address.wait_for(Option::is_some).await;
                return started.ok().and_then(|it| it.clone()).ok_or(AgentError::Stopped);
            }
            sleep(Duration::from_millis(1)).await;
        }
        Err(AgentError::Stopped)
    }

    /// Returns `None` while an idle agent makes room.
    fn register(
        self: &Arc<Self>,
        setup: &Arc<Setup>,
        name: &Arc<str>,
        grant: Option<&Grant>,
    ) -> Result<Option<watch::Receiver<Option<Address<Mail>>>>, AgentError> {
        let mut active = self.active.lock();
        if let Some(known) = active.get(name) {
            return Ok(Some(known.address.clone()));
        }
        if active.len() >= self.setup().config.active_max {
            let idle = active.values().filter(|it| {
                matches!(it.status.state, State::Ready | State::Suspended)
                    && it.status.open_turns == 0
            });
            let oldest = idle
                .min_by_key(|it| it.changed)
                .ok_or(AgentError::Busy { waiting: active.len() })?;
            oldest.address.borrow().iter().for_each(|it| _ = it.try_tell(Mail::Evict));
            return Ok(None);
        }
        let (sender, address) = watch::channel(None);
        active.insert(
            name.clone(),
            Active {
                address: address.clone(),
                status: Status::default(),
                changed: Instant::now(),
                setup: setup.clone(),
                ended: 0,
                awaited: 0,
                is_calling: false,
                is_overdue: false,
            },
        );
        drop(active);
        let started = (self.start)(self, setup, name, grant.cloned());
        // A task of its own, because other callers wait for this start too.
        tokio::spawn(async move { _ = sender.send(started.await) });
        Ok(Some(address))
    }

    pub(crate) fn publish(&self, name: &str, status: Status) {
        if let Some(active) = self.active.lock().get_mut(name).filter(|it| it.status != status) {
            (active.status, active.changed) = (status, Instant::now());
        }
    }

    pub(crate) fn update(&self, name: &str, change: impl FnOnce(&mut Active)) {
        if let Some(active) = self.active.lock().get_mut(name) {
            change(active);
        }
    }

    pub(crate) fn deregister(&self, name: &str) {
        let removed = self.active.lock().remove(name);
        drop(removed);
    }
}
