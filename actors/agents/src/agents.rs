//! The runtime: the kinds, and the agents that have an actor.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use umbel_actors::{Address, Overflow, System};
use umbel_services::ServiceManager;
use umbel_trail::{Entry, Trail};

use crate::agent::Kind;
use crate::bus::Bus;
use crate::enforcer::Enforcer;
use crate::places::Places;
use crate::pool::Pool;
use crate::shell::{Mail, Request, Shell};
use crate::turn::delegate_of;
use crate::{
    AgentError, AgentRef, AgentsBuilder, AgentsConfig, Approval, ApprovalRequest, BoxFuture,
    Policy, PolicyError, Prompt, Publication, Publications, Recall, SessionStore, State, Status,
    StoreError, ToolSource, Verdict,
};

/// The agents of a node. They run until the system shuts down.
#[derive(Clone)]
pub struct Agents(pub(crate) Arc<Shared>);

/// The way to agents on other nodes.
pub trait Router: Send + Sync + 'static {
    /// Returns when the agent has stored the prompt.
    fn deliver<'a>(
        &'a self,
        agent: &'a str,
        prompt: Prompt,
    ) -> BoxFuture<'a, Result<(), AgentError>>;

    /// Passes a message to the listeners on all nodes.
    fn publish<'a>(
        &'a self,
        topic: &'a str,
        publication: Publication,
    ) -> BoxFuture<'a, Result<(), AgentError>>;

    /// Listens to the publishers on all nodes.
    fn listen<'a>(
        &'a self,
        topic: &'a str,
        overflow: Overflow,
    ) -> BoxFuture<'a, Result<Publications, AgentError>>;

    /// Calls [`AgentRef::expire`] on the agent's node.
    fn expire<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), AgentError>>;
}

pub(crate) struct Shared {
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
    pub(crate) active: Mutex<BTreeMap<Arc<str>, Active>>,
}

/// An agent that has an actor. Only the drop of that actor removes it, so no agent ever has two.
pub(crate) struct Active {
    address: watch::Receiver<Option<Address<Mail>>>,
    pub(crate) status: Status,
    pub(crate) changed: Instant,
}

impl Agents {
    /// Returns a builder. It needs a storage, a model and a kind.
    pub fn builder(system: &System, services: &ServiceManager) -> AgentsBuilder {
        AgentsBuilder::new(system, services)
    }

    /// Returns the agent of a kind for a key, such as a customer or a conversation.
    pub fn get(&self, kind: &str, key: &str) -> Result<AgentRef, AgentError> {
        check_key(key)?;
        self.named(&format!("{kind}/{key}"))
    }

    /// Returns the open approvals of all agents on this node.
    pub fn approvals(&self) -> Vec<ApprovalRequest> {
        self.0.active.lock().values().flat_map(|it| it.status.approvals.clone()).collect()
    }

    /// Decides an approval by its id, and returns when the decision is durable.
    pub async fn decide(&self, id: &str, verdict: Verdict) -> Result<(), AgentError> {
        let agent = id
            .rsplit_once('/')
            .filter(|_| id.len() < 512 && !id.contains(char::is_control))
            .and_then(|(agent, _)| self.named(agent).ok());
        agent
            .ok_or(AgentError::NoSuchApproval)?
            .request(Request::Decide(id.into(), verdict))
            .await
            .map(drop)
    }

    /// Replaces the policy: `agents.reload_policy(Rules::from_file("policy.toml"))`.
    ///
    /// # Errors
    /// Returns the error of loading, or of a [misspelt name](Policy::restricted). The old policy stays, and
    /// [`Agents::health`] reports the error.
    pub fn reload_policy(
        &self,
        loaded: Result<impl Policy, PolicyError>,
    ) -> Result<(), PolicyError> {
        let replaced = loaded.and_then(|it| {
            // A tool that the current policy restricts may be missing for now.
            let current =
                crate::subject::restricted(&*self.0.enforcer.policy()).unwrap_or_default();
            crate::subject::check(&it, &self.0.kinds, |it| current.contains(it))?;
            self.0.enforcer.replace(Arc::new(it)).map_err(|why| PolicyError(why.to_string()))
        });
        if replaced.is_err() {
            let _ = self.trail().append(Entry::new("policy", "", "rejected"));
        }
        *self.0.policy_error.lock() = replaced.clone().err();
        replaced
    }

