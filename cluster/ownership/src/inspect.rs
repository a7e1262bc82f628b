//! Ownership as operators see it: `umbel owned`, and its troubles in `umbel status`.

mod observed;

use std::sync::Arc;
use std::time::Duration;

use umbel_actors::__private::inspect::{Trouble, View, ViewRow};
use umbel_cluster::observe::text::list;
use umbel_cluster::protocol::NodeName;

use crate::grants::{Defect, Grants, Purpose, Row};
use crate::holding::shared::{Shared, State};
use crate::table::roster::Outage;

/// Time for which a shared log that has gone back is reported.
const SETBACK_SHOWN: Duration = Duration::from_secs(15 * 60);

struct Owned {
    shared: Arc<Shared>,
    has_storage: bool,
}

/// Shows the table of this node until the result is dropped.
pub(crate) fn publish<V>(shared: &Arc<Shared>, voter: Option<&V>) -> Arc<dyn View> {
    let has_storage = voter.is_some() && !shared.is_dev();
    let view = Arc::new(Owned { shared: shared.clone(), has_storage });
    shared.node.system().publish_view("owned", Arc::<Owned>::downgrade(&view));
    if let Some(observer) = shared.node.observer() {
        observer.set_ownership(Arc::<Owned>::downgrade(&view));
    }
    view
}

impl Owned {
    /// Leaves out the rows of linked nodes, which report their own. With `folds_shards`, it also leaves
    /// out the shards that run on this node.
    fn visit(&self, folds_shards: bool, visit: &mut dyn FnMut(ViewRow)) {
        let linked = self.shared.node.linked();
        let table = self.shared.state.lock().table.clone();
        for (key, row) in table.rows().iter().filter(|(key, _)| !key.is_reserved()) {
            let holder = table.holder(key).map(|(node, _)| node);
            if holder.is_some_and(|node| linked.contains(node)) {
                continue;
            }
            let state = match row.grant {
                None => "unplaced",
                Some(_) if row.is_stopping => "stopping",
                Some(grant) if grant.moving.is_some() => "moving",
                Some(grant) if grant.actor.is_none() => "starting",
                Some(_) => "running",
            };
            let is_here = holder.is_some_and(|node| node.name == self.shared.links.me);
            if folds_shards && key.shard.is_some() && state == "running" && is_here {
                continue;
            }
            visit(ViewRow {
                name: key.to_string(),
                elsewhere: Some(holder.map(|node| node.name.to_string()).unwrap_or_default()),
                state: state.to_owned(),
                epoch: row.grant.map_or(0, |grant| grant.epoch),
                reason: reason(&table, row),
            });
        }
    }
}

impl View for Owned {
    fn rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        self.visit(false, visit);
    }

    fn notable_rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        self.visit(true, visit);
    }

    fn troubles(&self) -> Vec<Trouble> {
        let (links, mut troubles) = (&self.shared.links, Vec::new());
        let me = &links.me;
        if self.has_storage && links.own().disk.is_none() {
            troubles.push(Trouble {
                rule: "voter_disk",
                is_database_suspected: false,
                title: format!("{me} cannot vote: its disk does not work."),
                cause: "A write to its ownership journal failed.",
                evidence: format!("{me} tries to write the journal each second, without success."),
                consequence: "If no majority of the voters is left, all owned actors stop.",
                next: "Free space on that disk, or replace it. The node's log has the error.",
            });
        }
        if let Some(outage) = self.shared.outage()
            && self.shared.state.lock().lease().is_none()
            && !self.shared.is_dev()
        {
            troubles.push(no_quorum(me, &outage));
        }
        troubles.extend(gives_way(me, &self.shared.state.lock()));
        for (name, database) in &self.shared.state.lock().runners.databases {
            let wait = database.wait.lock();
            troubles.extend(database_unchecked(me, name, &Vec::from_iter(wait.overdue())));
            troubles.extend(database.refusal.lock().clone().map(|evidence| Trouble {
                rule: "other_database",
                is_database_suspected: false,
                title: format!("{me} takes no shards of {name}."),
                cause: "This node has another database than the rest of the cluster.",
                evidence,
                consequence: "Only nodes with the other database run these actors.",
                next: "Restart it with the URL of the cluster's database. If its URL is right, stop the nodes with the other database before that restart.",
            }));
        }
        troubles.extend(links.read(|roster| {
            let (leader, _) = roster.outsiders().find(|(_, it)| it.leads.is_some())?;
            Some(other_leader(me, leader))
        }));
        let went_back = self.shared.log.as_ref().and_then(|log| *log.went_back.lock());
        if went_back.is_some_and(|at| at.elapsed() < SETBACK_SHOWN) {
            troubles.push(Trouble {
                rule: "log_went_back",
                is_database_suspected: false,
                title: "The shared log has gone back.".to_owned(),
                cause: "Its database was restored, or has failed over to an asynchronous standby.",
                evidence: format!("{me} knows of a later table than the one in the log."),
                consequence: "All owned actors start again after one lease, without their states in memory.",
                next: "If this was a failover, use a synchronous standby.",
            });
        }
        troubles
    }
}

