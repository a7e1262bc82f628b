//! The writer on each node, and the comparison of its readers with the actors after the faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use umbel_cluster::Node;
use umbel_durable::store::shard_of;
use umbel_durable::{Actors, Durables, Failure, Options};
use umbel_ownership::{EntityOptions, Ownership};
use umbel_sims::__private::Chance;
use umbel_sims::Host;

use super::actors::{Board, BoardRef, Gauge, GaugeRef, Room, RoomRef};
use crate::mutant::{HasMutant, Mutant};
use crate::scenarios::durable::persist;

pub(super) const NODES: usize = 3;
pub(super) const ROOMS: usize = 4;
pub(super) const PAUSE: Duration = Duration::from_millis(100);

pub(super) const FEEDS_RESUME: &str = "feeds-resume";
pub(super) const WATCHES_FOLLOW: &str = "watches-follow";
pub(super) const STREAMS_WHOLE: &str = "streams-whole";
pub(super) const PRESENCE_HEALS: &str = "presence-heals";
pub(super) const INVARIANTS: [&str; 4] =
    [FEEDS_RESUME, WATCHES_FOLLOW, STREAMS_WHOLE, PRESENCE_HEALS];

/// The time after the last write in which all readers must be up to date.
const CATCH_UP: Duration = Duration::from_secs(40);

/// The actors, as one process sees them.
pub(super) struct Site {
    pub(super) host: Host,
    pub(super) node: Node,
    pub(super) story: Story,
    rooms: Actors<Room>,
    keys: Vec<String>,
    pub(super) gauge: GaugeRef,
    pub(super) board: BoardRef,
    pub(super) seen: Mutex<Seen>,
    pub(super) books: Arc<Mutex<Books>>,
}

/// The fate of the stored events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Story {
    Keeps,
    Restores,
    Expires,
    Purges,
}

/// The last items of the readers in one process.
#[derive(Default)]
pub(super) struct Seen {
    /// The values of the rooms, then of the entity and of the singleton.
    pub(super) values: [Option<u64>; ROOMS + 2],
    pub(super) members: Vec<u64>,
    /// True if each host has streamed a whole answer since the faults.
    pub(super) has_streamed: bool,
}

/// The knowledge that all processes share.
#[derive(Default)]
pub(super) struct Books {
    /// The value of each machine's member.
    pub(super) members: BTreeMap<usize, u64>,
    /// The machines that write no more.
    quiet: BTreeSet<usize>,
    /// The machines whose readers are up to date.
    done: BTreeSet<usize>,
    violations: BTreeMap<&'static str, String>,
}

impl Site {
    pub(super) async fn open(
        host: &Host,
        node: &Node,
        owned: &Ownership,
        durables: &Durables,
        story: Story,
    ) -> Result<Self, Failure> {
        let options = match story {
            Story::Expires => Options::new().keep_events(Duration::from_secs(1)),
            _ => Options::new(),
        };
        let (rooms, gauges, board) = tokio::join!(
            durables.run_with::<Room>(options),
            owned.entities_with::<Gauge>("gauges", EntityOptions::new().shards(4).move_states()),
            owned.singleton("board", Board::default),
        );
        // The first two rooms share a shard.
        let key = |shard, nth| {
            (0_u32..).map(|it| it.to_string()).filter(|it| shard_of(it) == shard).nth(nth)
        };
        Ok(Self {
            host: host.clone(),
            node: node.clone(),
            story,
            rooms: rooms?,
            keys: [key(1, 0), key(1, 1), key(2, 0), key(3, 0)].into_iter().flatten().collect(),
            gauge: GaugeRef::entity(&gauges?, 0),
            board: BoardRef::of(board?),
            seen: Mutex::default(),
            books: host.oracle(),
        })
    }

    pub(super) fn room(&self, number: usize) -> RoomRef {
        self.rooms.get(&self.keys[number % ROOMS])
    }

    pub(super) fn chance(&self, purpose: u64) -> Chance {
        Chance::of(self.host.seed(), &[purpose])
    }

    pub(super) fn report(&self, invariant: &'static str, what: impl std::fmt::Display) {
        let what = format!("on {}, {what}", self.host.name());
        self.books.lock().violations.entry(invariant).or_insert(what);
    }

    pub(super) async fn write_and_compare(&self) {
        let chance = &mut self.chance(100);
        while !self.host.faults_are_over() {
            let _ = timeout(5 * PAUSE, self.write(chance)).await;
            sleep(chance.between(Duration::ZERO, PAUSE)).await;
        }
        // A holder notices a restore at its next commit.
        for room in (0..ROOMS).filter(|_| self.story == Story::Restores) {
            let id = chance.next() >> 32;
            persist(&self.host, || async { Ok(self.room(room).say(id, 1).await?) }).await;
        }
        self.books.lock().quiet.insert(self.host.number());
        let mut since = self.host.now();
        loop {
            sleep(2 * PAUSE).await;
            if self.books.lock().quiet.len() < NODES {
                since = self.host.now();
                continue;
            }
            let Some((invariant, what)) = persist(&self.host, || self.lag()).await else { break };
            if self.host.now() > since + CATCH_UP {
                self.report(invariant, what);
            }
        }
        self.books.lock().done.insert(self.host.number());
    }

    /// Changes one actor. Later rooms change less often, so that no further hint makes up for a lost one.
    async fn write(&self, chance: &mut Chance) -> Result<(), Failure> {
        let among = 1 + chance.below(ROOMS);
        let room = chance.below(among);
        let id = chance.next() >> 32;
        match chance.below(40) {
            0..4 => self.gauge.set(id).await?,
            4..8 => self.board.set(id).await?,
            8 => self.room(room).forge().await?,
            9 => self.room(room).say(id, 300).await?,
            10 if self.story == Story::Purges => self.rooms.purge(&self.keys[room]).await?,
            _ => self.room(room).say(id, 1 + id % 2).await?,
        }
        Ok(())
    }

    /// Returns the first reader that is not up to date. The world itself checks the readers of events.
    async fn lag(&self) -> Result<Option<(&'static str, String)>, Failure> {
        let mut values = Vec::new();
        for room in 0..ROOMS {
            values.push(Some(self.room(room).last().await?));
        }
        values.extend([Some(self.gauge.value().await?), Some(self.board.value().await?)]);
        let mut members = Vec::from_iter(self.books.lock().members.values().copied());
        members.sort_unstable();
        let seen = self.seen.lock();
        // This bug also stops watches, which would end the run before the world checks the feeds.
        let checks_watches = self.host.mutant() != Some(Mutant::NeverRereads);
        Ok(if checks_watches && values != seen.values {
            Some((WATCHES_FOLLOW, format!("the watches show {:?} for {values:?}", seen.values)))
        } else if members != seen.members {
            Some((PRESENCE_HEALS, format!("the room shows {:?} for {members:?}", seen.members)))
        } else {
            (!seen.has_streamed)
                .then(|| (STREAMS_WHOLE, "no streamed answer is complete".to_owned()))
        })
    }
}

impl Books {
    pub(super) fn restarts(&mut self, machine: usize) {
        self.members.remove(&machine);
        self.quiet.remove(&machine);
        self.done.remove(&machine);
    }

    pub(super) fn are_closed(&self) -> bool {
        self.done.len() == NODES
    }

    pub(super) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.violations.get(invariant).cloned().map_or(Ok(()), Err)
    }
}
