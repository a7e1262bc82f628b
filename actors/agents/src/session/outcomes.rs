//! The outcomes and the ids that a session keeps, so that a repeated prompt does not run again.

use super::Session;
use crate::Outcome;
use crate::session::prompt::UNREPEATABLE;

/// More than the turns that can be open at once, so that each of their callers can still fetch its outcome.
const OUTCOMES_MAX: usize = 32;
const DELAYED_MAX: usize = 64;
const RETIRED_MAX: usize = 1024;

impl Session {
    /// Adds an outcome. Old outcomes are dropped, but their ids stay known.
    pub(super) fn keep(&mut self, id: String, outcome: Outcome) {
        self.outcomes.push_back((id, outcome));
        let older = self.outcomes.len().saturating_sub(OUTCOMES_MAX);
        let (delayed, dropped): (Vec<_>, Vec<_>) =
            self.outcomes.drain(..older).partition(|it| self.delayed.contains(&it.0));
        for outcome in delayed.into_iter().rev() {
            self.outcomes.push_front(outcome);
        }
        for (id, _) in dropped.iter().filter(|it| !it.0.starts_with(UNREPEATABLE)) {
            self.retired.push_back(self.id_digest(id));
        }
        self.retired.drain(..self.retired.len().saturating_sub(RETIRED_MAX));
    }

    /// Marks a turn as delayed. Its caller may have timed out, and may ask again after a long backlog.
    pub(super) fn mark_delayed(&mut self, id: String) {
        if !id.starts_with(UNREPEATABLE) {
            self.delayed.push_back(id);
            self.delayed.drain(..self.delayed.len().saturating_sub(DELAYED_MAX));
        }
    }

    /// Returns whether a turn with this id has ended, and its outcome was dropped.
    pub(crate) fn has_retired(&self, id: &str) -> bool {
        !self.retired.is_empty() && self.retired.contains(&self.id_digest(id))
    }

    fn id_digest(&self, id: &str) -> u64 {
        u64::from_str_radix(&self.digest(id)[..16], 16).expect("a digest is hexadecimal")
    }
}
