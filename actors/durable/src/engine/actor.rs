//! An actor that has work on its holder.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use super::Load;
use crate::probe::Cause;
use crate::request::{Caller, Request};
use crate::store::{Receipt, State, Waiting};

/// A row that the holder may not have read yet. The inner `None` means that the store has no such row.
pub(super) type Known<T> = Option<Option<T>>;

/// An actor that has a job. It leaves the memory with its last one.
#[derive(Default)]
pub(super) struct Actor {
    /// The state after its last turn, which may not be committed yet.
    pub(super) state: Known<State>,
    /// The asks and the mail that wait for a turn.
    pub(super) queue: VecDeque<Job>,
    /// The tells, which need no turn of the handler and so do not wait for one.
    pub(super) tells: VecDeque<Job>,
    /// The asks whose callers have told mail that is not in the queue yet.
    pub(super) deferred: VecDeque<Job>,
    /// The turn whose handler runs.
    pub(super) running: Option<(u64, Job)>,
    /// The receipts for the ids of its requests, each with the number of those requests.
    pub(super) receipts: BTreeMap<Arc<str>, (usize, Known<Receipt>)>,
    /// The number of turns of its handler that wait for their commit.
    pub(super) uncommitted: usize,
    /// Its requests and its letters, from their arrival to their end.
    pub(super) requests: Load,
    pub(super) letters: usize,
    /// True while it is in the list of that name in the engine.
    pub(super) is_ready: bool,
    pub(super) is_unread: bool,
}

/// A message for an actor.
pub(super) enum Job {
    Request(Asked),
    Mail(Waiting),
}

/// A request whose caller waits.
pub(super) struct Asked {
    pub(super) request: Request,
    pub(super) until: Instant,
    pub(super) caller: Caller,
    /// The id of the mail that the ask follows, until a lookup has it.
    pub(super) unsought: Option<i64>,
}

impl Actor {
    pub(super) fn new(state: Known<State>) -> Self {
        Self { state, ..Self::default() }
    }

    pub(super) fn push(&mut self, job: Job) {
        match &job {
            Job::Request(asked) => self.requests.add(&asked.request.message),
            Job::Mail(_) => self.letters += 1,
        }
        if let Some(id) = job.id() {
            self.receipts.entry(id.clone()).or_default().0 += 1;
        }
        if job.after().is_some_and(|id| !self.has_mail(id)) {
            return self.deferred.push_back(job);
        }
        let mail = job.mail_id();
        self.line_of(&job).push_back(job);
        if let Some(id) = mail {
            self.admit(id);
        }
    }

    fn has_mail(&self, id: i64) -> bool {
        let running = self.running.iter().map(|(_, job)| job);
        running.chain(&self.queue).any(|job| job.mail_id() == Some(id))
    }

    /// Queues the asks that follow this mail.
    pub(super) fn admit(&mut self, id: i64) {
        let asks = self.take_deferred(id);
        self.queue.extend(asks);
    }

    /// Takes the deferred asks that follow this mail.
    pub(super) fn take_deferred(&mut self, id: i64) -> VecDeque<Job> {
        extract(&mut self.deferred, |job| job.after() == Some(id))
    }

    /// Returns the queue in which a job waits.
    pub(super) fn line_of(&mut self, job: &Job) -> &mut VecDeque<Job> {
        if job.is_tell() { &mut self.tells } else { &mut self.queue }
    }

    /// Counts the end of a job. Returns `true` if it was the actor's last letter.
    pub(super) fn release(&mut self, job: &Job) -> bool {
        if let Some(id) = job.id()
            && let Some((users, _)) = self.receipts.get_mut(id)
        {
            *users -= 1;
            if *users == 0 {
                self.receipts.remove(id);
            }
        }
        match job {
            Job::Request(asked) => self.requests.remove(&asked.request.message),
            Job::Mail(waiting) => {
                self.letters -= 1;
                self.admit(waiting.mail.id);
            }
        }
        matches!(job, Job::Mail(_)) && self.letters == 0
    }

    pub(super) fn is_idle(&self) -> bool {
        self.requests.count == 0 && self.letters == 0
    }

    /// Returns the receipt for the id of a job. A job without an id has none.
    pub(super) fn receipt(&self, job: &Job) -> Known<&Receipt> {
        job.id().map_or(Some(None), |id| self.receipts.get(id)?.1.as_ref().map(Option::as_ref))
    }

    pub(super) fn lacks_state(&self) -> bool {
        self.state.is_none() && !self.queue.is_empty()
    }

    /// Returns the ids whose receipts are not read yet.
    pub(super) fn unread_ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.receipts.iter().filter(|(_, (_, receipt))| receipt.is_none()).map(|(id, _)| id)
    }

    /// Takes the waiting jobs for which `leaves` is true out of all queues.
    pub(super) fn extract(&mut self, mut leaves: impl FnMut(&Job) -> bool) -> Vec<Job> {
        let lines = [&mut self.queue, &mut self.tells, &mut self.deferred];
        lines.into_iter().flat_map(|line| extract(line, &mut leaves)).collect()
    }
}

impl Job {
    pub(super) fn key(&self) -> &Arc<str> {
        match self {
            Self::Request(asked) => &asked.request.key,
            Self::Mail(waiting) => &waiting.mail.key,
        }
    }

    pub(super) fn id(&self) -> Option<&Arc<str>> {
        match self {
            Self::Request(asked) => asked.request.id(),
            Self::Mail(_) => None,
        }
    }

    /// Returns the id of the mail that an ask follows.
    pub(super) fn after(&self) -> Option<i64> {
        match self {
            Self::Request(asked) => asked.request.after,
            Self::Mail(_) => None,
        }
    }

    fn mail_id(&self) -> Option<i64> {
        match self {
            Self::Request(_) => None,
            Self::Mail(waiting) => Some(waiting.mail.id),
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        matches!(self, Self::Request(asked) if asked.caller.is_cancelled())
    }

    pub(super) fn is_tell(&self) -> bool {
        matches!(self, Self::Request(asked) if asked.request.is_tell)
    }

    pub(super) fn cause(&self) -> Cause<'_> {
        match self {
            Self::Request(asked) => Cause::Request(&asked.request),
            Self::Mail(waiting) => Cause::Mail(&waiting.mail),
        }
    }
}

/// Takes the jobs for which `leaves` is true out of a queue.
fn extract(line: &mut VecDeque<Job>, mut leaves: impl FnMut(&Job) -> bool) -> VecDeque<Job> {
    if !line.iter().any(&mut leaves) {
        return VecDeque::new();
    }
    let (left, kept) = line.drain(..).partition(leaves);
    *line = kept;
    left
}
