//! The task that finds the changes of a kind for which no hint comes, by one query for all tails of a node.
//!
//! It polls only the shards whose holder is unknown, is not linked, or has not announced its hints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::{Instant, sleep, sleep_until};
use umbel_actors::__private::feeds::stopped;
use umbel_actors::live::FeedError;

use super::source::counted;
use super::{Feeds, Subject, kind_topic};
use crate::feeds::hints::{Hint, Received};
use crate::requests::inbox::Inbox;
use crate::store::{EventRows, Read, SHARDS, StoreError, shards};

const INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of a shard's events in which a poll looks for the keys that have changed.
const SCAN_MAX: usize = 64;

/// The cursor of a shard that is not scanned. A store may convert it to a signed number, and add the limit.
const SKIPPED: u64 = 1 << 62;

pub(super) const OTHER_STORE: &str = "the nodes that run this kind have another database";

/// The sets of shards have one bit for each.
struct Monitor {
    feeds: Arc<Feeds>,
    kind: &'static str,
    inbox: Arc<Inbox>,
    /// The shards that get no hints.
    polled: u64,
    /// The shards that may have lost hints.
    doubted: u64,
    /// The stamps of the last poll. Each claim, commit and purge replaces a stamp.
    stamps: [Option<i64>; SHARDS],
    /// The numbers up to which the polled shards were scanned.
    heads: [Option<u64>; SHARDS],
}

/// Runs until the system stops.
pub(super) async fn run(feeds: Arc<Feeds>, kind: &'static str, inbox: Arc<Inbox>) {
    let system = feeds.source.system.clone();
    let (stamps, heads) = ([None; SHARDS], [None; SHARDS]);
    let mut monitor = Monitor { feeds, kind, inbox, polled: 0, doubted: 0, stamps, heads };
    let rounds = async {
        loop {
            let why = monitor.follow().await;
            for tail in monitor.feeds.tails(kind, u64::MAX) {
                tail.fail(why.clone());
            }
            sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = system.stopped() => {}
        () = rounds => {}
    }
}

impl Monitor {
    async fn follow(&mut self) -> FeedError {
        let source = self.feeds.source.clone();
        let mut hints = match source.subscribe(&kind_topic(self.kind)) {
            Ok(hints) => hints,
            Err(why) => return why,
        };
        let mut due = Instant::now() + INTERVAL;
        loop {
            tokio::select! {
                biased;
                () = sleep_until(due) => {}
                received = hints.next() => match received {
                    Some(Received::Hint(Hint::Passed(_))) if self.doubted != 0 => continue,
                    Some(Received::Hint(hint)) => {
                        self.feeds.spread(self.kind, &hint);
                        continue;
                    }
                    Some(Received::Gap | Received::Interruption) => self.doubted = u64::MAX,
                    None => return stopped(),
                },
            }
            let mut hinted = bits(shards().filter(|it| self.inbox.holds(*it)));
            if let Some(topics) = &source.topics {
                if topics.store_differs(self.kind) {
                    return FeedError::Failed(OTHER_STORE.into());
                }
                hinted |= topics.hinted_shards(self.kind).await;
            }
            self.set_hinted(hinted);
            match self.poll().await {
                Ok(()) => self.doubted = 0,
                Err(why @ StoreError::Malformed(_)) => return FeedError::Failed(why.to_string()),
                Err(_) => self.doubted |= self.polled,
            }
            due = Instant::now() + INTERVAL;
        }
    }

    fn set_hinted(&mut self, hinted: u64) {
        for shard in members(self.polled & hinted).map(usize::from) {
            // A scan can overlook a purge or a restore, so all tails read once more.
            (self.stamps[shard], self.heads[shard]) = (None, None);
        }
        self.doubted |= self.polled & hinted;
        self.polled = !hinted;
    }

    async fn poll(&mut self) -> Result<(), StoreError> {
        let (kind, store, wanted) =
            (self.kind, &self.feeds.source.store, self.polled | self.doubted);
        if wanted == 0 {
            return Ok(());
        }
        let wanted = bits(self.feeds.tails(kind, wanted).iter().map(|it| it.shard));
        if wanted == 0 {
            return Ok(());
        }
        let read = Read { kind, stamps: members(wanted).collect(), ..Read::default() };
        let mut stamps = self.stamps;
        for (shard, stamp) in members(wanted).zip(counted(kind, store.read(&read)).await?.stamps) {
            stamps[usize::from(shard)] = stamp;
        }
        let changed =
            bits(shards().filter(|it| stamps[usize::from(*it)] != self.stamps[usize::from(*it)]));
        let scanned = changed & self.polled;
        let mut rows = EventRows { heads: [0; SHARDS], events: Vec::new() };
        if scanned != 0 {
            let after = std::array::from_fn(|shard| {
                self.heads[shard].filter(|_| scanned & (1 << shard) != 0).unwrap_or(SKIPPED)
            });
            rows = counted(kind, store.events(kind, &after, SCAN_MAX)).await?;
        }
        self.stamps = stamps;
        let before = self.heads;
        let complete = bits(members(scanned).filter(|shard| self.advance(*shard, &rows)));
        let keys: BTreeSet<_> = rows.events.iter().map(|it| &it.key).collect();
        for tail in self.feeds.tails(kind, changed) {
            let shard = usize::from(tail.shard);
            // If a tail has an event that no scan has seen, the database has gone back.
            let is_quiet = complete & (1 << shard) != 0
                && matches!(&tail.subject, Subject::Events(key) if !keys.contains(key))
                && tail.ring(|it| Some(it.end().number()) <= before[shard]) == Ok(true);
            if is_quiet {
                tail.passed(rows.heads[shard]);
            } else {
                tail.doubt();
            }
        }
        Ok(())
    }

    /// Ends the scan of a shard. Returns whether it has seen all events since the previous one.
    fn advance(&mut self, shard: u8, rows: &EventRows) -> bool {
        let head = rows.heads[usize::from(shard)];
        let seen = rows.events.iter().filter(|it| it.shard == shard && it.number <= head).count();
        self.heads[usize::from(shard)].replace(head).is_some_and(|it| it + seen as u64 == head)
    }
}

pub(super) fn bits(shards: impl Iterator<Item = u8>) -> u64 {
    shards.fold(0, |all, shard| all | 1 << shard)
}

fn members(bits: u64) -> impl Iterator<Item = u8> {
    shards().filter(move |shard| bits & (1 << shard) != 0)
}
