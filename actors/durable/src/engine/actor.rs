//! An actor that has work on its holder.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::time::Instant;

use super::Load;
use crate::engine::isolation::Permit;
use crate::engine::uses::Uses;
use crate::requests::request::{Caller, Request};
use crate::store::probe::Cause;
use crate::store::{Receipt, State, Waiting};

/// A row that the holder may not have read yet. The inner `None` means that the store has no such row.
pub(super) type Known<T> = Option<Option<T>>;

/// An actor that has a job. It leaves the memory with its last one.
#[derive(Default)]
pub(super) struct Actor {
    /// The state after its last turn, which may not be committed yet.
    pub(super) state: Known<State>,
    /// The asks that wait for a turn.
    pub(super) asks: VecDeque<Job>,
    /// The mail that waits for a turn, in the order of its times.
    pub(super) mail: VecDeque<Job>,
    /// The tells, which need no turn of the handler and so do not wait for one.
    pub(super) tells: VecDeque<Job>,
    /// The asks whose callers have told mail that has not begun yet.
    pub(super) deferred: VecDeque<Job>,
    /// The turn whose handler runs.
    pub(super) running: Option<(u64, Job)>,
    /// The count of that turn in the process, if it is one of mail.
    pub(super) permit: Option<Permit>,
    /// The time at which the last turn began.
    pub(super) began: i64,
    /// True if the last turn was an ask, so that mail comes next.
    pub(super) was_asked: bool,
    /// True while its pending turns wait for a lock in the database.
    pub(super) is_locked: bool,
    /// The number of the deletions for which its turns and tells wait.
    pub(super) erasures: usize,
    /// The ids of its requests.
    pub(super) ids: BTreeMap<Arc<str>, Id>,
    /// The number of turns of its handler that wait for their commit.
    pub(super) uncommitted: usize,
    /// Its requests and its letters, from their arrival to their end.
    pub(super) requests: Load,
    pub(super) letters: usize,
    /// For each list of ready actors, whether it is in that.
    pub(super) is_ready: [bool; 2],
    /// True while it is in the engine's list of that name.
    pub(super) is_unread: bool,
}

/// The rows that belong to a caller's id.
pub(super) struct Id {
    /// The number of the requests that have it.
    requests: usize,
    pub(super) receipt: Known<Receipt>,
    pub(super) uses: Uses,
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
    /// True once the store has rejected this tell.
    pub(super) was_rejected: bool,
    /// The earlier uses of its id, from the start of its turn.
    pub(super) uses: Option<Uses>,
}

impl Asked {
    pub(super) fn new(request: Request, until: Instant, caller: Caller) -> Self {
        Self { request, until, caller, unsought: None, was_rejected: false, uses: None }
    }
}

impl Id {
    /// Returns the receipt. Its absence counts as known only when the earlier uses are known too.
    fn known(&self) -> Known<&Receipt> {
        let receipt = self.receipt.as_ref()?.as_ref();
        (receipt.is_some() || self.uses.count().is_some()).then_some(receipt)
    }
}

impl Actor {
    pub(super) fn new(state: Known<State>) -> Self {
        Self { state, ..Self::default() }
    }

    /// Counts the arrival of a job.
    pub(super) fn count(&mut self, job: &Job) {
        match job {
            Job::Request(asked) => self.requests.add(&asked.request.message),
            Job::Mail(_) => self.letters += 1,
        }
        if let Some(id) = job.id() {
            let unread = || Id { requests: 0, receipt: None, uses: Uses::unknown(job.key(), id) };
            self.ids.entry(id.clone()).or_insert_with(unread).requests += 1;
        }
    }

    pub(super) fn push(&mut self, job: Job) {
        self.count(&job);
        let running = self.running.as_ref().and_then(|(_, job)| job.mail_id());
        if job.after().is_some_and(|id| running != Some(id)) {
            return self.deferred.push_back(job);
        }
        self.line_of(&job).push_back(job);
    }

    /// Returns whether this mail waits for its turn here.
    pub(super) fn has_mail(&self, id: i64) -> bool {
        self.mail.iter().any(|job| job.mail_id() == Some(id))
    }

