//! The handle of a node's agents.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::decision::outage::RECOVERY_OF;
use crate::decision::turn::delegate_of;
use crate::definition::restrictions;
use crate::runtime::Runtime;
use crate::runtime::life::RECOVERY;
use crate::trail::{Entry, Trail};
use crate::{
    AgentError, AgentRef, ApprovalRequest, Approver, Policy, PolicyError, StoreError, Verdict,
};

/// Time for the status of one agent in a list. It covers a move after a crash.
const STATUS_WITHIN: Duration = Duration::from_secs(10);

/// The agents of a node. They run until the system shuts down, or until they are [drained](Self::drain) and dropped.
///
/// ```
/// use std::sync::Arc;
/// use std::time::Duration;
///
/// use umbel::actors::storage::DirStorage;
/// use umbel::agents::{Agent, Agents, End, Prompt, Rules, Script};
/// use umbel::services::ServiceManager;
/// use umbel::{System, tokio};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let folder = std::env::temp_dir().join(format!("desk-{}", std::process::id()));
///     let system = System::new("shop");
///     let agents = Agents::builder(&system, &ServiceManager::new(&system))
///         .storage(Arc::new(DirStorage::open(&folder).await?))
///         .model(Script::new().says("Your order is on its way."))
///         .policy(Rules::new())
///         .agent(Agent::new("desk").instructions("You help our customers."))
///         .start()
///         .await?;
///
///     let ada = agents.get("desk", "ada")?;
///     let prompt = Prompt::new("Where is my order?").id("question-1");
///     let outcome = ada.ask(prompt.clone()).await?;
///     assert_eq!(outcome.end, End::Answered);
///     assert_eq!(outcome.text, "Your order is on its way.");
///
///     // The same id returns the stored outcome, and begins no second turn.
///     assert_eq!(ada.ask(prompt).await?, outcome);
///
///     system.shutdown(Duration::from_secs(10)).await;
///     Ok(std::fs::remove_dir_all(folder)?)
/// }
/// ```
#[derive(Clone)]
pub struct Agents(
    pub(crate) Arc<Runtime>,
    /// `None` in the handles of the runtime itself: see [`Runtime::handles`].
    pub(crate) Option<watch::Receiver<()>>,
);

impl Agents {
    /// Returns the agent of a kind for a key, such as a customer or a conversation.
    ///
    /// Each key has its own session: `agents.get("desk", "ada")` never sees the messages of `"bob"`.
    ///
    /// # Errors
    /// Returns [`AgentError::NoSuchKind`] if the builder had no such kind, and [`AgentError::BadKey`] if the
    /// key is empty, longer than 128 bytes, or contains `/`, `~` or a control character.
    pub fn get(&self, kind: &str, key: &str) -> Result<AgentRef, AgentError> {
        Ok(AgentRef { handle: self.1.clone(), ..AgentRef::keyed(&self.0, kind, key)? })
    }

    /// Returns the open approvals of all agents on this node.
    pub fn approvals(&self) -> Vec<ApprovalRequest> {
        self.0.active.lock().values().flat_map(|it| it.status.approvals.clone()).collect()
    }

    /// Decides an approval by its id, and returns when the decision is durable.
    ///
    /// # Errors
    /// Returns [`AgentError::NoSuchApproval`] if the approval is not open. Returns [`AgentError::Denied`] if
    /// the approver has no name or lacks a role, or if the trail cannot be written; the approval then stays
    /// open. The [errors of all requests](AgentRef#errors-of-all-requests) apply, too.
    pub async fn decide(&self, id: &str, verdict: Verdict) -> Result<(), AgentError> {
        AgentRef::decide(&self.0, id, verdict, "").await
    }

