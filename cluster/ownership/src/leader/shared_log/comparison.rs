//! The check that a node has the same log as a leader. `docs/internals/belonging.md` has the argument.
//!
//! A leader answers a request for the index only after a new write, with a random stamp. A
//! node that does not find that write has another database, or a copy.

use std::collections::BTreeSet;
use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, timeout};
use umbel_cluster::protocol::{NodeId, NodeName};

use super::records::Head;
use super::sides::{Relation, Side};
use super::{HEARTBEAT, leader_timeout, voter};
use crate::grants::Grants;
use crate::holding::shared::Shared;
use crate::probe::Safeguard;
use crate::table::client::{Client, Comparison};
use crate::table::packet::{Answer, Path, Request, Status};
use crate::table::roster::{Leadership, Roster};

/// Time for which a starting node waits for its first links.
const FIRST_LINKS: Duration = Duration::from_secs(1);

/// Time for which a log must differ. After a failover, a pooled connection can lead to the former primary for 5 s.
const GRACE: Duration = Duration::from_secs(6);

/// Time after which a node stops waiting for its database, and follows a leader that is a member.
const PATIENCE: Duration = Duration::from_millis(500);

/// The result of one comparison.
enum Outcome {
    /// The log has a new write of the leader.
    Same,
    /// The log lacks a write that the leader has confirmed. Contains the log's head.
    Differs(Option<Head>),
    /// The node does not reach its database, or the cluster has voters.
    Impossible,
    /// The leader has confirmed no write.
    Open,
}

/// One node's comparisons with one leader.
struct Examination<'a> {
    shared: &'a Shared,
    client: &'a Client,
    leader: Leadership,
    /// True if the leader has had a session in this node's table since it appeared.
    is_member: bool,
    /// The time of the first difference since the last time at which none could be found.
    differs_since: Option<Instant>,
    is_reported: bool,
}

/// Examines each leader that this node hears. Returns when this node has a log that it must not use.
pub(crate) async fn refused(shared: &Shared) -> String {
    let Some(client) = &shared.log else { return pending().await };
    let links = &shared.links;
    let (mut changed, mut comparisons) = (links.changed.subscribe(), client.comparison.subscribe());
    let (mut examinations, mut examined, mut confirmed) =
        (FuturesUnordered::new(), BTreeSet::new(), None);
    loop {
        if let Some(why) = client.refusal() {
            return why;
        }
        let (followed, leaders) = links.read(|roster| {
            (roster.followed(), Vec::from_iter(roster.leaderships().map(|(it, _)| it)))
        });
        if followed.as_ref().is_some_and(|it| it.node == links.me) {
            client.confirm();
        }
        for leader in leaders {
            let is_settled = confirmed == followed && followed.as_ref() == Some(&leader);
            if !is_settled && examined.insert(leader.clone()) {
                examinations.push(Examination::new(shared, client, leader).run());
            }
        }
        sort_out(shared);
        tokio::select! {
            biased;
            Some((leader, is_confirmed)) = examinations.next() => {
                examined.remove(&leader);
                confirmed = is_confirmed.then_some(leader).or(confirmed);
            }
            _ = comparisons.changed() => {}
            _ = changed.changed() => {}
        }
    }
}

impl<'a> Examination<'a> {
    fn new(shared: &'a Shared, client: &'a Client, leader: Leadership) -> Self {
        Self { shared, client, leader, is_member: false, differs_since: None, is_reported: false }
    }

    /// Compares while the leader announces its lead. Returns it, and whether it was confirmed and is followed.
    async fn run(mut self) -> (Leadership, bool) {
        let (links, client) = (&self.shared.links, self.client);
        while let Some(path) = self.path() {
            self.is_member |= self.has_session();
            match self.compare_or_trust(&path).await {
                Outcome::Same => {
                    links.change(|roster| roster.accept(&self.leader));
                    self.differs_since = None;
                    if links.read(Roster::unchecked).is_none() {
                        client.confirm();
                        if self.is_followed() {
                            return (self.leader, true);
                        }
                    }
                }
                Outcome::Differs(head) => self.differs(&path, head.as_ref()),
                Outcome::Impossible => {
                    // The former primary may have gone, and the next connection then decides.
                    self.differs_since = None;
                    if client.difference.lock().is_none() {
                        if self.is_member || self.shared.index() == 0 {
                            links.change(|roster| roster.trust(&self.leader));
                        }
                        client.conclude(Comparison::Impossible);
                    }
                }
                Outcome::Open => {}
            }
            sleep(HEARTBEAT).await;
        }
        (self.leader, false)
    }

