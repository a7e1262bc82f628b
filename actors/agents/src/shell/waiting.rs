//! The wait for a tool that is away.
//!
//! **Invariant:** between two attempts, a call that has never run holds nothing, and is stored as not started.

use std::time::Duration;

use tracing::Span;

use super::work::{Work, unknown};
use crate::decision::outage::Times;
use crate::decision::turn::Step;
use crate::runtime::mail::{Done, Miss};
use crate::session::{Change, Started};
use crate::text::matches;
use crate::{Tool, ToolError, ToolSource};

impl Work {
    /// Returns the outage that a source knows of without an attempt. A crash during an attempt would leave doubt.
    pub(super) fn known_outage(
        &self,
        at: usize,
        tool: &Tool,
        source: &dyn ToolSource,
    ) -> Option<ToolError> {
        let patience =
            (self.outages.failures(at) == 0).then(|| self.times(Duration::ZERO).patience());
        self.awaits(&tool.name).then(|| source.outage(&tool.name, patience))?
    }

    /// Returns the outage of a source that has not listed the call's tool since this node started.
    pub(super) fn unlisted_outage(&self, at: usize) -> Option<ToolError> {
        let (call, kind) = (&self.session.calls()[at], &self.agent.kind);
        let name = &call.request.name;
        let may_run = call.started.as_ref().is_none_or(|it| it.idempotent)
            && kind.agent.patterns.iter().any(|it| matches(it, name))
            && self.session.turn.as_ref()?.prompt.offers(name);
        may_run.then(|| kind.shared.iter().find_map(|it| it.outage(name, None)))?
    }

    /// Begins the next turn. Its outcome names the tools that the model cannot be offered, because their source is away.
    pub(super) fn begin_turn(&mut self) {
        self.change(Change::Began);
        let kind = self.agent.kind.clone();
        if kind.has_all_tools() {
            return;
        }
        let tools = kind.tools();
        for pattern in &kind.agent.patterns {
            let is_away = kind.shared.iter().any(|it| it.outage(pattern, None).is_some());
            if is_away && !tools.keys().any(|it| matches(pattern, it)) {
                self.change(Change::GaveUp(pattern.clone()));
            }
        }
    }

    /// Repeats a call whose attempt has failed, or passes the error on.
    pub(super) fn missed(&mut self, at: usize, Miss { why, took, is_in_doubt }: Miss) {
        let call = &self.session.calls()[at];
        let (tool, has_started) = (call.request.name.clone(), call.started.is_some());
        // During a shutdown, services refuse calls. That must not decide a turn.
        let wait = if why.is_void() && self.agent.runtime.is_stopping() {
            Some(Duration::ZERO)
        } else if self.may_repeat(at, &why) {
            let times = self.times(took);
            self.outages.failed(at, &why, &times, self.agent.runtime.system.random())
        } else {
            None
        };
        if let Some(wait) = wait {
            if has_started && why.is_void() && !is_in_doubt {
                self.void(at);
            }
            if self.outages.failures(at) == 1 {
                tracing::warn!(target: "umbel::agent", kind = self.session.kind, tool, error = why.decision(), "a turn waits for a tool");
            }
            self.waiting.insert(at);
            return self.plan(Step::Call(at), Span::none(), async move {
                tokio::time::sleep(wait).await;
                Done::Waited(at)
            });
        }
        if !has_started {
            // The budget counts a call that is given up, like any other failed one.
            self.change(Change::ToolStarted(at, Started::default()));
        }
        let is_outage = why.is_outage()
            || (!matches!(why, ToolError::Failed(_)) && self.outages.failures(at) > 0);
        let result = match why.settled() {
            ToolError::NotExecuted(why) if is_in_doubt => {
                unknown(format!("its repetition did not run: {why}"))
            }
            other => Err(other),
        };
        self.returned(at, result);
        if is_outage && self.outages.given_up.insert(tool.clone()) {
            tracing::warn!(target: "umbel::agent", kind = self.session.kind, tool, "a turn goes on without an unavailable tool");
            self.change(Change::GaveUp(tool));
        }
    }

    fn may_repeat(&self, at: usize, why: &ToolError) -> bool {
        let call = &self.session.calls()[at];
        let is_idempotent = call.started.as_ref().is_some_and(|it| it.idempotent);
        (why.is_void()
            || (is_idempotent && matches!(why, ToolError::Unknown(_) | ToolError::Lost(_))))
            && self.awaits(&call.request.name)
            && self.session.turn.as_ref().is_some_and(|it| it.ending.is_none())
    }

    fn awaits(&self, tool: &str) -> bool {
        !self.outages.given_up.contains(tool)
            && !self.agent.kind.agent.unawaited.iter().any(|it| matches(it, tool))
    }

    fn times(&self, attempt: Duration) -> Times {
        let today = self.session.remaining_today(self.agent.kind.agent.daily).time;
        Times { attempt, remaining: self.remaining().time, today }
    }
}
