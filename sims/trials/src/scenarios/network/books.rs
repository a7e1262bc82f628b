//! The experience of each node, and the invariants that judge it.

use std::collections::BTreeMap;
use std::time::Duration;

use umbel_sims::__private::Episode;

use super::rooms::Rooms;
use super::{NODES, VOTERS};

/// An invariant of the scenario, which gets the world's time.
type Holds = fn(&mut Books, &Episode, Duration) -> Result<(), String>;

pub(super) const INVARIANTS: [(&str, Holds); 5] = [
    ("asks-pass", Books::asks_pass),
    ("topics-flow", Books::topics_flow),
    ("gaps-reported", |books, _, _| books.rooms.check()),
    ("leases-stay", Books::leases_stay),
    ("singleton-answers", Books::singleton_answers),
];

/// Maximum age of the last ask or publication that has arrived. A publisher waits 2 s for a node
/// that has no room, and a burst takes another second.
const AGE_MAX: Duration = Duration::from_millis(3_500);

/// Maximum time without an answer of the singleton, including its move to another node.
const SINGLETON_WITHIN: Duration = Duration::from_secs(20);

/// The experience of each node. Times are those of the world.
#[derive(Default)]
pub(super) struct Books {
    /// The start of the last answered ask, by the machines of the caller and the receiver.
    pub(super) asked: BTreeMap<(usize, usize), Duration>,
    /// The start of the last received publication, by the machines of publisher and subscriber.
    pub(super) published: BTreeMap<(usize, usize), Duration>,
    /// The machines that have lost their leases since the last check.
    pub(super) lost_leases: Vec<usize>,
    /// The time of the singleton's last answer to each machine.
    pub(super) served: BTreeMap<usize, Duration>,
    /// True if a node has published the burst of this run.
    pub(super) has_burst: bool,
    pub(super) rooms: Rooms,
}

impl Books {
    /// Nodes that reach each other answer each other's asks.
    fn asks_pass(&mut self, episode: &Episode, now: Duration) -> Result<(), String> {
        stale(&self.asked, episode, now).map_or(Ok(()), |(from, to, age)| {
            Err(format!("n{from} reaches n{to}, but none of its asks was answered for {age:?}"))
        })
    }

    /// A subscriber keeps receiving from each publisher that it reaches.
    fn topics_flow(&mut self, episode: &Episode, now: Duration) -> Result<(), String> {
        stale(&self.published, episode, now).map_or(Ok(()), |(from, to, age)| {
            Err(format!("n{from} reaches n{to}, but its last publication there is {age:?} old"))
        })
    }

    /// A node that reaches a majority of the voters keeps its lease. After a short cut, all do.
    fn leases_stay(&mut self, episode: &Episode, _: Duration) -> Result<(), String> {
        self.lost_leases.drain(..).try_for_each(|machine| {
            if reaches_voters(episode, machine) {
                Err(format!("n{machine} loses its lease, although it reaches a majority of voters"))
            } else if episode.is_short_cut() {
                Err(format!("n{machine} loses its lease after a single cut of at most 2 s"))
            } else {
                Ok(())
            }
        })
    }

    /// The singleton answers a node that reaches a majority of the voters, and every node on which
    /// the singleton can run.
    fn singleton_answers(&mut self, episode: &Episode, now: Duration) -> Result<(), String> {
        for machine in 0..NODES {
            let served = self.served.entry(machine).or_default();
            let reaches = |other| episode.reach(machine, other) || !episode.reach(other, other);
            if !reaches_voters(episode, machine) || !(0..NODES).all(reaches) {
                *served = now;
            } else if now > *served + SINGLETON_WITHIN {
                return Err(format!("the singleton has not answered n{machine} since {served:?}"));
            }
        }
        Ok(())
    }
}

/// Returns two spared machines between which nothing has passed for too long, and the time.
fn stale(
    times: &BTreeMap<(usize, usize), Duration>,
    episode: &Episode,
    now: Duration,
) -> Option<(usize, usize, Duration)> {
    times.iter().find_map(|(&(from, to), at)| {
        let is_judged = episode.reach(from, to) && episode.spares(from) && episode.spares(to);
        (is_judged && now > *at + AGE_MAX).then(|| (from, to, now - *at))
    })
}

/// Returns whether a spared machine reaches two of the three voters, which reach each other.
fn reaches_voters(episode: &Episode, machine: usize) -> bool {
    let reached = |voter| episode.reach(machine, voter) && episode.spares(voter);
    let mut pairs = (0..VOTERS.len()).map(|voter| (voter, (voter + 1) % VOTERS.len()));
    episode.spares(machine) && pairs.any(|(a, b)| reached(a) && reached(b) && episode.reach(a, b))
}
