//! The parts that the agents of a node share, and the list of those that have an actor.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Once};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use umbel_actors::{Address, DeadLetter, DeadLetterReason, System};
use umbel_trail::Trail;

use crate::bus::Bus;
use crate::enforcer::Enforcer;
use crate::kind::Kind;
use crate::mail::Mail;
use crate::places::Places;
use crate::pool::Pool;
use crate::router::Router;
use crate::{
    AgentError, AgentsConfig, BoxFuture, Grant, PolicyError, Recall, SessionStore, State, Status,
    ToolSource,
};

pub(crate) struct Runtime {
    pub(crate) system: System,
    pub(crate) config: AgentsConfig,
    pub(crate) kinds: BTreeMap<String, Arc<Kind>>,
    pub(crate) pools: BTreeMap<String, Arc<Pool>>,
    pub(crate) places: Arc<Places>,
    pub(crate) place_names: Vec<String>,
    pub(crate) sources: Vec<Arc<dyn ToolSource>>,
    pub(crate) store: Arc<dyn SessionStore>,
    pub(crate) memory: Option<Arc<dyn Recall>>,
    pub(crate) router: Option<Arc<dyn Router>>,
    pub(crate) enforcer: Enforcer,
    pub(crate) bus: Bus,
    pub(crate) is_draining: AtomicBool,
    pub(crate) policy_error: Mutex<Option<PolicyError>>,
    pub(crate) sweep_error: Mutex<Option<String>>,
    pub(crate) active: Mutex<BTreeMap<Arc<str>, Active>>,
    /// The warning that the store ignores grants.
    pub(crate) unfenced_warning: Arc<Once>,
    pub(crate) start: Start,
}

/// An agent that has an actor. Only the drop of that actor removes it, so no agent ever has two.
pub(crate) struct Active {
    address: watch::Receiver<Option<Address<Mail>>>,
    pub(crate) status: Status,
    pub(crate) changed: Instant,
}

/// The function that starts the actor of an agent.
///
/// An actor starts other agents when it delegates or sends. So the runtime lies below the actor, and is given this.
type Start = fn(&Arc<Runtime>, &str, Option<Grant>) -> BoxFuture<'static, Option<Address<Mail>>>;

impl Runtime {
    pub(crate) fn trail(&self) -> &Trail {
        &self.enforcer.trail
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.system.is_stopping() || self.is_draining.load(Ordering::SeqCst)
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
        name: &Arc<str>,
        grant: Option<&Grant>,
    ) -> Result<Address<Mail>, AgentError> {
        while !self.system.is_stopping() {
            if let Some(mut address) = self.register(name, grant)? {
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
        name: &Arc<str>,
        grant: Option<&Grant>,
    ) -> Result<Option<watch::Receiver<Option<Address<Mail>>>>, AgentError> {
        let mut active = self.active.lock();
        if let Some(known) = active.get(name) {
            return Ok(Some(known.address.clone()));
        }
        if active.len() >= self.config.active_max {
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
            Active { address: address.clone(), status: Status::default(), changed: Instant::now() },
        );
        drop(active);
        let started = (self.start)(self, name, grant.cloned());
        // A task of its own, because other callers wait for this start too.
        tokio::spawn(async move { _ = sender.send(started.await) });
        Ok(Some(address))
    }

    pub(crate) fn publish(&self, name: &str, status: Status) {
        if let Some(active) = self.active.lock().get_mut(name).filter(|it| it.status != status) {
            (active.status, active.changed) = (status, Instant::now());
        }
    }

    pub(crate) fn deregister(&self, name: &str) {
        let removed = self.active.lock().remove(name);
        drop(removed);
    }
}