    fn path(&self) -> Option<Path> {
        self.shared.links.read(|roster| {
            roster.leaderships().filter(|(it, _)| *it == self.leader).map(|(_, path)| path).last()
        })
    }

    fn has_session(&self) -> bool {
        let (node, state) = (&self.leader.node, self.shared.state.lock());
        self.shared.links.read(|roster| match roster.linked.get(node) {
            Some(linked) => {
                is_member(&state.table, linked, roster.status(node).unwrap_or(&Status::default()))
            }
            // A relay does not name the leader's incarnation.
            None => state.table.sessions().values().any(|it| it.enrolment.node.name == *node),
        })
    }

    fn is_followed(&self) -> bool {
        self.shared.links.read(|it| it.followed().as_ref() == Some(&self.leader))
    }

    /// Compares. A node whose database is silent follows a member meanwhile, so that it keeps its lease.
    async fn compare_or_trust(&self, path: &Path) -> Outcome {
        let Self { shared, client, leader, .. } = self;
        if voter(shared).is_some() {
            return Outcome::Impossible;
        }
        let mut reading = pin!(Head::read(shared, client));
        loop {
            match timeout(PATIENCE, &mut reading).await {
                Ok(Ok((stamp, _))) => return self.compare(path, stamp).await,
                Ok(Err(_)) => return Outcome::Impossible,
                Err(_) if self.is_member => shared.links.change(|roster| roster.trust(leader)),
                Err(_) => {}
            }
        }
    }

    /// Lets the leader write, and looks for that write after the one with the stamp `before`.
    async fn compare(&self, path: &Path, before: Option<i64>) -> Outcome {
        let Self { shared, client, leader, .. } = self;
        let mut asking = pin!(shared.links.ask_leader(path, leader.epoch.group, Request::Index));
        loop {
            // The leader also writes by itself, so a lost request does not delay a node with the right log.
            let answer = timeout(HEARTBEAT, &mut asking).await;
            let Ok((stamp, head)) = Head::read(shared, client).await else {
                return Outcome::Impossible;
            };
            let is_written = |it: &Head| Some(it.stamp) == stamp && it.is_of(leader);
            match answer {
                _ if stamp != before && head.as_ref().is_some_and(is_written) => {
                    return Outcome::Same;
                }
                Ok(Answer::Done(_)) if shared.omits(Safeguard::OwnLog) => return Outcome::Same,
                Ok(Answer::Done(_)) => return Outcome::Differs(head),
                Ok(_) => return Outcome::Open,
                Err(_) => {}
            }
        }
    }

    /// Excludes the leader, or gives up this node's log.
    fn differs(&mut self, path: &Path, head: Option<&Head>) {
        let (shared, client, node) = (self.shared, self.client, self.leader.node.clone());
        let why = format!(
            "node {node} leads the cluster with another database; give all nodes the same one"
        );
        let is_confirmed = *client.comparison.borrow() == Comparison::Same;
        let linked = shared.links.read(|it| it.linked.get(&node).cloned());
        let is_replaced = head.zip(linked).is_some_and(|(head, it)| head.has_replaced(&it));
        let relation = if !is_confirmed || is_replaced || self.is_followed() {
            Relation::Senior
        } else {
            // A relay passes packets on only to its own leader.
            shared.links.change(|roster| roster.exclude(path.via.as_ref().unwrap_or(&node)));
            sort_out(shared);
            if self.is_member { Relation::Member } else { Relation::Stranger }
        };
        // One difference is never enough, because a restore or a claim between the two reads can hide a write.
        let Some(since) = self.differs_since else {
            self.differs_since = Some(Instant::now());
            return;
        };
        let grace = if !is_confirmed {
            client.difference.lock().get_or_insert_with(|| why.clone());
            client.bounded(GRACE)
        } else if shared.links.own().group == Some(self.leader.epoch.group) {
            GRACE
        } else {
            // A failover does not explain a second group.
            Duration::ZERO
        };
        if since.elapsed() < grace {
            return;
        }
        if self.outranks_own_side(relation) {
            client.conclude(Comparison::Refused(why));
        } else if !std::mem::replace(&mut self.is_reported, true) {
            tracing::error!(
                target: "umbel", %node,
                "a linked node leads with another database, and this node ignores it: stop the nodes with the wrong database"
            );
        }
    }

