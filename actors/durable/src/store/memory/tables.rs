//! The data of a store in memory, with the effect of each call.

mod erasure;
mod queues;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use crate::store::{
    Backlog, Claimed, Commit, Committed, EventRow, EventRows, Fence, Forgotten, KeyEvents, KeyRead,
    LIST_BYTES, Listing, Mail, Mailbox, NEVER, Place, Posted, Read, Receipt, SHARDS, Snapshot,
    State, StoreError, Sweep, Waiting, Which, shard_of, shards,
};

/// The data of a [`MemoryStore`](super::MemoryStore). Its methods are those of [`Store`](crate::Store).
#[derive(Clone, Debug, Default)]
pub struct Tables {
    kinds: BTreeMap<String, Kind>,
    last_n: i64,
    /// The end of the reserved time of each rate.
    reserved: BTreeMap<String, i64>,
}

type Pair = (Arc<str>, Arc<str>);

#[derive(Clone, Debug, Default)]
struct Kind {
    shards: BTreeMap<u8, Fence>,
    states: BTreeMap<Arc<str>, State>,
    mail: BTreeMap<Place, Mail>,
    /// The places of the reminders, by key and name.
    named: BTreeMap<Arc<str>, BTreeMap<Arc<str>, Place>>,
    /// The places of all mail, by shard and key.
    keyed: BTreeMap<(u8, Arc<str>), BTreeSet<Place>>,
    paused: BTreeSet<Arc<str>>,
    keep_answers: Option<i64>,
    receipts: BTreeMap<Pair, (Receipt, i64)>,
    events: BTreeMap<(u8, u64), EventRow>,
    /// The shards and numbers of the purged events.
    gaps: BTreeSet<(u8, u64)>,
}

/// The bytes that a list has taken.
#[derive(Default)]
struct Budget(usize);

impl Budget {
    /// Returns whether the list takes a further row, and counts that.
    fn takes(&mut self, bytes: usize) -> bool {
        let has_room = self.0 < LIST_BYTES;
        self.0 += bytes;
        has_room
    }
}

#[expect(missing_docs, reason = "`Store` describes each of them")]
impl Tables {
    pub fn claim(&mut self, kind: &str, shards: &[u8], stamp: i64) -> Vec<Claimed> {
        let rows = &mut self.kind_mut(kind).shards;
        let claim = |&shard| {
            let row = rows.entry(shard).or_insert(Fence { shard, stamp, version: 0, events: 0 });
            (row.stamp, row.version) = (stamp, row.version + 1);
            Claimed { shard, version: row.version, events: row.events }
        };
        shards.iter().map(claim).collect()
    }

    #[must_use]
    pub fn read(&self, read: &Read) -> Snapshot {
        let empty = Kind::default();
        let kind = self.kinds.get(read.kind).unwrap_or(&empty);
        let (mut of_states, mut of_receipts) = <(Budget, Budget)>::default();
        let states = read.states.iter().map(|key| kind.states.get(key).cloned());
        let receipts = read.receipts.iter().map(|id| Some(kind.receipts.get(id)?.0.clone()));
        let mailbox = |&shard| {
            let next = kind.due(shard, read.now + 1..=NEVER - 1).next();
            Mailbox { next_due: next.map(|it| it.mail.due), ..Mailbox::default() }
        };
        Snapshot {
            stamps: read.stamps.iter().map(|it| Some(kind.shards.get(it)?.stamp)).collect(),
            states: states
                .take_while(|it| of_states.takes(it.as_ref().map_or(0, |it| it.json.len())))
                .collect(),
            receipts: receipts
                .take_while(|it| of_receipts.takes(it.as_ref().map_or(0, |it| it.answer.len())))
                .collect(),
            mail: read.mail.iter().map(mailbox).collect(),
        }
    }

    pub fn commit(&mut self, commit: &Commit) -> Result<Committed, StoreError> {
        if self.kind_mut(commit.kind).is_repeated(commit)? {
            return Ok(Committed::Again);
        }
        self.check_unique(commit)?;
        let kind = self.kind_mut(commit.kind);
        let fences =
            commit.shards.iter().map(|it| (it.shard, Fence { stamp: commit.stamp, ..*it }));
        kind.shards.extend(fences);
        for (place, _) in &commit.taken {
            kind.remove(*place);
        }
        for forgotten in &commit.forgotten {
            for place in kind.reminders(forgotten) {
                kind.remove(place);
            }
            if forgotten.name.is_none() {
                kind.states.remove(&forgotten.key);
            }
        }
        kind.states.extend(commit.states.iter().cloned());
        for it in &commit.receipts {
            kind.receipts.insert((it.key.clone(), it.id.clone()), (it.receipt.clone(), it.until));
        }
        kind.events.extend(commit.events.iter().map(|it| ((it.shard, it.number), it.clone())));
        commit.mail.iter().for_each(|posted| self.post(posted));
        Ok(Committed::Done)
    }