/// Describes a linked node that leads by another shared log.
fn other_leader(me: &NodeName, leader: &NodeName) -> Trouble {
    Trouble {
        rule: "other_database",
        is_database_suspected: false,
        title: format!("{me} ignores {leader} and its followers."),
        cause: "Nodes with another database, or with a copy, have certificates for this cluster.",
        evidence: format!("{leader} leads with another database than that of {me}."),
        consequence: "Each side runs its own owned actors, but they share topics and services.",
        next: "Stop the nodes with the wrong database. Give a staging cluster its own secret or authority.",
    }
}

/// Describes the nodes that cannot confirm this node's database of a kind, if there are any.
fn database_unchecked(me: &NodeName, kind: &str, nodes: &[&str]) -> Option<Trouble> {
    let names = list(nodes);
    (!nodes.is_empty()).then(|| Trouble {
        rule: "database_unchecked",
        is_database_suspected: true,
        title: format!("{me} takes no shards of {kind}."),
        cause: "The nodes that have run these actors cannot read their database. So none can confirm that this node has the same one, and not a copy.",
        evidence: format!("The database does not answer {names}."),
        consequence: "These actors do not answer.",
        next: "Repair the login or the path of those nodes. If this node's URL is right, you can stop them instead.",
    })
}

/// Describes this node, if it gives way.
fn gives_way(me: &NodeName, state: &State) -> Option<Trouble> {
    let why = state.explain_verdict()?;
    let lacks_store = state.verdict().any(|it| matches!(it, Defect::Store(_)));
    let (cause, next) = if lacks_store {
        (
            "This node is cut from the database, reaches a standby, or has lost its login or its rights.",
            "Repair its path to the database, or replace the node. Its log has the error.",
        )
    } else {
        (
            "The path between two running nodes has failed.",
            "Repair that path, or replace the node. `umbel links` shows the missing links.",
        )
    };
    Some(Trouble {
        rule: "cannot_serve",
        is_database_suspected: lacks_store,
        title: format!("{me} gives way to other nodes."),
        cause,
        evidence: format!("{me} cannot serve: {why}."),
        consequence: "It is not ready, and hands over what it cannot serve. It takes part again two leases after the repair.",
        next,
    })
}

/// Describes a node that has no lease and reaches no leader.
fn no_quorum(me: &NodeName, outage: &Outage) -> Trouble {
    let (cause, next) = match outage {
        Outage::NoMajority(_) => (
            "Too few voters run, or this node is cut off from them.",
            "Bring a majority of the voters back: `umbel members` shows which are down.",
        ),
        Outage::LeaderAbsent(_) => (
            "The path to the leader has failed, and no other node can relay. Or the leader has \
             failed, and the others cannot elect a new one.",
            "Repair the path to the leader. If the leader is down, check the links and disks of \
             the other voters.",
        ),
        Outage::NoLeader => (
            "The voters are cut off from each other, or have lost their disks. Or another voter \
             leads, and no node can relay to it.",
            "Check the links and disks of the voters: run `umbel status` on one of them.",
        ),
        Outage::SharedLog(Some(_)) => (
            "The database of the shared log is down, read-only or too slow, or this node is cut from it.",
            "Repair the database, or the path to it. The nodes then go on by themselves.",
        ),
        Outage::OtherLog(_) => (
            "This node has another database than the rest of the cluster.",
            "Restart it with the URL of the cluster's database.",
        ),
        Outage::Yielded(_) => ("The cluster had two quorums.", crate::voters::RESTART_ADVICE),
        Outage::SharedLog(None) | Outage::WriterAbsent(_) => (
            "This node is cut off from the leader, or the database has just gone back.",
            "Check the links of this node: `umbel links`. After a restore, wait for one lease.",
        ),
    };
    let is_of_database =
        matches!(outage, Outage::SharedLog(_) | Outage::WriterAbsent(_) | Outage::OtherLog(_));
    let of = if is_of_database { "" } else { " of the voters" };
    Trouble {
        rule: "no_quorum",
        is_database_suspected: is_of_database,
        title: format!("{me} reaches no leader{of}."),
        cause,
        evidence: format!("{me} has no lease, and {outage}."),
        consequence: "It runs no singletons and no entities. They stay frozen for `freeze_max`, and go on unless another node has taken them over.",
        next,
    }
}

/// Explains why a row is where it is.
fn reason(table: &Grants, row: &Row) -> String {
    let mut reason = match (row.grant, &row.purpose) {
        (None, _) if table.is_offered(row) => "waits for the leader to choose a node",
        (None, _) => "no node offers to run it",
        (_, Purpose::Claimed { .. }) => "this node claimed the name first",
        (Some(grant), _) if grant.follows.is_some() => {
            "handed over by a node that left or held more"
        }
        _ => "held the fewest among the newest nodes that offer it",
    }
    .to_owned();
    if let Some(role) = &row.policy.role {
        reason += &format!("; needs the role {role}");
    }
    if let Some(node) = &row.failed_on {
        reason += &format!("; failed on {node}");
    }
    if let Some(to) = row.grant.and_then(|grant| table.sessions().get(&grant.moving?.to)) {
        reason += &format!("; moves to {}", to.enrolment.node.name);
    }
    reason
}
