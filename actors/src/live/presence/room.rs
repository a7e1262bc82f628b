//! The members of one room as this node knows them, and the log that all its readers share.

use std::any::Any;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::sync::Arc;
use std::task::Waker;

use super::change::MemberId;
use super::value::Value;

/// The log keeps this many changes, or one for each member. Beyond that, the whole list is shorter.
pub(super) const LOG_MIN: usize = 64;

/// A list of the members that a reader has decoded.
pub(super) type Decoded = Arc<dyn Any + Send + Sync>;

pub(super) type List = Vec<(MemberId, Value)>;

#[derive(Default)]
pub(super) struct Room {
    pub(super) name: Arc<str>,
    /// The number of members and watchers on this node.
    pub(super) users: usize,
    pub(super) members: BTreeMap<MemberId, Value>,
    /// The number of changes so far.
    version: u64,
    /// The last changes. It is empty unless a reader is behind.
    log: VecDeque<(MemberId, Option<Value>)>,
    /// The number of users that have a cursor, and of those whose cursor is not at `version`.
    readers: usize,
    behind: usize,
    waiting: BTreeMap<u64, Waker>,
    /// The list at `version`, if the room is large and a reader has decoded it.
    decoded: Option<Decoded>,
}

/// The next item of a reader.
pub(super) enum Read {
    List(List),
    Decoded(Decoded),
    Change(MemberId, Option<Value>),
}

/// The work that can run code of the user, and so must not happen under a lock.
#[derive(Default)]
pub(super) struct Deferred {
    pub(super) wake: Vec<Waker>,
    drop_wakers: Vec<Waker>,
    drop_lists: Vec<Decoded>,
}

impl Room {
    pub(super) fn new(name: Arc<str>) -> Self {
        Self { name, ..Self::default() }
    }

    /// Sets or removes a member. Returns whether that has changed anything.
    pub(super) fn put(
        &mut self,
        id: MemberId,
        value: Option<Value>,
        deferred: &mut Deferred,
    ) -> bool {
        let before = match &value {
            Some(value) => self.members.insert(id, value.clone()),
            None => self.members.remove(&id),
        };
        if before == value {
            return false;
        }
        self.version += 1;
        self.behind = self.readers;
        if self.readers > 0 {
            self.log.push_back((id, value));
            let max = self.members.len().max(LOG_MIN);
            self.log.drain(..self.log.len().saturating_sub(max));
        }
        self.notify(deferred);
        true
    }

    /// Wakes all readers, and forgets the decoded list.
    pub(super) fn notify(&mut self, deferred: &mut Deferred) {
        deferred.drop_lists.extend(self.decoded.take());
        deferred.wake.extend(take(&mut self.waiting).into_values());
    }

    pub(super) fn members_of(&self, origin: u64) -> impl Iterator<Item = (&MemberId, &Value)> {
        self.members.range(MemberId { origin, number: 0 }..=MemberId { origin, number: u64::MAX })
    }

    pub(super) fn list(&self) -> List {
        self.members.iter().map(|(id, value)| (*id, value.clone())).collect()
    }

    /// Returns the item after `cursor`, and moves that. `fits` says whether a decoded list has the reader's type.
    pub(super) fn read(
        &mut self,
        cursor: &mut Option<u64>,
        fits: fn(&Decoded) -> bool,
    ) -> Option<Read> {
        if *cursor == Some(self.version) {
            return None;
        }
        if cursor.is_none() {
            self.readers += 1;
            self.behind += 1;
        }
        let oldest = self.version - self.log.len() as u64;
        let (read, version) = match (*cursor, &self.decoded) {
            (Some(seen), _) if seen >= oldest => {
                let (id, value) = self.log[(seen - oldest) as usize].clone();
                (Read::Change(id, value), seen + 1)
            }
            (_, Some(decoded)) if fits(decoded) => (Read::Decoded(decoded.clone()), self.version),
            _ => (Read::List(self.list()), self.version),
        };
        *cursor = Some(version);
        if version == self.version {
            self.caught_up();
        }
        Some(read)
    }

    fn caught_up(&mut self) {
        self.behind -= 1;
        if self.behind == 0 {
            self.log = VecDeque::new();
        }
    }

    /// Offers the list at `cursor` to other readers.
    pub(super) fn share(&mut self, cursor: Option<u64>, list: &Decoded) {
        if cursor == Some(self.version) && self.members.len() >= LOG_MIN {
            self.decoded.get_or_insert_with(|| list.clone());
        }
    }

    pub(super) fn wait(&mut self, user: u64, waker: &Waker, deferred: &mut Deferred) {
        if !self.waiting.get(&user).is_some_and(|it| it.will_wake(waker)) {
            deferred.drop_wakers.extend(self.waiting.insert(user, waker.clone()));
        }
    }

    pub(super) fn remove_user(&mut self, user: u64, cursor: Option<u64>, deferred: &mut Deferred) {
        self.users -= 1;
        deferred.drop_wakers.extend(self.waiting.remove(&user));
        if let Some(seen) = cursor {
            self.readers -= 1;
            if seen < self.version {
                self.caught_up();
            }
        }
    }

    pub(super) fn entries(&self) -> usize {
        self.members.len() + self.log.len() + self.waiting.len()
    }
}