    /// Inserts mail outside a commit.
    pub fn post(&mut self, Posted { kind, mail }: &Posted) {
        self.last_n += 1;
        let n = self.last_n;
        self.kind_mut(kind).insert(n, mail.clone());
    }

    #[must_use]
    pub fn events(&self, kind: &str, after: &[u64; SHARDS], limit: usize) -> EventRows {
        let mut rows = EventRows { heads: [0; SHARDS], events: Vec::new() };
        let Some(kind) = self.kinds.get(kind) else { return rows };
        let mut budget = Budget::default();
        for (&shard, row) in &kind.shards {
            rows.heads[usize::from(shard)] = row.events;
            let first = after[usize::from(shard)].saturating_add(1);
            let events = kind.events.range((shard, first)..=(shard, u64::MAX)).take(limit);
            let events = events.map(|(_, event)| event.clone());
            rows.events.extend(events.take_while(|it| budget.takes(it.json.len())));
        }
        rows
    }

    #[must_use]
    pub fn key_events(&self, read: &KeyRead) -> KeyEvents {
        let Some(kind) = self.kinds.get(read.kind) else { return read.result(0, 0, []) };
        let shard = shard_of(&read.key);
        let head = kind.shards.get(&shard).map_or(0, |it| it.events);
        let between =
            |first, last| kind.events.range((shard, first)..=(shard, last)).map(|it| it.1);
        let floor = between(0, u64::MAX).next().map_or(head, |it| it.number.saturating_sub(1));
        if read.first > read.last {
            return read.result(head, floor, []);
        }
        let found = between(read.first, read.last).filter(|it| it.key == read.key).cloned();
        if read.newest {
            read.result(head, floor, found.rev())
        } else {
            read.result(head, floor, found)
        }
    }

    pub fn sweep(&mut self, sweep: &Sweep) {
        let kind = self.kind_mut(sweep.kind);
        kind.receipts.retain(|_, (_, until)| *until >= sweep.now);
        let mut keeping = None;
        kind.events.retain(|(shard, _), event| {
            if sweep.events_before.is_none_or(|before| event.at >= before) {
                keeping = Some(*shard);
            }
            keeping == Some(*shard)
        });
    }

    #[must_use]
    pub fn states(&self, kind: &str, after: Option<&str>, limit: usize) -> Vec<(Arc<str>, State)> {
        let (range, mut budget) = (
            (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded),
            Budget::default(),
        );
        let states =
            self.kinds.get(kind).into_iter().flat_map(|it| it.states.range::<str, _>(range));
        let states = states.take(limit).take_while(|(_, state)| budget.takes(state.json.len()));
        states.map(|(key, state)| (key.clone(), state.clone())).collect()
    }

