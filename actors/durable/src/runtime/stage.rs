//! The part of durable actors in the end of a process: stored work ends while the rest still serves it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};
use umbel_actors::System;

use crate::requests::inbox::{Inbox, Suspension};

/// The inboxes of all kinds that were started on one store in a system. Each worker keeps them alive.
pub(crate) struct Inboxes {
    system: System,
    content: Mutex<Content>,
}

#[derive(Default)]
struct Content {
    kinds: BTreeMap<&'static str, Entry>,
    is_ending: bool,
}

#[derive(Clone)]
struct Entry {
    inbox: Arc<Inbox>,
    is_pure: bool,
}

impl Inboxes {
    pub(crate) fn new(system: &System) -> Arc<Self> {
        let inboxes = Arc::new(Self { system: system.clone(), content: Mutex::default() });
        system.add_staged(Arc::<Self>::downgrade(&inboxes));
        inboxes
    }

    pub(crate) fn add(&self, kind: &'static str, inbox: Arc<Inbox>, is_pure: bool) {
        let mut content = self.content.lock();
        if content.is_ending {
            inbox.suspend(Suspension::End);
        }
        content.kinds.insert(kind, Entry { inbox, is_pure });
    }

    /// Starts no further job, from this call on. The future waits for the running ones.
    pub(crate) fn drain(&self) -> impl Future<Output = Vec<()>> + use<> {
        join_all(self.content.lock().kinds.values().map(|it| it.inbox.drain()).collect::<Vec<_>>())
    }

    /// Ends the stored work of a kind, and returns its loss.
    async fn finish(&self, kind: &str, entry: Entry, until: Instant) -> Option<String> {
        let Entry { inbox, is_pure } = entry;
        inbox.suspend(Suspension::End);
        if timeout_at(until, inbox.jobs_ended()).await.is_ok() || is_pure {
            return None;
        }
        let (jobs, fate) = match self.system.is_ending() {
            true => (inbox.cancel_jobs().await, "were cancelled"),
            false => (inbox.count_jobs().await, "still run"),
        };
        (jobs > 0)
            .then(|| format!("durable/{kind} ({jobs} of its jobs did not end in time, and {fate})"))
    }
}

impl Staged for Inboxes {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::StoredWork]
    }

    fn stop(self: Arc<Self>, _: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            self.content.lock().is_ending = true;
            let kinds = self.content.lock().kinds.clone();
            // A job may wait for the mail of a pure kind, so those kinds come last.
            let (pure, impure): (Vec<_>, Vec<_>) = kinds.into_iter().partition(|it| it.1.is_pure);
            let mut losses = Vec::new();
            for kinds in [impure, pure] {
                let mut ends = Vec::new();
                for (kind, entry) in kinds {
                    ends.push(self.finish(kind, entry, deadline.work));
                }
                losses.extend(join_all(ends).await.into_iter().flatten());
            }
            losses
        })
    }

    fn resume(&self) {
        let mut content = self.content.lock();
        content.is_ending = false;
        for entry in content.kinds.values() {
            entry.inbox.resume(Suspension::End);
        }
    }
}
