//! The definitions of agent kinds.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use umbel_services::{Method, ServiceManager};

use crate::text::matches;
use crate::tool::{FunctionTool, MethodTool};
use crate::{Action, AgentError, Budget, Resources, Tool, ToolSource};

pub(crate) type Bind = fn(&ServiceManager, &str) -> Arc<dyn ToolSource>;

/// The definition of an agent kind. Each key has an agent of its own, with its own session.
///
/// A kind only offers tools to the model. The policy must also allow them.
///
/// ```
/// use umbel::agents::{Agent, Budget, OnUnknown};
/// use umbel::services::Method;
///
/// /// Pays money back to the customer.
/// #[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
/// struct Refund {
///     cents: u64,
/// }
///
/// impl Method for Refund {
///     const NAME: &'static str = "refund";
///     type Answer = String;
/// }
///
/// let desk = Agent::new("desk")
///     .instructions("You help our customers.")
///     .tool::<Refund>("shop") // a method of the service `shop`
///     .on_unknown(OnUnknown::AskPerson) // after a crash during a refund
///     .budget(Budget { calls: 5, ..Budget::default() });
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Agent {
    pub(crate) name: String,
    pub(crate) instructions: String,
    pub(crate) model: String,
    pub(crate) fallback: Option<String>,
    pub(crate) budget: Budget,
    pub(crate) daily: Option<Budget>,
    pub(crate) priority: u8,
    pub(crate) keep: Option<usize>,
    pub(crate) expire_after: Option<Duration>,
    pub(crate) on_unknown: OnUnknown,
    pub(crate) confirmers: BTreeSet<String>,
    pub(crate) is_single_turn: bool,
    pub(crate) takes_notes: bool,
    pub(crate) rewrites_queries: bool,
    pub(crate) keeps_transcript: bool,
    pub(crate) functions: Vec<FunctionTool>,
    pub(crate) methods: Vec<(String, Bind)>,
    pub(crate) patterns: Vec<String>,
    /// The patterns from the configuration. Each must match a tool, unless a remote server may have it.
    pub(crate) listed: Vec<String>,
    pub(crate) reaches: BTreeSet<(Action, String)>,
    /// The topics, each with the key of a subscriber.
    pub(crate) subscriptions: BTreeSet<(String, String)>,
    pub(crate) labels: Vec<(String, String)>,
    pub(crate) sending: Vec<String>,
    pub(crate) unawaited: Vec<String>,
    pub(crate) needs: Vec<(String, Resources)>,
}

/// The treatment of a call that may have run, and that the agent does not repeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnknown {
    /// The model reads that the outcome is unknown. It is free to make a new call.
    #[default]
    TellModel,
    /// The turn waits for up to a day, until a person states whether the call took effect.
    /// It does so even if it is cancelled or out of time.
    AskPerson,
}

