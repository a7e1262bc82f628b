//! The reference to an agent, for callers and for other agents.

mod approval;
mod journals;
mod relay;
mod turn;
mod typed;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use umbel_actors::AskError;

pub use self::approval::Approval;
pub use self::turn::{Event, Turn, of_request};
pub use self::typed::TypedTurn;
use crate::definition::agent::check_key;
use crate::definition::kind::Kind;
use crate::definition::setup::Setup;
use crate::runtime::Runtime;
use crate::runtime::mail::{Mail, Request, Response};
use crate::session::prompt::{TEXT_BYTES_MAX, UNREPEATABLE};
use crate::tool::builtin::HOPS_MAX;
use crate::{Action, AgentError, BoxFuture, ChatMessage, Outcome, Prompt, Status, Transcript};

/// Maximum time for an agent to store a request.
const ACCEPT_WITHIN: Duration = Duration::from_secs(60);

/// A reference to one agent. The first request starts its actor.
///
/// # Errors of all requests
/// Each method that waits for the agent can return these errors:
///
/// * [`AgentError::Busy`] if the agent has no actor, and [`active_max`](crate::AgentsConfig::active_max) other
///   agents are at work.
/// * [`AgentError::Stopped`] if the system is shutting down, or the agent's module was unloaded.
/// * [`AgentError::Interrupted`] if the store or the actor has failed, or the agent has not answered within 60 s.
///   The request may have been stored.
/// * [`AgentError::KindUnavailable`] if the agent's node in a cluster lacks the kind.
#[derive(Clone)]
pub struct AgentRef {
    pub(crate) runtime: Arc<Runtime>,
    /// `None` in the references of the runtime itself: see [`Runtime::handles`].
    pub(crate) handle: Option<watch::Receiver<()>>,
    pub(crate) setup: Arc<Setup>,
    pub(crate) kind: Arc<Kind>,
    pub(crate) name: Arc<str>,
    /// The grant under which a request through this reference starts the actor.
    pub(crate) grant: Option<crate::Grant>,
}

impl AgentRef {
    /// Returns `kind/key`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sends a message, and waits for the end of its turn. Check [`Outcome::end`] before using the text.
    ///
    /// # Errors
    /// Returns the errors of [`Self::begin`] and of [`Turn::outcome`]. A failure of the model or of a tool is
    /// no error: the outcome reports it.
    pub async fn ask(&self, prompt: impl Into<Prompt>) -> Result<Outcome, AgentError> {
        self.begin(prompt).await?.outcome().await
    }

    /// Asks for an answer of a type. The model corrects one that does not fit: see [`TypedTurn`].
    ///
    /// # Errors
    /// Returns [`AgentError::Unfit`] with the outcome if the last answer is not a `T` in JSON, and the
    /// errors of [`Self::ask`].
    pub async fn ask_for<T: JsonSchema + DeserializeOwned>(
        &self,
        prompt: impl Into<Prompt>,
    ) -> Result<T, AgentError> {
        self.begin_for(prompt).await?.answer().await.map(|it| it.0)
    }

    /// Begins a turn like [`Self::ask_for`], and returns it for its checks, events and outcome.
    ///
    /// # Errors
    /// Returns the errors of [`Self::begin`].
    pub async fn begin_for<T: JsonSchema + DeserializeOwned>(
        &self,
        prompt: impl Into<Prompt>,
    ) -> Result<TypedTurn<T>, AgentError> {
        TypedTurn::begin(self, prompt.into()).await
    }

    /// Sends a message, and returns when it is durable. Turns run in order, and 16 can wait.
    ///
    /// # Errors
    /// Returns [`AgentError::TooLarge`] if a part of the prompt exceeds its limit, and
    /// [`AgentError::Busy`] if 16 messages are waiting. Returns [`AgentError::Forgotten`] if a turn with
    /// the prompt's id has ended, and its outcome is no longer kept. The [errors of all
    /// requests](AgentRef#errors-of-all-requests) apply, too.
    pub async fn begin(&self, prompt: impl Into<Prompt>) -> Result<Turn, AgentError> {
        let prompt = prompt.into();
        if prompt.is_too_large() {
            return Err(AgentError::TooLarge);
        }
        let (is_attached, mut prompt) = (prompt.id.is_empty(), prompt.identified());
        if is_attached {
            prompt.id.insert(0, UNREPEATABLE);
        }
        let attached = is_attached.then(|| prompt.id.clone());
        Turn::request(self, Request::Begin(Box::new(prompt)), attached).await
    }

