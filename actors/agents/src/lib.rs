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
//! Each folder imports only those above it.
//!
//! | folder | contains |
//! |---|---|
//! | [`trail`] | the audit trail |
//! | `migrate` | the readers of old stored data |
//! | [`policy`] | rules, approvals, budgets and capacities |
//! | [`model`] | the interface of models, and the data that they read and write |
//! | [`store`] | the interfaces of sessions and notes, and sessions in files |
//! | `session` | an agent's state, as a pure fold over its journal; prompts and outcomes |
//! | [`tool`] | the sources of tools, and the enforcer that permits each call |
//! | `definition` | kinds of agents, topics and settings |
//! | `decision` | pure decisions: the next step, what the model sees, and what follows a failure |
//! | `runtime` | the parts that all agents share, and the handles that send them mail |
//! | `shell` | the actor, which makes new records durable before it starts the steps that they announce |
//! | `node` | [`Agents`], with its builder, supervision tree, health and shutdown |
//!
//! Three more folders need the feature of their name: `http` has routes, `memory` has stores in a database, and
//! `models` has a client for model servers.

// Invariants:
// - A tool needs a `Permit`, which only `tool::enforcer` creates.
// - The journal names the sandbox of each command. If that sandbox lacks the earlier files, the model and the
//   caller are notified. `tool::sandboxing` finds an agent's sandbox on any node.

mod decision;
mod definition;
mod error;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "memory")]
pub mod memory;
mod migrate;
pub mod model;
#[cfg(feature = "models")]
pub mod models;
mod node;
pub mod policy;
mod runtime;
mod session;
mod shell;
pub mod store;
mod text;
pub mod tool;
pub mod trail;

pub use definition::agent::{Agent, OnUnknown};
pub use definition::bus::Publication;
pub use definition::config::AgentsConfig;
pub use definition::sealing::{Sealing, SealingStage};
pub use error::{AgentError, StartError};
pub use futures_util::future::BoxFuture;
pub use model::attachment::Attachment;
pub use model::description::Tool;
pub use model::output::{ToolError, ToolOutput, ToolResult};
pub use model::{
    About, Answer, CachedTokens, ChatMessage, Embedder, Finish, Model, ModelError, ModelRequest,
    Script, TextSink, ToolCall, ToolChoice, Usage,
};
pub use node::agents::Agents;
pub use node::builder::AgentsBuilder;
pub use node::health::Health;
pub use policy::approval::{ApprovalRequest, Approver, Verdict};
pub use policy::budget::{Budget, Limit, Spent};
pub use policy::places::Resources;
pub use policy::schedule::Allocation;
pub use policy::{
    Action, Condition, Decision, Labels, PRIVATE, Policy, PolicyError, PolicyRequest, Rules,
    Subject, UNTRUSTED,
};
pub use runtime::handle::{AgentRef, Approval, Event, Turn, TypedTurn};
pub use runtime::life::{State, Status, TransitionError};
pub use runtime::topic::{Listener, Publisher};
pub use schemars;
pub use session::outcome::{End, Outcome};
pub use session::prompt::Prompt;
pub use session::transcript::Transcript;
pub use store::{
    FileSessions, Grant, Note, OWN_SPACE, OpenSession, Recall, Recalled, SessionLog, SessionStore,
    StoreError,
};
pub use tool::ToolSource;
pub use tool::enforcer::Permit;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub use tool::{Commands, Risk};

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::decision::expectation::{Expectation, Judged, concluded};
    pub use crate::model::description::{describe, parse};
    pub use crate::node::agents::all_approvals;
    pub use crate::node::builder::start::with_shared_trail;
    pub use crate::node::control::{Control, Plan};
    pub use crate::policy::schedule::Schedule;
    pub use crate::runtime::handle::{guest_prefix, of_request};
    pub use crate::runtime::router::{Publications, Router, ServeNode};
    pub use crate::tool::peers::Peers;

    pub mod digest {
        pub use crate::trail::digest::{keyed, plain, random};
    }
}
