//! Agents: actors with a model, tools, memory, a budget, a policy and an audit trail.
//!
//! A turn continues after a crash, and no tool runs without the policy's consent. The manual is
//! `docs/guides/agents/first-agent.md` in the repository; it begins with a whole program.
//!
//! A tool is a method of a service. Its doc comment and its parameters describe it to the model:
//!
//! ```
//! use umbel::agents::{Agent, Rules};
//!
//! use self::shop::Refund; // the attribute writes this request
//!
//! struct Shop;
//!
//! #[umbel::actor(tools)]
//! impl Shop {
//!     /// Pays money back to the customer.
//!     pub fn refund(&self, order: u64, cents: u64) -> String {
//!         format!("paid {cents} cents for order {order}")
//!     }
//! }
//!
//! # fn main() {
//! let desk = Agent::new("desk").tool::<Refund>("shop");
//! let rules = Rules::new().allow::<Refund>().require_approval_if(|it: &Refund| it.cents > 2_500);
//! # }
//! ```
//!
//! | start here | for |
//! |---|---|
//! | [`Agents`], [`Agent`], [`Budget`] | defining and starting agents |
//! | [`AgentRef`], [`Prompt`], [`Turn`], [`Outcome`] | talking to one |
//! | [`Rules`], [`Policy`], [`Approval`] | deciding what it may do |
//! | [`Publisher`], [`Listener`] | fast messages without turns |
//! | [`Script`] | tests without a model |
//! | [`Model`], [`ToolSource`], [`Recall`], [`SessionStore`] | other models, tools, memories and stores |
//!
//! The modules [`model`], [`policy`], [`tool`] and [`store`] group the names for each of these jobs.
//!
//! # Inside
//! Each part imports only those before it.
//!
//! 1. Plain data and interfaces, such as `budget`, `outcome`, `description`, `model` and `policy`. `migrate` turns old
//!    stored data into the current form.
//! 2. Decisions. `session` is an agent's state, as a fold over the records of its journal. `turn` decides the next
//!    step from that state, `window` what the model sees, and `retry` what follows a failed call. These four are
//!    pure. `enforcer` applies the policy.
//! 3. `runtime` has the parts that all agents share. `handle` sends `mail` to an agent, for callers and other agents.
//! 4. `shell` is the actor. It makes new records durable, and only then starts the steps that they announce.
//! 5. `control` owns the supervision tree, and replaces the `setup` at a reload.
//! 6. `builder` puts the parts together, and returns [`Agents`].

// Invariants:
// - A tool needs a `Permit`, which only `enforcer` creates.
// - The journal names the sandbox of each command. If that sandbox lacks the earlier files, the model and the
//   caller are notified. `sandboxing` finds an agent's sandbox on any node.

mod agent;
mod agents;
mod approval;
mod arguments;
mod attachment;
mod attempt;
mod budget;
mod builder;
mod builtin;
mod bus;
mod config;
mod console;
mod control;
mod declared;
mod delegate;
mod delivery;
mod description;
mod enforcer;
mod error;
mod expectation;
mod feed;
mod handle;
mod health;
#[cfg(feature = "http")]
mod http;
mod kind;
mod life;
mod mail;
mod maintenance;
#[cfg(feature = "memory")]
pub mod memory;
mod migrate;
pub mod model;
#[cfg(feature = "models")]
pub mod models;
mod outage;
mod outcome;
mod output;
mod peers;
mod places;
pub mod policy;
mod pool;
mod prompt;
mod restrictions;
mod retry;
mod router;
mod runtime;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
mod sandboxing;
mod schedule;
mod sealing;
mod session;
mod setup;
mod shell;
mod shutdown;
mod spelling;
pub mod store;
mod tally;
mod text;
pub mod tool;
mod topic;
pub mod trail;
mod transcript;
mod turn;
mod window;

pub use crate::trail;
pub use agent::{Agent, OnUnknown};
pub use agents::Agents;
pub use approval::{ApprovalRequest, Approver, Verdict};
pub use attachment::Attachment;
pub use budget::{Budget, Limit, Spent};
pub use builder::AgentsBuilder;
pub use bus::Publication;
pub use config::AgentsConfig;
pub use description::Tool;
pub use enforcer::Permit;
pub use error::{AgentError, StartError};
pub use futures_util::future::BoxFuture;
pub use handle::{AgentRef, Approval, Event, Turn, TypedTurn};
pub use health::Health;
pub use life::{State, Status, TransitionError};
pub use model::{
    About, Answer, CachedTokens, ChatMessage, Embedder, Finish, Model, ModelError, ModelRequest,
    Script, TextSink, ToolCall, ToolChoice, Usage,
};
pub use outcome::{End, Outcome};
pub use output::{ToolError, ToolOutput, ToolResult};
pub use places::Resources;
pub use policy::{
    Action, Condition, Decision, Labels, PRIVATE, Policy, PolicyError, PolicyRequest, Rules,
    Subject, UNTRUSTED,
};
pub use prompt::Prompt;
pub use schedule::Allocation;
pub use schemars;
pub use sealing::{Sealing, SealingStage};
pub use store::{
    FileSessions, Grant, Note, OWN_SPACE, OpenSession, Recall, Recalled, SessionLog, SessionStore,
    StoreError,
};
pub use tool::ToolSource;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub use tool::{Commands, Risk};
pub use topic::{Listener, Publisher};
pub use transcript::Transcript;

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::trail::__private::digest;
    pub use umbel_config::read_text;

    pub use crate::agents::all_approvals;
    pub use crate::attempt::is_single_attempt;
    pub use crate::builder::start::with_shared_trail;
    pub use crate::control::{Control, Plan};
    pub use crate::declared::Declared;
    pub use crate::description::{describe, parse};
    pub use crate::expectation::{Expectation, Judged, concluded};
    pub use crate::handle::{guest_prefix, of_request};
    pub use crate::peers::Peers;
    pub use crate::router::{Publications, Router, ServeNode};
    pub use crate::schedule::Schedule;
}
