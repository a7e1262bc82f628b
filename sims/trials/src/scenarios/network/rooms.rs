//! Topics to which each node publishes a single line, so that no next message can reveal its loss.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::Message;
use umbel_cluster::{ClusterSubscription, Gap, Node, TopicError};
use umbel_sims::Host;

use super::books::Books;
use crate::mutant::{HasMutant, Mutant};

/// The number of rooms. Each has its lines in one second of the run.
const ROOMS: u64 = 20;

/// The number of later ticks over one link by which a line must have arrived or be reported.
const TICKS: u32 = 3;

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Line(usize);

/// The lines of the running processes.
#[derive(Default)]
pub(super) struct Rooms {
    started: BTreeMap<usize, Duration>,
    /// The pairs of a publisher and a subscriber whose subscriptions it has known.
    acquainted: BTreeSet<(usize, usize)>,
    pending: Vec<Pending>,
    /// By room.
    published: BTreeMap<u64, u64>,
    /// By subscriber and room.
    counts: BTreeMap<(usize, u64), Counts>,
}

/// A line that may still be on its way to a subscriber.
struct Pending {
    from: usize,
    to: usize,
    room: u64,
    at: Duration,
    ticks: u32,
}

#[derive(Default)]
struct Counts {
    due: u64,
    own: u64,
    /// The lines of other nodes that were received or reported as missed.
    known: u64,
}

impl Rooms {
    /// Records that a tick has arrived, which was published at this time.
    pub(super) fn tick(&mut self, from: usize, to: usize, at: Duration) {
        if from != to && at > self.started[&from] {
            self.acquainted.insert((from, to));
        }
        let due = self.pending.extract_if(.., |line| {
            line.ticks += u32::from((line.from, line.to) == (from, to) && line.at < at);
            line.ticks == TICKS
        });
        for line in due {
            self.counts.entry((to, line.room)).or_default().due += 1;
        }
    }

    /// Checks that each line that is due has arrived or was reported, and that no other was.
    pub(super) fn check(&self) -> Result<(), String> {
        self.counts.iter().try_for_each(|((node, room), Counts { due, own, known })| {
            let most = self.published.get(room).map_or(0, |all| all - own);
            if (*due..=most).contains(known) {
                return Ok(());
            }
            Err(format!("n{node} has received or missed {known} lines of room {room}, instead of {due} to {most}"))
        })
    }

    fn start(&mut self, machine: usize, now: Duration) {
        self.started.insert(machine, now);
        self.acquainted.retain(|(from, to)| *from != machine && *to != machine);
        self.pending.retain(|line| line.from != machine && line.to != machine);
        self.counts.retain(|(to, _), _| *to != machine);
    }

    fn publish(&mut self, from: usize, room: u64, at: Duration) {
        *self.published.entry(room).or_default() += 1;
        self.counts.entry((from, room)).or_default().own += 1;
        let subscribers = self.acquainted.iter().filter(|pair| pair.0 == from);
        self.pending.extend(subscribers.map(|&(_, to)| Pending { from, to, room, at, ticks: 0 }));
    }

    fn interrupt(&mut self, machine: usize) {
        for line in self.pending.iter_mut().filter(|line| line.to == machine) {
            line.ticks = 0;
        }
    }
}

/// Subscribes to all rooms, and returns the work of reading them and publishing to them.
pub(super) fn enter(host: Host, node: Node) -> Result<impl Future<Output = ()>, TopicError> {
    let topic = move |room: u64| node.topic::<Line>(&format!("room/{room}"));
    let rooms = (0..ROOMS).map(|room| topic(room)?.subscribe()).collect::<Result<Vec<_>, _>>()?;
    note(&host, |rooms| rooms.start(host.number(), host.now()));
    Ok(async move {
        let publishing = async {
            while let room @ ..ROOMS = host.now().as_secs() {
                if topic(room).is_ok_and(|it| it.try_publish(Line(host.number())).is_ok()) {
                    note(&host, |rooms| rooms.publish(host.number(), room, host.now()));
                }
                sleep(Duration::from_secs(1)).await;
            }
        };
        join(publishing, join_all((0..).zip(rooms).map(|(room, lines)| read(&host, room, lines))))
            .await;
    })
}

async fn read(host: &Host, room: u64, mut lines: ClusterSubscription<Line>) {
    let (own, mut gaps) = (host.number(), lines.gaps());
    let (mut received, mut missed) = (0, 0);
    let hides = host.mutant() == Some(Mutant::HidesLastGap);
    loop {
        tokio::select! {
            biased;
            Some(gap) = gaps.recv() => match gap {
                Gap::Missed(_) if hides => {}
                Gap::Missed(count) => missed += count,
                _ => note(host, |rooms| rooms.interrupt(own)),
            },
            Some(Line(from)) = lines.recv() => {
                received += u64::from(from != own);
                if hides {
                    missed = lines.missed();
                }
            }
            else => return,
        }
        note(host, |rooms| rooms.counts.entry((own, room)).or_default().known = received + missed);
    }
}

fn note(host: &Host, change: impl FnOnce(&mut Rooms)) {
    change(&mut host.oracle::<Books>().lock().rooms);
}