    #[must_use]
    pub fn mail(&self, listing: &Listing) -> Vec<Waiting> {
        let range = (listing.after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut budget = Budget::default();
        let mail = self.kinds.get(&listing.kind).into_iter().flat_map(|it| it.mail.range(range));
        let mail = mail.filter(|(place, _)| !listing.only_dead || place.due == NEVER).map(waiting);
        mail.take(listing.limit).take_while(|it| budget.takes(it.mail.message.len())).collect()
    }

    pub fn retry(&mut self, kind: &str, which: Which) -> u64 {
        let kind = self.kind_mut(kind);
        let dead = kind.take_dead(which);
        for Waiting { n, mail } in &dead {
            let meta = mail.meta.renewed();
            kind.insert(*n, Mail { due: 0, attempts: 0, meta, ..mail.clone() });
        }
        dead.len() as u64
    }

    pub fn discard(&mut self, kind: &str, which: Which) -> u64 {
        self.kind_mut(kind).take_dead(which).len() as u64
    }

    #[must_use]
    pub fn survey(&self, now: i64) -> Vec<Backlog> {
        let backlog = |(name, kind): (&String, &Kind)| {
            let plain = shards().filter_map(|it| Some(kind.due(it, 0..=0).next()?.mail.sent));
            let timed = shards().filter_map(|it| Some(kind.due(it, 1..=now).next()?.mail.due));
            let dead = shards().flat_map(|it| kind.due(it, NEVER..=NEVER)).count() as u64;
            let due_since = plain.chain(timed).min();
            Backlog { kind: name.clone(), dead: dead.min(Backlog::DEAD_MAX), due_since }
        };
        self.kinds.iter().filter(|(_, kind)| !kind.mail.is_empty()).map(backlog).collect()
    }

    /// Returns the names of the kinds that have or had rows.
    pub fn kinds(&self) -> impl Iterator<Item = &str> {
        self.kinds.keys().map(String::as_str)
    }

    fn kind_mut(&mut self, kind: &str) -> &mut Kind {
        self.kinds.entry(kind.to_owned()).or_default()
    }

    /// Checks that a commit adds no second receipt and no second reminder.
    fn check_unique(&self, commit: &Commit) -> Result<(), StoreError> {
        let own = &self.kinds[commit.kind];
        let mut ids = BTreeSet::new();
        for id in commit.receipts.iter().map(|it| (it.key.clone(), it.id.clone())) {
            if own.receipts.contains_key(&id) || !ids.insert(id) {
                return Err(StoreError::Rejected("the receipt exists".into()));
            }
        }
        let forgotten = commit.forgotten.iter().flat_map(|it| own.reminders(it));
        let gone: BTreeSet<_> = forgotten.chain(commit.taken.iter().map(|it| it.0)).collect();
        let mut names = BTreeSet::new();
        for Posted { kind, mail: Mail { key, name, .. } } in &commit.mail {
            let Some(name) = name else { continue };
            let old = self.kinds.get(*kind).and_then(|it| it.named.get(key)?.get(name));
            if old.is_some_and(|it| *kind != commit.kind || !gone.contains(it))
                || !names.insert((kind, key, name))
            {
                return Err(StoreError::Rejected("the reminder exists".into()));
            }
        }
        Ok(())
    }
}

impl Kind {
    /// Returns whether a commit was written before, or fails if it is fenced.
    fn is_repeated(&self, commit: &Commit) -> Result<bool, StoreError> {
        let stamp = |shard| self.shards.get(&shard).map(|it| it.stamp);
        if let Some(first) = commit.shards.iter().find(|it| stamp(it.shard) != Some(it.stamp)) {
            let is_known = self.shards.range(first.shard..).any(|(_, it)| it.stamp == commit.stamp);
            return if is_known {
                Ok(true)
            } else {
                Err(StoreError::Fenced { shard: first.shard })
            };
        }
        let is_gone =
            |(place, id): &&(Place, i64)| self.mail.get(place).is_none_or(|it| it.id != *id);
        match commit.taken.iter().find(is_gone) {
            Some((place, _)) => Err(StoreError::Fenced { shard: place.shard }),
            None => Ok(false),
        }
    }

    fn due(&self, shard: u8, due: RangeInclusive<i64>) -> impl Iterator<Item = Waiting> {
        let first = Place { shard, due: *due.start(), n: i64::MIN };
        let rows = self.mail.range(first..);
        rows.take_while(move |(it, _)| it.shard == shard && it.due <= *due.end()).map(waiting)
    }

    fn reminders(&self, Forgotten { key, name }: &Forgotten) -> Vec<Place> {
        let named = self.named.get(key).into_iter().flatten();
        named.filter(|it| name.as_ref().is_none_or(|name| name == it.0)).map(|it| *it.1).collect()
    }

    fn insert(&mut self, n: i64, mail: Mail) {
        let place = Place { shard: shard_of(&mail.key), due: mail.due, n };
        if let Some(name) = &mail.name {
            self.named.entry(mail.key.clone()).or_default().insert(name.clone(), place);
        }
        self.keyed.entry((place.shard, mail.key.clone())).or_default().insert(place);
        self.mail.insert(place, mail);
    }

    fn remove(&mut self, place: Place) {
        let Some(Mail { key, name, .. }) = self.mail.remove(&place) else { return };
        if let Entry::Occupied(mut places) = self.keyed.entry((place.shard, key.clone())) {
            places.get_mut().remove(&place);
            if places.get().is_empty() {
                places.remove();
            }
        }
        if let Some(name) = name
            && let Some(named) = self.named.get_mut(&key)
        {
            named.remove(&name);
            if named.is_empty() {
                self.named.remove(&key);
            }
        }
    }

    fn take_dead(&mut self, which: Which) -> Vec<Waiting> {
        let dead = shards().flat_map(|shard| self.due(shard, NEVER..=NEVER));
        let dead: Vec<_> =
            dead.filter(|it| which == Which::All || which == Which::One(it.mail.id)).collect();
        dead.iter().for_each(|it| self.remove(it.place()));
        dead
    }
}

fn waiting((place, mail): (&Place, &Mail)) -> Waiting {
    Waiting { n: place.n, mail: mail.clone() }
}
