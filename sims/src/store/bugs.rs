//! The planted bugs of the store.

use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

use umbel_durable::StoreError;
use umbel_durable::store::{
    Commit, Committed, KeyEvents, Read, SHARDS, Snapshot, State, Tables, shard_of,
};

use super::committed::all_mail;
use crate::bug::Bug;

type KindAndKey = (&'static str, Arc<str>);

/// The calls of the tables in which a bug can be planted.
#[derive(Default)]
pub(super) struct Bugs {
    bug: Option<Bug>,
    /// The part of the last commit that is written only before the next one.
    rest: Option<Commit>,
    /// The stamp of the last commit that has changed each state, and the state before it.
    replaced: BTreeMap<KindAndKey, (i64, Option<State>)>,
}

impl Bugs {
    pub(super) fn new(bug: Option<Bug>) -> Self {
        Self { bug, ..Self::default() }
    }

    /// Changes the result of a read.
    pub(super) fn read(&self, tables: &Tables, read: &Read, mut snapshot: Snapshot) -> Snapshot {
        match self.bug {
            Some(Bug::SortsById) => {
                snapshot.mail.iter_mut().for_each(|it| it.plain.sort_by_key(|it| it.mail.id));
            }
            Some(Bug::ReadsBeforeClaim) => {
                for (key, state) in read.states.iter().zip(&mut snapshot.states) {
                    if let Some((written, before)) = self.replaced.get(&(read.kind, key.clone()))
                        && stamp(tables, read.kind, shard_of(key)) != Some(*written)
                    {
                        state.clone_from(before);
                    }
                }
            }
            _ => {}
        }
        snapshot
    }

    pub(super) fn commit(
        &mut self,
        tables: &mut Tables,
        commit: &Commit,
    ) -> Result<Committed, StoreError> {
        // A commit without turns belongs to no durable actor.
        let Some(bug) = self.bug.filter(|_| !commit.turns.is_empty()) else {
            return tables.commit(commit);
        };
        if let Some(rest) = self.rest.take() {
            let _ = tables.commit(&rest);
        }
        let (kind, mut commit) = (commit.kind, commit.clone());
        let (mut rest, mut before) = (Commit { kind, ..Commit::default() }, Vec::new());
        let keys: Vec<_> = commit.states.iter().map(|(key, _)| key.clone()).collect();
        match bug {
            Bug::NoStamp => {
                for fence in &mut commit.shards {
                    fence.stamp = stamp(tables, kind, fence.shard).unwrap_or_default();
                }
            }
            Bug::ReadsBeforeClaim => {
                before =
                    tables.read(&Read { kind, states: keys.clone(), ..Read::default() }).states;
            }
            Bug::TakesLater => {
                rest.taken = commit.taken.extract_if(.., |(place, _)| place.due == 0).collect();
            }
            Bug::IgnoresGoneMail => {
                let stored = all_mail(tables, kind);
                commit
                    .taken
                    .retain(|taken| stored.iter().any(|it| (it.place(), it.mail.id) == *taken));
            }
            Bug::ReceiptLater => rest.receipts = take(&mut commit.receipts),
            _ => {}
        }
        let committed = tables.commit(&commit)?;
        if committed == Committed::Done {
            self.rest = Some(rest);
            let is_touched = |key: &str| commit.shards.iter().any(|it| it.shard == shard_of(key));
            self.replaced.retain(|(of, key), _| *of != kind || !is_touched(key));
            for (key, state) in keys.into_iter().zip(before) {
                self.replaced.insert((kind, key), (commit.stamp, state));
            }
        }
        Ok(committed)
    }

    pub(super) fn key_events(&self, mut page: KeyEvents) -> KeyEvents {
        match (self.bug, &mut page.events[..]) {
            (Some(Bug::SkipsEvent), [_, _, _, ..]) => _ = page.events.remove(1),
            (Some(Bug::DirtyEvent), [_, .., last]) => last.at += 1,
            (Some(Bug::HidesExpiry), _) => page.floor = 0,
            _ => {}
        }
        page
    }

    pub(super) fn cursor(&self, after: &[u64; SHARDS]) -> [u64; SHARDS] {
        match self.bug {
            Some(Bug::OneCursor) => [after.iter().copied().fold(0, u64::max); SHARDS],
            _ => *after,
        }
    }
}

fn stamp(tables: &Tables, kind: &'static str, shard: u8) -> Option<i64> {
    tables.read(&Read { kind, stamps: vec![shard], ..Read::default() }).stamps.pop()?
}
