//! Agents: actors with a model, tools, memory, a budget, a policy and an audit trail.
//!
//! A turn continues after a crash, and no tool runs without the policy's consent. The manual is
//! `docs/guides/agents/first-agent.md` in the repository; it begins with a whole program.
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
//! # Inside
//! `session` is an agent's state, as a fold over the records of its journal. `turn` decides the next
//! step from that state, and `window` what the model sees. These three are pure. `shell` is the actor:
//! it makes new records durable, and only then starts the steps that they announce.

mod agent;
mod agents;
mod approval;
mod budget;
mod builder;
mod builtin;
mod bus;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
mod commands;
mod config;
mod delegate;
mod enforcer;
mod error;
mod handle;
mod health;
#[cfg(feature = "http")]
mod http;
mod life;
mod maintenance;
mod memory;
mod method;
mod model;
mod outcome;
mod places;
mod policy;
mod pool;
mod rules;
mod schedule;
mod script;
mod session;
mod shell;
mod store;
mod subject;
mod tally;
mod tool;
mod topic;
mod turn;
mod window;

pub use agent::{Agent, OnUnknown};
pub use agents::Agents;
#[doc(hidden)]
pub use agents::Router;
pub use approval::{Approval, ApprovalRequest, Approver, Verdict};
pub use budget::{Budget, Limit, Spent};
pub use builder::AgentsBuilder;
#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub use commands::{Commands, Risk};
pub use config::AgentsConfig;
pub use enforcer::Permit;
pub use error::{AgentError, StartError};
pub use futures_util::future::BoxFuture;
pub use handle::{AgentRef, Event, Turn};
pub use health::{Health, Status};
pub use life::{State, TransitionError};
pub use memory::{Embedder, Note, OWN_SPACE, Recall, Recalled};
pub use model::{
    About, Answer, Finish, Message, Model, ModelError, ModelRequest, TextSink, ToolCall, Usage,
};
pub use outcome::{End, Outcome, Prompt};
pub use places::Resources;
pub use policy::{
    Action, Condition, Decision, Labels, PRIVATE, Policy, PolicyError, PolicyRequest, UNTRUSTED,
};
pub use rules::Rules;
pub use schedule::Allocation;
#[doc(hidden)]
pub use schedule::Schedule;
pub use script::Script;
pub use store::{FileSessions, OpenSession, SessionLog, SessionStore, StoreError};
pub use subject::Subject;
pub use tool::{Tool, ToolError, ToolOutput, ToolResult, ToolSource};
#[doc(hidden)]
pub use topic::Publications;
pub use topic::{Listener, Publication, Publisher};
#[doc(hidden)]
pub use umbel_config::read_text;
pub use umbel_trail as trail;