impl Agent {
    /// Defines a kind. Its name has 1 to 48 ASCII letters, digits, `_` and `-`.
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), ..Self::default() }
    }

    /// Sets the instructions for the model.
    pub fn instructions(self, text: impl Into<String>) -> Self {
        Self { instructions: text.into(), ..self }
    }

    /// Selects a model of [`AgentsBuilder::named_model`](crate::AgentsBuilder::named_model).
    pub fn model(self, name: &str) -> Self {
        Self { model: name.into(), ..self }
    }

    /// Selects a model of [`AgentsBuilder::named_model`](crate::AgentsBuilder::named_model) that answers while all
    /// servers of the kind's own model fail. Its own limits and prices apply.
    pub fn fallback(self, name: &str) -> Self {
        Self { fallback: Some(name.into()), ..self }
    }

    /// Sets the limits of each turn.
    pub fn budget(self, budget: Budget) -> Self {
        Self { budget, ..self }
    }

    /// Sets the limits of each agent for a day. When one is reached, the agent is suspended until midnight UTC.
    ///
    /// The step that reaches a limit can exceed it.
    pub fn daily(self, budget: Budget) -> Self {
        Self { daily: Some(budget), ..self }
    }

    /// Sets the priority for models and places. Higher ones go first, and 10 s of waiting add one. Default: 0.
    pub fn priority(self, priority: u8) -> Self {
        Self { priority, ..self }
    }

    /// Keeps only the last user messages of a session, with their answers. By default, old ones are summarised.
    pub fn keep(self, turns: usize) -> Self {
        Self { keep: Some(turns), ..self }
    }

    /// Keeps the last 8 MiB of the summarised messages for [`AgentRef::transcript`](crate::AgentRef::transcript).
    pub fn keeps_transcript(self) -> Self {
        Self { keeps_transcript: true, ..self }
    }

    /// Removes a session with its delegates and sandboxes when it has not changed for this long. Its notes stay.
    ///
    /// A session with an open turn or a suspension never expires. One from before this setting ages from its next use.
    pub fn expire_after(self, age: Duration) -> Self {
        Self { expire_after: Some(age), ..self }
    }

    /// Sets the treatment of unknown outcomes.
    pub fn on_unknown(self, on_unknown: OnUnknown) -> Self {
        Self { on_unknown, ..self }
    }

    /// Lets only a person with this role state an unknown outcome. Implies [`OnUnknown::AskPerson`].
    ///
    /// The person always needs the roles that the approval of the call has needed, too.
    pub fn confirmed_by(mut self, role: &str) -> Self {
        self.confirmers.insert(role.into());
        self.on_unknown(OnUnknown::AskPerson)
    }

    /// Removes an agent's session when its work is done. The ids of its prompts are forgotten with it.
    pub fn single_turn(self) -> Self {
        Self { is_single_turn: true, ..self }
    }

    /// Offers a method of a service. The model reads the doc comments of `M`.
    ///
    /// The service finds the calling agent in the header `agent`, as `kind/key`.
    pub fn tool<M: Method + JsonSchema>(mut self, service: &str) -> Self {
        self.methods.push((service.into(), MethodTool::<M>::source));
        self
    }

    /// Offers a function. The model reads the doc comments of its argument's type, and the text of an `Err`.
    ///
    /// A call has 60 s, and is never repeated after a crash. Only a [method](Self::tool) can be idempotent.
    /// The agent does repeat a call that returns [`ToolError::unavailable`](crate::ToolError::unavailable), also
    /// inside an `anyhow::Error` or a `Box<dyn Error>`. An error type of your own hides it.
    ///
    /// ```
    /// use umbel::agents::Agent;
    ///
    /// /// Returns the text of a page of the handbook.
    /// #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    /// struct Read {
    ///     page: u32,
    /// }
    ///
    /// async fn read(Read { page }: Read) -> std::io::Result<String> {
    ///     std::fs::read_to_string(format!("handbook/{page}.md"))
    /// }
    ///
    /// let desk = Agent::new("desk").function("read", read);
    /// ```
    pub fn function<A, R, E, F>(
        mut self,
        name: &str,
        function: impl Fn(A) -> F + Send + Sync + 'static,
    ) -> Self
    where
        A: JsonSchema + Serialize + DeserializeOwned,
        R: Serialize + 'static,
        E: Display,
        F: Future<Output = Result<R, E>> + Send + 'static,
    {
        self.functions.push(FunctionTool::new(name, function));
        self
    }

    /// Offers the matching tools of [`AgentsBuilder::tools`](crate::AgentsBuilder::tools) and
    /// [`AgentsBuilder::tool`](crate::AgentsBuilder::tool), such as `files.read_*`.
    pub fn tools(mut self, pattern: &str) -> Self {
        self.patterns.push(pattern.into());
        self
    }

    /// Labels the results of the matching tools.
    pub fn label(mut self, tools: &str, label: &str) -> Self {
        self.labels.push((tools.into(), label.into()));
        self
    }

    /// Marks the matching tools as able to carry data to outsiders.
    pub fn sending(mut self, tools: &str) -> Self {
        self.sending.push(tools.into());
        self
    }

    /// Passes the first error of the matching tools to the model.
    ///
    /// By default, a turn waits for a tool that is away, for up to half of its remaining time.
    pub fn fails_fast(mut self, tools: &str) -> Self {
        self.unawaited.push(tools.into());
        self
    }

    /// Makes each call of the matching tools wait until a [place](crate::AgentsBuilder::place) has these resources.
    ///
    /// The first matching pattern applies. A service finds the name of the place in the header `place`.
    pub fn needs(mut self, tools: &str, resources: Resources) -> Self {
        self.needs.push((tools.into(), resources));
        self
    }

    /// Offers the tool `ask_KIND`. The delegate works within the rest of this agent's budget.
    pub fn delegates_to(self, kind: &str) -> Self {
        self.reach(Action::Delegate, kind)
    }

    /// Offers the tool `send_to_KIND`. The receiver works on the message with its own budget.
    pub fn sends_to(self, kind: &str) -> Self {
        self.reach(Action::Send, kind)
    }

    /// Declares a topic, and offers the tool `publish_TOPIC`.
    pub fn publishes(self, topic: &str) -> Self {
        self.reach(Action::Publish, topic)
    }

    /// Gives the agent with this key a turn for each message that another agent publishes to the topic.
    pub fn subscribes(mut self, topic: &str, key: &str) -> Self {
        self.subscriptions.insert((topic.into(), key.into()));
        self
    }

    /// Searches a space of the memory at the beginning of each turn.
    pub fn recalls(self, space: &str) -> Self {
        self.reach(Action::Recall, space)
    }

    /// Lets the model write the query for [`recalls`](Self::recalls) from the conversation. This costs one call.
    pub fn rewrites_queries(self) -> Self {
        Self { rewrites_queries: true, ..self }
    }

    /// Offers the tool `note`. Its working notes outlast summaries, and end with the turn.
    pub fn takes_notes(self) -> Self {
        Self { takes_notes: true, ..self }
    }

    /// Offers the tool `remember_SPACE`.
    pub fn remembers(self, space: &str) -> Self {
        self.reach(Action::Remember, space)
    }

    fn reach(mut self, action: Action, resource: &str) -> Self {
        self.reaches.insert((action, resource.into()));
        self
    }

    pub(crate) fn needs_of(&self, tool: &Tool) -> Option<Resources> {
        let needs = self.needs.iter().find(|it| matches(&it.0, &tool.name));
        // A delegation would hold what its delegate waits for.
        needs.map(|it| it.1).filter(|_| tool.action != Action::Delegate)
    }

    pub(crate) fn is_too_old(&self, dated_ms: u64, now_ms: u64) -> bool {
        self.expire_after
            .is_some_and(|it| Duration::from_millis(now_ms.saturating_sub(dated_ms)) >= it)
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        self.methods.iter().map(|it| &*it.0)
    }

    pub(crate) fn reached(&self, action: Action) -> impl Iterator<Item = &str> {
        self.reaches.iter().filter(move |it| it.0 == action).map(|it| &*it.1)
    }
}

pub(crate) fn check_key(key: &str) -> Result<(), AgentError> {
    let is_reserved = |it: char| it.is_control() || "/~".contains(it);
    let is_valid = (1..=128).contains(&key.len()) && !key.contains(is_reserved);
    is_valid.then_some(()).ok_or(AgentError::BadKey)
}
