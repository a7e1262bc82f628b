//! `events-complete`: the events that are stored, and those that a cursor gets.

use std::collections::BTreeMap;
use std::sync::Arc;

use umbel_durable::store::{Commit, EventRows, LIST_BYTES, SHARDS, shard_of};

use super::{Actor, Ledger, Turn};

const EVENTS_COMPLETE: &str = "events-complete";

/// The keys and events of the committed turns of each kind and shard, in order.
pub(super) type Events = BTreeMap<(&'static str, u8), Vec<(Arc<str>, Arc<str>)>>;

impl Ledger {
    pub(super) fn write_events(&mut self, turns: &[Arc<Turn>], commit: &Commit) {
        let mut rows = commit.events.iter().map(|it| (it.shard, it.number, &it.key, &it.json));
        for Turn { actor, events, .. } in turns.iter().map(Arc::as_ref) {
            for json in events {
                let shard = shard_of(&actor.key);
                let all = self.content.events.entry((actor.kind, shard)).or_default();
                all.push((actor.key.clone(), json.clone()));
                let number = all.len() as u64;
                if rows.next() != Some((shard, number, &actor.key, json)) {
                    let what = format_args!("has not stored {json} as event {number} of its shard");
                    self.verdicts.report(EVENTS_COMPLETE, actor, what);
                }
            }
        }
        if let Some((.., key, json)) = rows.next() {
            let what = format_args!("has stored the event {json}, which no turn has recorded");
            self.verdicts.report(EVENTS_COMPLETE, &Actor::new(commit.kind, key), what);
        }
    }

    /// Checks the page that a reader gets for the cursor `after`.
    pub(crate) fn paged(&mut self, kind: &str, after: &[u64; SHARDS], page: &EventRows) {
        let may_skip = self.expiring.contains(kind);
        let may_end = page.events.iter().map(|it| it.json.len()).sum::<usize>() >= LIST_BYTES;
        for (&(kind, shard), all) in self.content.events.iter().filter(|(it, _)| it.0 == kind) {
            let mut rows = page.events.iter().filter(|it| it.shard == shard).peekable();
            let seen = after[usize::from(shard)];
            let seen = match rows.peek() {
                Some(first) if may_skip => seen.max(first.number.saturating_sub(1)),
                None if may_skip || may_end => continue,
                _ => seen,
            };
            for (at, (key, json)) in all.iter().enumerate().skip(seen as usize) {
                let row = rows.next().map(|it| (it.number, &it.key, &it.json));
                if row.is_none() && at as u64 > seen {
                    break;
                }
                if row != Some((at as u64 + 1, key, json)) {
                    let what =
                        format_args!("has recorded {json}, and a reader gets {row:?} for it");
                    self.verdicts.report(EVENTS_COMPLETE, &Actor::new(kind, key), what);
                }
            }
            if let Some(row) = rows.next() {
                let what = format_args!("has the event {}, which a reader gets again", row.json);
                self.verdicts.report(EVENTS_COMPLETE, &Actor::new(kind, &row.key), what);
            }
        }
    }
}
