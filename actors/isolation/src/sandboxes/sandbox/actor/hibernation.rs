//! The hibernations that no caller waits for: those of the schedule, and the one at the shutdown.
//!
//! They keep the files if they cannot keep the memory, and the sandbox's view then has the reason.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;
use umbel_actors::simple::Context;

use super::{Event, Sandbox};
use crate::sandboxes::instance::{Image, Plan, STEP_WITHIN};
use crate::sandboxes::restart::without_memory;
use crate::sandboxes::sandbox::SandboxMessage;
use crate::sandboxes::sandbox::lifecycle::{Decision, Goal, Lifecycle, Work};
use crate::sandboxes::sandbox::work::Body;
use crate::sandboxes::{Keep, SandboxError, State};

/// The time after which the schedule repeats a step that has failed.
const RETRY_AFTER: Duration = Duration::from_secs(60);

impl Sandbox {
    /// Creates the actor of a sandbox that an earlier application has hibernated.
    pub(crate) fn kept(plan: Arc<Plan>, image: Arc<Image>, used: Instant) -> Self {
        let mut sandbox = Self::new(plan, "umbel".into());
        (sandbox.lifecycle, sandbox.body) = (Lifecycle::hibernated(), Body::Stored(image));
        (sandbox.has_run, sandbox.used) = (true, used);
        sandbox
    }

    /// Fails the callers of a hibernation that has made no progress since the last look.
    pub(super) fn watch_progress(&mut self, before: Option<u64>, context: &Context<Self>) {
        match self.body.instance().filter(|_| self.step.is_some()).map(|it| it.progress()) {
            Some(now) if before != Some(now) => {
                let event = Event::Watched(self.steps, now);
                context.send_after(STEP_WITHIN, SandboxMessage::Event(event));
            }
            _ => self.lifecycle.expire(),
        }
    }

    /// Continues after a failed step, if the schedule has begun it.
    pub(super) fn recover(&mut self, work: Work, why: &SandboxError, context: &Context<Self>) {
        let Plan { shared, id, .. } = &*self.plan;
        let notice = match (work, &self.body) {
            _ if self.scheduled != Some(work.target()) => return,
            (Work::Hibernate(Keep::Memory), Body::Live(_)) => {
                shared.set_notice(id, Some(without_memory(why)));
                return self.begin_hibernation(Keep::Files, "schedule", context);
            }
            (Work::Hibernate(_), Body::Live(_)) => "is idle and stays in memory",
            (Work::Terminate, _) => "has expired and still exists",
            _ => return,
        };
        shared.set_notice(id, Some(format!("the sandbox {notice}: {why}")));
        context.send_after(RETRY_AFTER, SandboxMessage::Event(Event::Reschedule));
    }

    /// Finishes the work in progress, and hibernates the sandbox for the next application.
    pub(super) async fn close(&mut self, context: &Context<Self>) {
        if !self.is_owed() {
            return;
        }
        for waiter in std::mem::take(&mut self.waiting) {
            waiter.refuse(SandboxError::failed("the sandboxes are shutting down"));
        }
        self.scheduled = None;
        let has_jobs = self.access.close();
        let shared = self.plan.shared.clone();
        let together = shared.closing.read().await;
        self.complete_step(context).await;
        self.hibernate_for_shutdown(has_jobs, context).await;
        drop(together);
        if self.body.instance().is_some() {
            // The unfinished images of other sandboxes may have filled the disk.
            let _alone = shared.closing.write().await;
            self.hibernate_for_shutdown(has_jobs, context).await;
        }
    }

    async fn hibernate_for_shutdown(&mut self, has_jobs: bool, context: &Context<Self>) {
        if self.body.instance().is_none() {
            return;
        }
        let plan = self.plan.clone();
        let Plan { shared, id, template, .. } = &*plan;
        let _permit = shared.starts[template.isolation as usize].acquire().await;
        let (mut keep, mut notice) = (template.keeps(), None);
        if self.commands > 0 || has_jobs {
            (keep, notice) = (Keep::Files, Some(without_memory("a shutdown has ended a command")));
        }
        loop {
            shared.set_notice(id, notice);
            self.begin_hibernation(keep, "umbel", context);
            match self.complete_step(context).await {
                Some(why) if keep == Keep::Memory && self.body.instance().is_some() => {
                    (keep, notice) = (Keep::Files, Some(without_memory(why)));
                }
                failure => return self.failure = failure,
            }
        }
    }

    /// Returns whether the next application should find the sandbox.
    fn is_owed(&self) -> bool {
        let table = self.plan.shared.table.lock();
        let entry = table.entries.get(&self.plan.id);
        entry.is_some_and(|entry| entry.assigned.is_some() && entry.sandbox.is_lasting())
    }

    pub(super) fn is_kept(&self) -> bool {
        matches!(&self.body, Body::Stored(image) if image.is_kept())
    }

    /// Reports a sandbox that ends with its actor, although the next application should find it.
    pub(super) fn report_loss(&self) {
        let Plan { slot: Some(slot), id, .. } = &*self.plan else { return };
        if self.is_owed() && !self.is_kept() && self.lifecycle.state() != State::Terminating {
            let late = "it was stopped before it had hibernated; await Sandboxes::shutdown";
            let why = self.failure.as_ref().map_or(late.into(), ToString::to_string);
            slot.store.report(format!("the sandbox {id} is lost: {why}"));
        }
    }

    fn begin_hibernation(&mut self, keep: Keep, by: &str, context: &Context<Self>) {
        if let Decision::Begin(work) = self.lifecycle.request(Goal::Hibernated(keep)) {
            self.begin(work, by, context);
        }
    }

    /// Waits for the work in progress, whose message an actor that is stopping no longer gets. Returns its error.
    async fn complete_step(&mut self, context: &Context<Self>) -> Option<SandboxError> {
        let result = self.step.as_ref()?.outcome.clone().await;
        self.finish(result, context)
    }
}
