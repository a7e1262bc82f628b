//! Finds cycles of waiting tells that pass through an entity or another node.
//!
//! A system records each such tell that has waited for long. While it has any, it reports them to its peers,
//! and searches all reports for cycles. `docs/internals/protocol.md` explains the rules. Cycles of
//! local actors alone are found at once, by [`crate::lifecycle::cycles`].

mod graph;
mod survey;
mod tells;

use std::collections::{BTreeMap, BTreeSet};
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
use self::graph::{Rank, Suspects};
pub(crate) use self::survey::Receiver;
use self::survey::{Sender, Survey};
use self::tells::{Tell, Tells};
use crate::runtime::clock::{after, time_out};
use crate::runtime::task;
use crate::system::System;
use crate::wire::rendezvous::place;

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
    tells: Tells,
    recorded: u64,
    /// The entities that have a [`FullQueue`].
    full_queues: BTreeSet<u64>,
    reports: BTreeMap<String, (Instant, Arc<[Wait]>)>,
    is_searching: bool,
}

/// The proof that senders wait for an entity itself, and not for the network. It holds until it is dropped.
#[derive(Debug)]
pub struct FullQueue {
    system: System,
    entity: u64,
}

impl FullQueue {
    /// Records that the queue of an entity of this node is full, and that a sending node waits for it.
    #[must_use]
    pub fn new(system: &System, entity: u64) -> Self {
        system.detector().state.lock().full_queues.insert(entity);
        Self { system: system.clone(), entity }
    }
}

impl Drop for FullQueue {
    fn drop(&mut self) {
        self.system.detector().state.lock().full_queues.remove(&self.entity);
    }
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
/// `entity` is the number under which that [runs](crate::wire::owned::FencingScope::run), on whichever node.
pub fn at_entity(entity: u64, name: &(dyn fmt::Display + Sync)) -> BoxFuture<'_, ()> {
    Box::pin(at(Receiver::Entity(entity), name))
}

/// Completes if the running hook or entity closes a cycle by waiting for `receiver`, which the log calls `to`.
/// Never completes for any other sender.
pub(crate) async fn at(receiver: Receiver, to: &(dyn fmt::Display + Sync)) {
    let Some((system, sender)) = Sender::current() else { return pending().await };
    let detector = system.detector();
    let node = detector.state.lock().node;
    let Some(awaited) = receiver.party(&system, node) else { return pending().await };
    let parties = (sender.party(node), awaited);
    let tell = Tell { sender, receiver, parties, since: Instant::now() };
    if detector.state.lock().tells.is_known_cycle(&tell) {
        return;
    }
    time_out(Some(after(INTERVAL)), Some(&detector.runtime)).await;
    let tell = Arc::new(tell);
    if record(&system, tell.clone()).await.is_err() {
        return pending().await;
    }
    log(&tell.sender, to);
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
}

/// Adds a tell, and starts the search if it is not running.
fn record(system: &System, tell: Arc<Tell>) -> oneshot::Receiver<()> {
    let micros = system.clock().now().as_micros() as u64;
    let detector = system.detector();
    let mut state = detector.state.lock();
    state.recorded += 1;
    let rank = Rank { micros, node: state.node, number: state.recorded };
    let failure = state.tells.add(rank, tell);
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
    failure
}

/// Reports the waits of this system, and fails each tell that closes a cycle. Returns `false` if none is left.
fn search(system: &System, suspects: &mut Suspects) -> bool {
    let now = Instant::now();
    let mut state = system.detector().state.lock();
    // Dropped without the lock, because a mailbox can hold values of the user.
    let ended = state.tells.remove_ended(now);
    let tells = state.tells.list();
    state.reports.retain(|_, (received, _)| now - *received < REPORT_AGE_MAX);
    let reports = state.reports.clone();
    let network = state.network.as_ref().and_then(Weak::upgrade);
    let mut survey = Survey::new(system, state.node);
    survey.add_full_queues(&state.full_queues);
    state.is_searching = !tells.is_empty();
    drop(state);
    drop(ended);
    if tells.is_empty() {
        if let Some(network) = network {
            network.report(Vec::new());
        }
        return false;
    }

    for (rank, tell, has_failed) in &tells {
        survey.add_tell(*rank, tell, *has_failed);
    }
    if let Some(network) = &network {
        for (peer, (_, waits)) in &reports {
            survey.add_link(place(peer.as_bytes()), waits, &network.holders(peer));
        }
    }
    let reported = || reports.values().flat_map(|(at, waits)| waits.iter().map(|it| (it, *at)));
    let own = graph::relevant(survey.finish(), reported().map(|(wait, _)| wait));
    let closing = suspects.decide(&own, reported(), now);
    system.detector().state.lock().tells.fail(closing, now);
    if let Some(network) = network {
        network.report(own);
    }
    true
}
