//! Finds cycles of waiting tells that pass through an entity or another node.
//!
//! A system records each such tell that has waited for long. While it has any, it reports them to its peers,
//! and searches all reports for cycles. `docs/internals/protocol.md` explains the rules. Cycles of
//! local actors alone are found at once, by [`crate::lifecycle::cycles`].

mod graph;
mod survey;

use std::collections::BTreeMap;
use std::fmt;
use std::future::pending;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

pub use self::graph::Wait;
use self::graph::{Party, Rank, Suspects};
pub(crate) use self::survey::Receiver;
use self::survey::{Sender, Survey};
use crate::clock::{after, time_out};
use crate::rendezvous::place;
use crate::system::System;
use crate::task;

/// The time after which a tell is recorded, and the interval of reports and searches.
const INTERVAL: Duration = Duration::from_millis(500);

/// The time after which the last report of a peer no longer counts.
const REPORT_AGE_MAX: Duration = Duration::from_secs(5);

/// The links of a node.
pub trait Network: Send + Sync {
    /// Sends the waits of this node to all peers.
    fn report(&self, waits: Vec<Wait>);

    /// Returns the actors of this node whose unread messages keep a peer from sending.
    fn holders(&self, peer: &str) -> Holders;
}

/// The exported actors whose unread messages hold the credit of one link.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// The actors whose senders are paused.
    pub paused: Vec<u64>,
    /// The holders of the data lane's credit, if they have all of it.
    pub data: Vec<u64>,
    /// The holders of the bulk lane's credit, if nothing else has a part of it.
    pub bulk: Vec<u64>,
}

/// The long waits of one system, and the reports of its peers.
pub(crate) struct Detector {
    runtime: Handle,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The hash of the node's name.
    node: u64,
    network: Option<Weak<dyn Network>>,
    tells: BTreeMap<Rank, Tell>,
    recorded: u64,
    /// The senders and receivers of the failed tells, each with the depth of the sender's mailbox at its failure.
    failed: BTreeMap<(Party, Party), Option<u64>>,
    reports: BTreeMap<String, (Instant, Arc<[Wait]>)>,
    is_searching: bool,
}

/// A tell that has waited for long.
struct Tell {
    ends: Arc<(Sender, Receiver)>,
    parties: (Party, Party),
    /// `None` if the tell has failed. It stays while the rest of its cycle waits, so that the next
    /// tell in its place fails without a delay.
    fail: Option<oneshot::Sender<()>>,
}

/// Connects a system with the links of its node.
pub fn attach(system: &System, node: &str, network: Weak<dyn Network>) {
    let mut state = system.detector().state.lock();
    state.node = place(node.as_bytes());
    state.network = Some(network);
}

/// Replaces the report of a peer. An empty one removes it.
pub fn receive(system: &System, peer: &str, mut waits: Vec<Wait>) {
    graph::limit(&mut waits);
    let reports = &mut system.detector().state.lock().reports;
    if waits.is_empty() {
        reports.remove(peer);
    } else {
        reports.insert(peer.to_owned(), (Instant::now(), waits.into()));
    }
}

/// Completes if a tell without a deadline closes a cycle by waiting for room in the queue of an entity.
/// `entity` is the number under which that [runs](crate::owned::Guests::run), on whichever node.
#[must_use]
pub fn at_entity(entity: u64) -> BoxFuture<'static, ()> {
    Box::pin(at(Receiver::Entity(entity), &"an entity"))
}

/// Completes if the running hook or entity closes a cycle by waiting for `receiver`, which the log calls `to`.
/// Never completes for any other sender.
pub(crate) async fn at(receiver: Receiver, to: &(dyn fmt::Display + Sync)) {
    let Some((system, sender)) = Sender::current() else { return pending().await };
    let detector = system.detector();
    let node = detector.state.lock().node;
    let Some(awaited) = receiver.party(&system, node) else { return pending().await };
    let parties = (sender.party(node), awaited);
    if detector.is_known_cycle(parties, sender.depth()) {
        return;
    }
    time_out(Some(after(INTERVAL)), Some(&detector.runtime)).await;
    let (fail, failed) = oneshot::channel();
    let ends = Arc::new((sender, receiver));
    record(&system, Tell { ends: ends.clone(), parties, fail: Some(fail) });
    if failed.await.is_err() {
        return pending().await;
    }
    log(&ends.0, to);
}