    /// Starts no further step on this node, and waits for the running ones. Returns `false` after `deadline`.
    ///
    /// Call this before a planned shutdown, which would otherwise leave tool calls with unknown outcomes.
    /// Messages are still stored. All turns continue after the next start.
    pub async fn drain(&self, deadline: Duration) -> bool {
        self.0.is_draining.store(true, Ordering::SeqCst);
        let agents: Vec<_> =
            self.0.active.lock().keys().filter_map(|it| self.named(it).ok()).collect();
        let drained = async {
            for agent in agents {
                // A delegate has stopped between two steps, so its task does not return.
                let is_own = |step: &String| delegate_of(&agent.kind.agent, step).is_none();
                while self.running(agent.name()).is_some()
                    && agent.status().await.is_ok_and(|it| it.waits_for.iter().any(is_own))
                {
                    sleep(Duration::from_millis(10)).await;
                }
            }
        };
        tokio::time::timeout(deadline, drained).await.is_ok()
    }

    pub(crate) fn is_closing(&self) -> bool {
        self.0.system.is_stopping() || self.0.is_draining.load(Ordering::SeqCst)
    }

    /// Returns the audit trail of this node.
    pub fn trail(&self) -> &Trail {
        &self.0.enforcer.trail
    }

    /// Returns an agent or a delegate by `kind/key`.
    #[doc(hidden)]
    pub fn named(&self, name: &str) -> Result<AgentRef, AgentError> {
        // PostgreSQL cannot store a NUL.
        let parts = name.rsplit_once('/').filter(|_| !name.contains(char::is_control));
        let (kind, _) = parts.ok_or(AgentError::BadKey)?;
        let unknown = || AgentError::NoSuchKind {
            kind: kind.into(),
            known: self.0.kinds.keys().cloned().collect(),
        };
        Ok(AgentRef {
            agents: self.clone(),
            kind: self.0.kinds.get(kind).ok_or_else(unknown)?.clone(),
            name: name.into(),
        })
    }

    /// Returns the agents that may have unfinished turns. Each wakes its own delegates.
    #[doc(hidden)]
    pub async fn unfinished(&self) -> Result<Vec<AgentRef>, StoreError> {
        Ok(self.roots(&self.0.store.busy().await?))
    }

    pub(crate) fn roots(&self, names: &[String]) -> Vec<AgentRef> {
        names.iter().filter(|it| !it.contains('~')).filter_map(|it| self.named(it).ok()).collect()
    }

    pub(crate) fn approvals_of(&self, name: &str) -> Vec<ApprovalRequest> {
        self.0.active.lock().get(name).map(|it| it.status.approvals.clone()).unwrap_or_default()
    }

    pub(crate) fn is_open(&self, approval: &Approval) -> bool {
        self.approvals_of(approval.agent.name()).iter().any(|it| it.id == approval.id)
    }

    pub(crate) fn running(&self, name: &str) -> Option<Address<Mail>> {
        self.0.active.lock().get(name)?.address.borrow().clone()
    }

    /// Returns the agent's actor, and starts one if necessary.
    pub(crate) async fn activate(&self, agent: &AgentRef) -> Result<Address<Mail>, AgentError> {
        while !self.0.system.is_stopping() {
            if let Some(mut address) = self.register(agent)? {
                let started = address.wait_for(Option::is_some).await;
                return started.ok().and_then(|it| it.clone()).ok_or(AgentError::Stopped);
            }
            sleep(Duration::from_millis(1)).await;
        }
        Err(AgentError::Stopped)
    }

    /// Returns `None` while an idle agent makes room.
    fn register(
        &self,
        agent: &AgentRef,
    ) -> Result<Option<watch::Receiver<Option<Address<Mail>>>>, AgentError> {
        let mut active = self.0.active.lock();
        if let Some(known) = active.get(agent.name()) {
            return Ok(Some(known.address.clone()));
        }
        if active.len() >= self.0.config.active_max {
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
            agent.name.clone(),
            Active { address: address.clone(), status: Status::default(), changed: Instant::now() },
        );
        drop(active);
        let (system, shell) = (self.0.system.clone(), Shell::new(agent.clone()));
        // A task of its own, because other callers wait for this start too.
        tokio::spawn(async move { _ = sender.send(system.start(shell).await.ok()) });
        Ok(Some(address))
    }

    pub(crate) fn publish(&self, name: &str, status: Status) {
        if let Some(active) = self.0.active.lock().get_mut(name).filter(|it| it.status != status) {
            (active.status, active.changed) = (status, Instant::now());
        }
    }

    pub(crate) fn deregister(&self, name: &str) {
        let removed = self.0.active.lock().remove(name);
        drop(removed);
    }
}

pub(crate) fn check_key(key: &str) -> Result<(), AgentError> {
    let is_reserved = |it: char| it.is_control() || "/~".contains(it);
    let is_valid = (1..=128).contains(&key.len()) && !key.contains(is_reserved);
    is_valid.then_some(()).ok_or(AgentError::BadKey)
}

impl std::fmt::Debug for Agents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Agents").field(&self.0.kinds.keys()).finish()
    }
}