    /// Returns the turn of a prompt with this [id](Prompt::id), and never begins one.
    ///
    /// # Errors
    /// Returns [`AgentError::Forgotten`] if the id belongs neither to an open turn nor to a [kept outcome](Prompt::id).
    /// The [errors of all requests](AgentRef#errors-of-all-requests) apply, too.
    pub async fn join(&self, id: &str) -> Result<Turn, AgentError> {
        Turn::request(self, Request::Join(id.into()), None).await
    }

    /// Adds a text to the current turn. The model reads it at its next call.
    ///
    /// # Errors
    /// Returns [`AgentError::NoTurn`] if no turn is in progress, [`AgentError::TooLarge`] if the text is
    /// longer than 1 MiB, and [`AgentError::Busy`] if 16 texts are waiting. The [errors of all
    /// requests](AgentRef#errors-of-all-requests) apply, too.
    pub async fn steer(&self, text: &str) -> Result<(), AgentError> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(AgentError::TooLarge);
        }
        self.request(Request::Steer(text.into())).await.map(drop)
    }

    /// Ends the current turn, if there is one. Running tools may still take effect.
    ///
    /// The outcome follows when a delegate has stopped. With [`OnUnknown::AskPerson`](crate::OnUnknown::AskPerson),
    /// it also waits until the outcome of each running tool is known.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    pub async fn cancel(&self) -> Result<(), AgentError> {
        self.request(Request::Cancel).await.map(drop)
    }

    /// Starts no further step until [`resume`](Self::resume), also after a restart.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    pub async fn suspend(&self) -> Result<(), AgentError> {
        self.request(Request::Suspend(true)).await.map(drop)
    }

    /// Continues after [`suspend`](Self::suspend).
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    pub async fn resume(&self) -> Result<(), AgentError> {
        self.request(Request::Suspend(false)).await.map(drop)
    }

    /// Returns the state, and the open approvals of the agent and its delegates.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests). The error of a delegate is
    /// reported in [`Status::failure`] instead.
    pub async fn status(&self) -> Result<Status, AgentError> {
        let Response::Status(mut status, delegate) = self.request(Request::Status).await? else {
            unreachable!("a response fits its request")
        };
        if let Some(delegate) = delegate {
            match Box::pin(self.delegate(&delegate).status()).await {
                Ok(below) => {
                    status.approvals.extend(below.approvals);
                    status.failure = below.failure;
                }
                Err(why) => status.failure = Some(format!("its delegate: {why}")),
            }
        }
        Ok(status)
    }

    /// Returns the conversation as the model sees it.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    pub async fn messages(&self) -> Result<Vec<ChatMessage>, AgentError> {
        let Response::Messages(messages) = self.request(Request::Messages).await? else {
            unreachable!("a response fits its request")
        };
        Ok(messages)
    }

    /// Returns the conversation for people to read, or for another session to import.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    pub async fn transcript(&self) -> Result<Transcript, AgentError> {
        let Response::Transcript(transcript) = self.request(Request::Transcript).await? else {
            unreachable!("a response fits its request")
        };
        Ok(transcript)
    }

    /// Removes the session, its key, its notes, its sandboxes and its delegates. Repeat the call after an error.
    ///
    /// # Errors
    /// Returns [`AgentError::Interrupted`] if a part was not removed, or the trail has not recorded the
    /// removal. The [errors of all requests](AgentRef#errors-of-all-requests) apply, too.
    pub async fn forget(&self) -> Result<(), AgentError> {
        self.request(Request::Forget).await.map(drop)
    }

    /// Removes the session if it is too old.
    ///
    /// # Errors
    /// Returns the [errors of all requests](AgentRef#errors-of-all-requests).
    #[doc(hidden)]
    pub async fn expire(&self) -> Result<(), AgentError> {
        self.request(Request::Expire).await.map(drop)
    }

    /// Lets the agent and its delegates begin no further step on this node, and waits for their running tools.
    #[doc(hidden)]
    pub async fn settle(&self) {
        loop {
            let mut is_calling = false;
            // A parent comes before its delegates, because it can still start one.
            for agent in [self].into_iter().chain(self.descendants().iter().rev()) {
                if let Some(actor) = self.runtime.running(agent.name()) {
                    is_calling |=
                        actor.ask_within(ACCEPT_WITHIN, Mail::Settle).await.unwrap_or(false);
                }
            }
            if !is_calling {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Stops the actors of the agent and its delegates, so that another node can continue.
    #[doc(hidden)]
    pub fn release(&self) {
        for agent in self.descendants().iter().chain([self]) {
            self.runtime.running(agent.name()).iter().for_each(|it| _ = it.stop());
        }
    }

    /// Returns the agent of a kind for a key.
    pub(crate) fn keyed(runtime: &Arc<Runtime>, kind: &str, key: &str) -> Result<Self, AgentError> {
        check_key(key)?;
        Self::named(runtime, &format!("{kind}/{key}"))
    }

    /// Returns an agent or a delegate by `kind/key`.
    pub(crate) fn named(runtime: &Arc<Runtime>, name: &str) -> Result<Self, AgentError> {
        Self::defined_by(runtime, runtime.setup(), name)
    }

    pub(crate) fn defined_by(
        runtime: &Arc<Runtime>,
        setup: Arc<Setup>,
        name: &str,
    ) -> Result<Self, AgentError> {
        // PostgreSQL cannot store a NUL.
        let parts = name.rsplit_once('/').filter(|_| !name.contains(char::is_control));
        let (kind, _) = parts.ok_or(AgentError::BadKey)?;
        let kind = setup.kind(kind)?.clone();
        Ok(Self {
            runtime: runtime.clone(),
            handle: None,
            setup,
            kind,
            name: name.into(),
            grant: None,
        })
    }

    /// Takes the current definitions, unless they lack the kind. Returns whether they are new.
    pub(crate) fn refresh(&mut self) -> bool {
        let setup = self.runtime.setup();
        match setup.kinds.get(&self.kind.agent.name) {
            Some(kind) if !Arc::ptr_eq(&setup, &self.setup) => {
                self.kind = kind.clone();
                self.setup = setup;
                true
            }
            _ => false,
        }
    }

    pub(crate) fn key(&self) -> &str {
        &self.name[self.kind.agent.name.len() + 1..]
    }

    pub(crate) fn is_delegate(&self) -> bool {
        self.name.contains('~')
    }

    /// Returns whether the session is removed when its work is done.
    pub(crate) fn is_single_turn(&self) -> bool {
        self.kind.agent.is_single_turn || self.is_guest()
    }

    pub(crate) fn is_guest(&self) -> bool {
        !self.is_delegate() && self.key().starts_with(&guest_prefix(&self.kind.agent.name))
    }

    /// Returns this agent's own delegate of a kind. Its key is this key, `~` and this kind.
    pub(crate) fn delegate(&self, kind: &str) -> Self {
        let name = format!("{kind}/{}~{}", self.key(), self.kind.agent.name);
        let delegate = Self::defined_by(&self.runtime, self.setup.clone(), &name)
            .expect("the builder has checked the kind");
        delegate.under(self.grant.clone())
    }

    pub(crate) fn delegates(&self) -> Vec<Self> {
        let may_delegate = self.key().matches('~').count() < usize::from(HOPS_MAX);
        self.kind
            .agent
            .reached(Action::Delegate)
            .filter(|_| may_delegate)
            .map(|it| self.delegate(it))
            .collect()
    }

    fn descendants(&self) -> Vec<Self> {
        let mut current = self.clone();
        current.refresh();
        current
            .delegates()
            .into_iter()
            .flat_map(|it| it.descendants().into_iter().chain([it]))
            .collect()
    }

    pub(crate) fn request(&self, request: Request) -> BoxFuture<'_, Result<Response, AgentError>> {
        if let Some(router) = self.relay() {
            return Box::pin(self.relayed(&**router, request));
        }
        let attempts = async move {
            loop {
                let mail = |reply| Mail::Request(Box::new(request.clone()), reply);
                match self
                    .runtime
                    .activate(&self.setup, &self.name, self.grant.as_ref())
                    .await?
                    .ask_within(ACCEPT_WITHIN, mail)
                    .await
                {
                    // The actor was passivated before it read the request.
                    Err(AskError::Closed) => tokio::time::sleep(Duration::from_millis(1)).await,
                    other => return other.map_err(AgentError::interrupted)?,
                }
            }
        };
        Box::pin(async {
            tokio::time::timeout(ACCEPT_WITHIN, attempts).await.map_err(AgentError::interrupted)?
        })
    }
}

impl fmt::Debug for AgentRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AgentRef").field(&self.name).finish()
    }
}

/// Returns the start of the keys of agents that serve one chat. Agents of other kinds get the same key with a message,
/// and keep their sessions.
pub fn guest_prefix(kind: &str) -> String {
    format!("guest:{kind}:")
}