    fn outranks_own_side(&self, relation: Relation) -> bool {
        self.shared.links.read(|roster| {
            let Some(leader) = roster.followed() else { return relation == Relation::Senior };
            let group = Some(self.leader.epoch.group);
            let nodes = roster.outsiders().filter(|(_, it)| it.group == group).count();
            let other = Side { leader: self.leader.clone(), nodes };
            Side { leader, nodes: roster.reach() }.is_outranked_by(&other, relation)
        })
    }
}

/// Divides the peers into members and outsiders, while there is any outsider.
fn sort_out(shared: &Shared) {
    if shared.links.read(|it| it.outsiders().next().is_some()) {
        let state = shared.state.lock();
        shared.links.change(|it| it.sort_out(|node, it| is_member(&state.table, node, it)));
    }
}

/// Returns whether a table has a session of a node. The session names a new incarnation only later.
pub(super) fn is_member(table: &Grants, node: &NodeId, status: &Status) -> bool {
    table.sessions().iter().any(|(id, it)| {
        let enrolled = &it.enrolment.node;
        enrolled == node || (enrolled.name == node.name && status.session == Some(*id))
    })
}

/// Returns whether this node must not claim its log yet, because a leader may have another one.
pub(super) fn is_pending(shared: &Shared, client: &Client, stamp: Option<i64>) -> bool {
    // After a restart of all nodes, one with the used log first waits for the former leader. An empty log waits longer.
    let yields = stamp.is_none() && shared.links.present().len() > 1;
    let time = if yields { 2 * FIRST_LINKS + leader_timeout(shared) } else { FIRST_LINKS };
    let hears_leader = shared.links.read(|it| it.leaderships().next().is_some());
    let differs = client.difference.lock().is_some();
    let is_confirmed = *client.comparison.borrow() == Comparison::Same;
    let listens = !shared.starts_alone && client.listens(time);
    shared.links.read(Roster::unchecked).is_some()
        || (!is_confirmed && (hears_leader || differs || listens))
}

/// Returns the peer with the newest table and its index, while this node starts with an unchecked log.
pub(super) fn newest_peer(shared: &Shared, client: &Client) -> Option<(u64, NodeName)> {
    if client.has_started() || *client.comparison.borrow() == Comparison::Same {
        return None;
    }
    let mut peers = shared.links.present();
    peers.retain(|node, it| *node != shared.links.me && it.group.is_some() && !it.leaves());
    peers.into_iter().map(|(node, status)| (status.index, node)).max()
}

/// Returns whether any node that stays has finished its start.
pub(super) fn any_node_runs(shared: &Shared) -> bool {
    shared.links.present().values().any(|status| status.has_started && !status.leaves())
}

/// Returns whether a log of this index has the table of the [`newest_peer`]. Only a running node may continue
/// a shorter log, because a starting one cannot tell a restore from another database.
pub(super) fn covers(client: &Client, index: u64, peer: Option<(u64, NodeName)>) -> bool {
    let Some((_, node)) = peer.filter(|(newest, _)| *newest > index) else { return true };
    client.fails(format!(
        "node {node} has a later table than this log, so it may have another database: correct the URL, or stop that node"
    ));
    false
}