    /// Refuses a call with a reason, and returns when the decision is durable.
    ///
    /// The model reads the reason, and so can the caller of the turn, in [`Outcome::warnings`](crate::Outcome::warnings).
    /// The trail cannot forget, so it keeps only a keyed digest of it.
    ///
    /// # Errors
    /// Returns [`AgentError::ReasonTooLong`] if the reason is longer than 2 KiB, and the errors of [`Self::decide`].
    pub async fn refuse_because(
        &self,
        id: &str,
        by: impl Into<Approver>,
        reason: &str,
    ) -> Result<(), AgentError> {
        AgentRef::decide(&self.0, id, Verdict::Refuse(by.into()), reason).await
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
            let current = restrictions::restricted(&*self.0.enforcer.policy()).unwrap_or_default();
            restrictions::check(&it, &self.0.setup().kinds, |it| current.contains(it))?;
            let labels = restrictions::labels(&it, &self.0.setup().kinds)?;
            let spelling = self.0.enforcer.spelling.lock().under(labels)?;
            self.0
                .enforcer
                .replace(Arc::new(it), spelling)
                .map_err(|why| PolicyError(why.to_string()))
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
    ///
    /// Drained agents stop when their last handle and reference is dropped. Their storage is free shortly afterwards.
    pub async fn drain(&self, deadline: Duration) -> bool {
        if !self.0.is_draining.swap(true, Ordering::SeqCst) {
            tokio::spawn(Self(self.0.clone(), None).stop_when_dropped());
        }
        timeout(deadline, self.finish_steps()).await.is_ok()
    }

    async fn stop_when_dropped(self) {
        let dropped = async {
            self.0.handles.closed().await;
            self.finish_steps().await;
            self.0.is_stopped.store(true, Ordering::SeqCst);
            if let Some(tree) = self.0.tree.get() {
                tree.stop().await;
            }
        };
        tokio::select! {
            biased;
            () = self.0.system.stopped() => {}
            () = dropped => {}
        }
    }

    async fn finish_steps(&self) {
        let agents: Vec<_> =
            self.0.active.lock().keys().filter_map(|it| self.named(it).ok()).collect();
        for agent in agents {
            // A delegate has stopped between two steps, so its task does not return.
            let is_own = |step: &String| {
                step != RECOVERY
                    && !step.starts_with(RECOVERY_OF)
                    && delegate_of(&agent.kind.agent, step).is_none()
            };
            while self.0.running(agent.name()).is_some()
                && agent.status().await.is_ok_and(|it| it.waits_for.iter().any(is_own))
            {
                sleep(Duration::from_millis(10)).await;
            }
        }
    }

    /// Returns the names of all topics with which the agents were started.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.topics.iter().map(String::as_str)
    }

    /// Returns the audit trail of this node, or the one that all replicas of an application share.
    pub fn trail(&self) -> &Trail {
        self.0.trail()
    }

    /// Returns an agent or a delegate by `kind/key`.
    ///
    /// # Errors
    /// Returns [`AgentError::BadKey`] if the name has no `/` or has a control character, and
    /// [`AgentError::NoSuchKind`] for an unknown kind.
    #[doc(hidden)]
    pub fn named(&self, name: &str) -> Result<AgentRef, AgentError> {
        AgentRef::named(&self.0, name)
    }

    /// Returns the agents that may have unfinished turns. Each wakes its own delegates.
    ///
    /// # Errors
    /// Returns the error of the store of sessions.
    #[doc(hidden)]
    pub async fn unfinished(&self) -> Result<Vec<AgentRef>, StoreError> {
        Ok(self.roots(&self.0.store.busy().await?))
    }

    pub(crate) fn roots(&self, names: &[String]) -> Vec<AgentRef> {
        names.iter().filter(|it| !it.contains('~')).filter_map(|it| self.named(it).ok()).collect()
    }
}

/// Returns the open approvals of all nodes, and the number of agents that have given no status in time.
///
/// # Errors
/// Returns [`AgentError::Interrupted`] if the store cannot list the unfinished turns.
pub async fn all_approvals(agents: &Agents) -> Result<(Vec<ApprovalRequest>, usize), AgentError> {
    let Some(router) = &agents.0.router else { return Ok((agents.approvals(), 0)) };
    let unfinished = agents.unfinished().await.map_err(AgentError::interrupted)?;
    let open = stream::iter(unfinished).map(|it| async move {
        match timeout(STATUS_WITHIN, router.status(it.name())).await {
            Ok(Ok(status)) => Some(status.approvals),
            why => {
                tracing::warn!(target: "umbel::agent", agent = it.name(), ?why, "approvals are unknown");
                None
            }
        }
    });
    let open: Vec<_> = open.buffered(64).collect().await;
    let unanswered = open.iter().filter(|it| it.is_none()).count();
    Ok((open.into_iter().flatten().flatten().collect(), unanswered))
}

impl std::fmt::Debug for Agents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Agents").field(&self.0.setup().kinds.keys()).finish()
    }
}
