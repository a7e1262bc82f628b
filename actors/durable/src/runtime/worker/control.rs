//! A worker's response to its kind's module, and to the end of the process.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::Worker;
use crate::requests::inbox::Control;

/// The callers that wait for turns. Dropping a sender ends its wait.
#[derive(Default)]
pub(super) struct Waiters {
    of_jobs: Vec<oneshot::Sender<()>>,
    of_earlier: Vec<oneshot::Sender<()>>,
    /// The turns that ran at the last change of the options.
    earlier: Vec<u64>,
}

impl Worker {
    pub(super) fn control(&mut self, control: Control) {
        match control {
            Control::Refresh => {
                // A module sets its options before it resumes its mail, so they are read second.
                self.engine.set_suspended(self.parts.inbox.is_suspended());
                self.refresh_options();
            }
            Control::AwaitJobs(waiter) => self.waiters.of_jobs.push(waiter),
            Control::AwaitEarlier(waiter) => self.waiters.of_earlier.push(waiter),
            Control::CountJobs(count) => _ = count.send(self.engine.open_jobs()),
            Control::CancelJobs(count) => {
                // Without a receiver, no report would have the loss.
                if count.send(self.engine.open_jobs()).is_ok() {
                    self.engine.cancel_jobs();
                }
            }
        }
    }

    /// Ends the waits whose turns have ended.
    pub(super) fn notify_waiters(&mut self) {
        let Waiters { of_jobs, of_earlier, earlier } = &mut self.waiters;
        while earlier.pop_if(|turn| !self.running.contains_key(turn)).is_some() {}
        of_earlier.retain(|it| !it.is_closed() && !earlier.is_empty());
        of_jobs.retain(|it| !it.is_closed() && self.engine.open_jobs() > 0);
    }

    fn refresh_options(&mut self) {
        let options = self.parts.options.lock().clone();
        if Arc::ptr_eq(&options, &self.setting.options) {
            return;
        }
        self.waiters.earlier = self.running.keys().copied().collect();
        self.parts.shared.health.declare(self.parts.kind, options.turn_within);
        self.releases.turn_within = options.turn_within;
        self._publishing = self.parts.publish(&options);
        self.setting = self.parts.setting(options.clone());
        self.engine.set_options(options);
    }
}