/// Logs a tell that has failed because it closed a cycle.
pub(crate) fn log(from: &dyn fmt::Display, to: &dyn fmt::Display) {
    tracing::warn!(
        target: "umbel", from = from.to_string(), %to,
        "a message was not sent: the actors wait for room in each other's mailboxes",
    );
}

impl Detector {
    pub(crate) fn new() -> Self {
        Self { runtime: Handle::current(), state: Mutex::default() }
    }

    /// Returns whether a tell between these parties has failed, and the rest of its cycle still waits.
    fn is_known_cycle(&self, parties: (Party, Party), depth: Option<u64>) -> bool {
        let mut state = self.state.lock();
        let Some(&before) = state.failed.get(&parties) else { return false };
        // Waiting senders go on when half of a mailbox is read, which no report shows yet.
        if depth.zip(before).is_some_and(|(now, before)| now < before && now <= before / 2) {
            state.failed.remove(&parties);
            return false;
        }
        true
    }
}

/// Adds a tell, and starts the search if it is not running.
fn record(system: &System, tell: Tell) {
    let micros = system.clock().now().as_micros() as u64;
    let detector = system.detector();
    let mut state = detector.state.lock();
    state.recorded += 1;
    let rank = Rank { micros, node: state.node, number: state.recorded };
    state.tells.insert(rank, tell);
    if !std::mem::replace(&mut state.is_searching, true) {
        drop(state);
        let system = system.clone();
        let search = async move {
            let mut suspects = Suspects::default();
            while search(&system, &mut suspects) {
                sleep(INTERVAL).await;
            }
        };
        task::spawn_on(&detector.runtime, Box::pin(search));
    }
}

/// Reports the waits of this system, and fails each tell that closes a cycle. Returns `false` if none is left.
fn search(system: &System, suspects: &mut Suspects) -> bool {
    let now = Instant::now();
    let mut state = system.detector().state.lock();
    let State { tells, failed, reports, .. } = &mut *state;
    // Dropped without the lock, because a mailbox can hold values of the user.
    let ended: Vec<_> = tells
        .extract_if(.., |_, tell| match &tell.fail {
            Some(fail) => fail.is_closed(),
            None => !failed.contains_key(&tell.parties),
        })
        .collect();
    let tells: Vec<_> = tells.iter().map(|(rank, it)| (*rank, it.ends.clone())).collect();
    reports.retain(|_, (received, _)| now - *received < REPORT_AGE_MAX);
    let reports = reports.clone();
    let network = state.network.as_ref().and_then(Weak::upgrade);
    let mut survey = Survey::new(system, state.node);
    state.is_searching = !tells.is_empty();
    drop(state);
    drop(ended);
    if tells.is_empty() {
        if let Some(network) = network {
            network.report(Vec::new());
        }
        return false;
    }

    for (rank, ends) in &tells {
        survey.add_tell(*rank, &ends.0, &ends.1);
    }
    if let Some(network) = &network {
        for (peer, (_, waits)) in &reports {
            survey.add_link(place(peer.as_bytes()), waits, &network.holders(peer));
        }
    }
    let reported = || reports.values().flat_map(|(at, waits)| waits.iter().map(|it| (it, *at)));
    let own = graph::relevant(survey.finish(), reported().map(|(wait, _)| wait));
    let confirmed = suspects.confirm(own.iter().map(|it| (it, now)).chain(reported()), now);
    let closing = graph::closing(&confirmed, &own);

    let mut state = system.detector().state.lock();
    let State { tells, failed, .. } = &mut *state;
    let before = std::mem::take(failed);
    for rank in closing {
        let Some(tell) = tells.get_mut(&rank) else { continue };
        let depth = tell.ends.0.depth();
        if tell.fail.take().is_some_and(|fail| fail.send(()).is_ok()) {
            failed.insert(tell.parties, depth);
        } else if let Some(depth) = before.get(&tell.parties) {
            failed.insert(tell.parties, *depth);
        }
    }
    drop(state);
    if let Some(network) = network {
        network.report(own);
    }
    true
}