    /// Returns the mail that waits for a turn.
    pub(super) fn letters(&self) -> impl Iterator<Item = &Waiting> {
        self.mail.iter().filter_map(Job::letter)
    }

    /// Returns a job whose turn is undone to the front of its queue. The asks that follow it wait again.
    pub(super) fn put_back(&mut self, job: Job) {
        if let Some(id) = job.mail_id() {
            self.deferred.extend(extract(&mut self.asks, |it| it.after() == Some(id)));
        }
        self.line_of(&job).push_front(job);
    }

    /// Queues the asks that follow this mail.
    pub(super) fn admit(&mut self, id: i64) {
        let asks = self.take_deferred(id);
        self.asks.extend(asks);
    }

    /// Takes the deferred asks that follow this mail.
    pub(super) fn take_deferred(&mut self, id: i64) -> VecDeque<Job> {
        extract(&mut self.deferred, |job| job.after() == Some(id))
    }

    /// Returns the queue in which a job waits.
    fn line_of(&mut self, job: &Job) -> &mut VecDeque<Job> {
        match job {
            Job::Mail(_) => &mut self.mail,
            Job::Request(_) if job.is_tell() => &mut self.tells,
            Job::Request(_) => &mut self.asks,
        }
    }

    /// Counts the end of a job. Returns `true` if it was the actor's last letter.
    pub(super) fn release(&mut self, job: &Job) -> bool {
        if let Some(id) = job.id()
            && let Some(Id { requests, .. }) = self.ids.get_mut(id)
        {
            *requests -= 1;
            if *requests == 0 {
                self.ids.remove(id);
            }
        }
        match job {
            Job::Request(asked) => self.requests.remove(&asked.request.message),
            Job::Mail(_) => self.letters -= 1,
        }
        matches!(job, Job::Mail(_)) && self.letters == 0
    }

    pub(super) fn is_idle(&self) -> bool {
        self.requests.count == 0 && self.letters == 0
    }

    /// Returns the receipt for the id of a job. A job without an id has none.
    pub(super) fn receipt(&self, job: &Job) -> Known<&Receipt> {
        job.id().map_or(Some(None), |id| self.ids.get(id)?.known())
    }

    /// Gives a request whose turn begins the earlier uses of its id.
    pub(super) fn note_uses(&self, job: &mut Job) {
        if let Job::Request(asked) = job {
            asked.uses = asked.request.id().and_then(|id| self.ids.get(id)).map(|it| it.uses);
        }
    }

    /// Lets the next read bring the rows of all ids again.
    pub(super) fn forget_ids(&mut self) {
        for id in self.ids.values_mut() {
            id.receipt = None;
            id.uses.forget();
        }
    }

    pub(super) fn lacks_state(&self) -> bool {
        self.state.is_none() && !(self.asks.is_empty() && self.mail.is_empty())
    }

    /// Returns the ids whose rows are not read yet.
    pub(super) fn unread_ids(&self) -> impl Iterator<Item = (&Arc<str>, &Id)> {
        self.ids.iter().filter(|(_, it)| it.known().is_none())
    }

    /// Takes the waiting jobs for which `leaves` is true out of all queues.
    pub(super) fn extract(&mut self, mut leaves: impl FnMut(&Job) -> bool) -> Vec<Job> {
        let lines = [&mut self.asks, &mut self.mail, &mut self.tells, &mut self.deferred];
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

    pub(super) fn mail_id(&self) -> Option<i64> {
        Some(self.letter()?.mail.id)
    }

    pub(super) fn letter(&self) -> Option<&Waiting> {
        match self {
            Self::Request(_) => None,
            Self::Mail(waiting) => Some(waiting),
        }
    }

    pub(super) fn is_cancelled(&self) -> bool {
        matches!(self, Self::Request(asked) if asked.caller.is_cancelled())
    }

    pub(super) fn is_tell(&self) -> bool {
        matches!(self, Self::Request(asked) if asked.request.is_tell)
    }

    pub(super) fn wants_position(&self) -> bool {
        matches!(self, Self::Request(asked) if asked.request.wants_position)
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
