//! The parent's side of a delegation.
//!
//! **Invariant:** a delegate starts steps only while its parent waits for it. The proof is a [`Tether`], which is
//! never stored, so no crash and no lost cancellation can leave a delegate at work.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::runtime::feed::{Feed, Progress};
use crate::runtime::mail::Request;
use crate::session::prompt::Tether;
use crate::{
    AgentError, AgentRef, End, Event, Outcome, Spent, ToolError, ToolOutput, ToolResult, Turn,
};

const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A task that is with a delegate.
pub(crate) struct Errand {
    pub(crate) delegate: AgentRef,
    pub(crate) tether: Tether,
    /// The events of the parent's turn.
    pub(crate) feed: Feed,
    /// Time for which a delegate that fails is asked again.
    pub(crate) patience: Duration,
    pub(crate) may_have_run: bool,
}

impl Errand {
    /// Makes a request that begins or revokes the task, and waits for the outcome.
    pub(crate) async fn follow(mut self, request: Request) -> ToolResult {
        let mut time = Duration::ZERO;
        loop {
            let mut since = Instant::now();
            let why = match self.attempt(request.clone(), &mut since).await {
                Ok(outcome) => return Ok(self.output(outcome)),
                Err(why) => why,
            };
            self.may_have_run |= matches!(why, AgentError::Interrupted(_) | AgentError::Stopped);
            if why == AgentError::Forgotten {
                return Err(ToolError::NotExecuted("the task was revoked before it began".into()));
            } else if !self.may_have_run {
                return Err(why.into());
            } else if time >= self.patience {
                // This uses up the parent's time, so it never continues with a budget that is in doubt.
                self.tether.send_modify(|spent| *spent += Spent { time, ..Spent::default() });
                return Err(ToolError::Unknown(why.to_string()));
            }
            sleep(RETRY_AFTER).await;
            time += since.elapsed();
        }
    }

    async fn attempt(&self, request: Request, seen: &mut Instant) -> Result<Outcome, AgentError> {
        let mut turn = Turn::request(&self.delegate, request, None).await?;
        while let Some(event) = turn.next().await {
            if let Event::ApprovalRequested(approval) = event {
                self.feed.push(Progress::ApprovalRequested(approval.agent.name, approval.request));
            }
        }
        *seen = Instant::now();
        turn.outcome().await
    }

    fn output(&self, outcome: Outcome) -> ToolOutput {
        let Outcome { mut text, end, spent, labels, mut warnings, unavailable, .. } = outcome;
        if end != End::Answered {
            let warning = format!("{} ended as {end:?}", self.delegate.kind.agent.name);
            text = format!("{warning}. {text}");
            warnings.push(warning);
        }
        self.tether.send_replace(spent);
        ToolOutput { labels, warnings, unavailable, ..text.into() }
    }
}
