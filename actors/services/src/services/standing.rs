//! The experience of one caller with one instance.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use umbel_actors::__private::avoidance::Avoidance;

use super::handles::Picked;
use crate::error::{CallError, Executed};
use crate::service::Outcome;

/// The calls in flight to an instance, and whether it answers.
#[derive(Default)]
pub(super) struct Standing {
    pub(super) in_flight: AtomicU64,
    answers: Mutex<Answers>,
}

#[derive(Default)]
struct Answers {
    count: u64,
    avoidance: Avoidance,
}

impl Standing {
    /// Returns whether the instance has stopped answering, and no trial is due.
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.answers.lock().avoidance.trial_at().is_some_and(|at| at > now)
    }
}

/// A request that an instance has not answered yet.
///
/// A request can time out, be overtaken by another attempt, or be cancelled by middleware. So the
/// instance is judged when this value is dropped.
pub(super) struct Unanswered<'a> {
    picked: &'a Picked,
    service: &'a str,
    sent_at: Instant,
    /// The wait from which the request counts against the instance. `None` if it never does.
    overdue_after: Option<Duration>,
    answers_before: u64,
}

impl<'a> Unanswered<'a> {
    pub(super) fn new(
        picked: &'a Picked,
        service: &'a str,
        now: Instant,
        overdue_after: Option<Duration>,
    ) -> Self {
        let mut answers = picked.standing.answers.lock();
        if answers.avoidance.trial_at().is_some_and(|at| at <= now) {
            answers.avoidance.begin_trial(now);
        }
        Self { picked, service, sent_at: now, overdue_after, answers_before: answers.count }
    }

    /// Records the outcome. Only that of a method counts as an answer, because an instance whose
    /// workers hang still refuses requests and reports timeouts.
    pub(super) fn conclude(mut self, outcome: &Outcome) {
        let is_answer = |why: &CallError| {
            why.executed() == Executed::Yes
                || matches!(why, CallError::Failed(_) | CallError::Panicked { .. })
        };
        if outcome.as_ref().err().is_none_or(is_answer) {
            self.overdue_after = None;
            let mut answers = self.picked.standing.answers.lock();
            answers.count += 1;
            answers.avoidance.answered();
        }
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        let Some(overdue_after) = self.overdue_after else { return };
        let now = Instant::now();
        let waited = now.saturating_duration_since(self.sent_at);
        let mut answers = self.picked.standing.answers.lock();
        let has_failed = waited >= overdue_after && answers.count == self.answers_before;
        let is_newly_avoided = has_failed && answers.avoidance.timed_out(now, waited);
        drop(answers);
        if is_newly_avoided && self.picked.has_alternative {
            tracing::warn!(
                target: "umbel::service", service = self.service, instance = %self.picked.address, ?waited,
                "an instance does not answer: calls avoid it until it answers a trial"
            );
        }
    }
}
