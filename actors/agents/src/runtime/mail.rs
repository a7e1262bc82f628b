//! The messages of an agent's actor.

use std::time::Duration;

use umbel_actors::{Message, Reply};

use crate::policy::places::Allotment;
use crate::runtime::feed::Feed;
use crate::{
    About, AgentError, Answer, ChatMessage, ModelError, Prompt, Recalled, Status, ToolError,
    ToolResult, Transcript, Usage, Verdict,
};

#[derive(Message)]
pub(crate) enum Mail {
    Request(Box<Request>, Reply<Result<Response, AgentError>>),
    /// The caller of this turn has gone away.
    Abandoned(String),
    /// A step has ended. The number identifies the turn and the attempt.
    Done(u64, Box<Done>),
    Alarm,
    Evict,
    /// The agent is about to move, and begins no further step. The answer is true while a tool runs.
    Settle(Reply<bool>),
}

#[derive(Clone)]
pub(crate) enum Request {
    Begin(Box<Prompt>),
    Steer(String),
    Join(String),
    /// Cancels the turn with this id, and joins it.
    Revoke(String),
    Cancel,
    Suspend(bool),
    /// The id of an approval, its verdict, and the reason of a refusal, which may be empty.
    Decide(String, Verdict, String),
    Status,
    Messages,
    Transcript,
    Forget,
    /// Removes the session if it is too old.
    Expire,
    /// Removes the session of a delegate whose parent has expired.
    Discard,
}

pub(crate) enum Response {
    Done,
    Feed(Feed),
    /// The status, and the kind of the delegate that has an open task.
    Status(Status, Option<String>),
    Messages(Vec<ChatMessage>),
    Transcript(Transcript),
}

/// The result of a step.
pub(crate) enum Done {
    Recall(Recalled),
    Model(Thought),
    Paused,
    Call(usize, ToolResult),
    Missed(usize, Miss),
    /// The wait before the next attempt at a call has ended.
    Waited(usize),
    /// A call has got its place, or the time of the turn is used up.
    Placed(usize, Option<Allotment>),
    /// A delegation was dropped, because the parent of this agent no longer waits.
    Orphaned(usize),
}

impl Done {
    /// Returns whether the result is stored during a shutdown, which may itself have caused a failure.
    pub(crate) fn outlasts_shutdown(&self) -> bool {
        matches!(self, Self::Call(_, Ok(_)) | Self::Model(Thought { answer: Ok(_), .. }))
            || matches!(self, Self::Missed(_, miss) if miss.why.is_void())
    }
}

/// A failed attempt at a tool call.
pub(crate) struct Miss {
    pub(crate) why: ToolError,
    pub(crate) took: Duration,
    /// True if an earlier attempt may have run.
    pub(crate) is_in_doubt: bool,
}

/// The result of a model call.
pub(crate) struct Thought {
    pub(crate) answer: Result<Answer, ModelError>,
    pub(crate) usage: Usage,
    pub(crate) purpose: Purpose,
    /// The limits and prices for which the call was made.
    pub(crate) about: About,
    /// The estimate of the input, and the maximum of the output.
    pub(crate) call_tokens: u64,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Purpose {
    Answer,
    /// A summary of this number of items.
    Summary(usize),
    Query,
}
