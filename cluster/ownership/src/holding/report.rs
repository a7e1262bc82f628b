//! The losses of a node that leaves, for its report.

use std::collections::{BTreeMap, BTreeSet};

use umbel_actors::ShutdownReport;
use umbel_cluster::__private::Account;

use crate::grants::Name;
use crate::holding::census::Totals;
use crate::holding::shared::Shared;
use crate::table::packet::{Packet, Path};

/// Begins to count the losses of entities. The result adds those since then to a report.
pub(crate) fn account(shared: &Shared) -> Account {
    let links = shared.links.clone();
    let known = links.losses.lock().clone();
    let mut state = shared.state.lock();
    state.overdue.clear();
    let runners = state.runners.offered.iter();
    let before = runners.filter_map(|(kind, runner)| {
        Some((kind.name().clone(), runner.clone(), runner.census()?.totals))
    });
    let before: Vec<_> = before.collect();
    Box::new(move |report: &mut ShutdownReport| {
        for (name, runner, before) in before {
            let now = runner.census().unwrap_or_default().totals;
            let elsewhere = |losses: &BTreeMap<Name, u64>| losses.get(&name).copied().unwrap_or(0);
            let lost_elsewhere = elsewhere(&links.losses.lock()) - elsewhere(&known);
            add_losses(report, &name, before, now, lost_elsewhere);
        }
    })
}

/// Adds the losses of some entities between two counts to a report.
pub(crate) fn add_losses(
    report: &mut ShutdownReport,
    name: &Name,
    before: Totals,
    now: Totals,
    lost_elsewhere: u64,
) {
    report.lost_messages += now.refused - before.refused;
    if let lost @ 1.. = now.lost - before.lost {
        report.failed.push(format!("{name} ({lost} entities were not handed over)"));
    }
    if let lost @ 1.. = lost_elsewhere {
        report.failed.push(format!("{name} ({lost} entities were lost on another node)"));
    }
    if let failed @ 1.. = now.failed_last_turns - before.failed_last_turns {
        report.failed.push(format!("{name} ({failed} entities have failed in their last turn)"));
    }
    if let failed @ 1.. = now.failed_partings - before.failed_partings {
        report.failed.push(format!("{name} ({failed} entities have failed in `stopped`)"));
    }
}

/// Reports lost states to a node that stays, if this one leaves. Its own counts end with it.
pub(crate) fn pass_on(shared: &Shared, entities: &Name, states: u64) {
    if !shared.links.own().leaves() {
        return;
    }
    let present = shared.links.present();
    let heir = shared.state.lock().table.sessions().values().find_map(|session| {
        let node = &session.enrolment.node.name;
        let stays = present.get(node).is_some_and(|status| !status.leaves());
        (stays && session.kinds.iter().any(|it| it.name() == entities)).then(|| node.clone())
    });
    if let Some(heir) = heir {
        // Without a link, the loss is still in this node's log and report.
        let lost = Packet::Lost { entities: entities.clone(), states };
        let _ = shared.links.send(&Path::direct(heir), lost);
    }
}

/// Reports states that this node could not read to the nodes that leave or withdraw, which count them as moved.
pub(crate) fn pass_back(shared: &Shared, entities: &Name, states: u64) {
    let withdrawn: BTreeSet<_> = {
        let table = &shared.state.lock().table;
        let sessions = table.sessions().iter().filter(|(id, session)| {
            session.kinds.iter().any(|it| it.name() == entities && table.has_withdrawn(**id, it))
        });
        sessions.map(|(_, it)| it.enrolment.node.name.clone()).collect()
    };
    for (node, status) in shared.links.present() {
        if (status.leaves() || withdrawn.contains(&node)) && node != shared.links.me {
            // Without a link, the loss is still in this node's log and findings.
            let lost = Packet::Lost { entities: entities.clone(), states };
            let _ = shared.links.send(&Path::direct(node), lost);
        }
    }
}

/// Returns the actors and shards that have not moved in time, and logs them. Late entities give up their
/// turns now, so that their queues still move.
pub(crate) fn unmoved(shared: &Shared) -> Vec<String> {
    shared.state.lock().out_of_time.cancel();
    let mut state = shared.state.lock();
    let mut unmoved: Vec<_> = state.overdue.drain(..).map(|(_, loss)| loss).collect();
    if state.has_killed {
        unmoved.push("owned actors (they were killed with the lease of this node)".to_owned());
    }
    let Some(holdings) = &state.holdings else { return unmoved };
    let mut shards = BTreeMap::<_, usize>::new();
    for key in holdings.unfinished() {
        match key.shard {
            Some(_) => *shards.entry(&key.name).or_default() += 1,
            None => unmoved.push(format!("{key} (it was not handed over in time)")),
        }
    }
    let late = |(name, count)| format!("{name} ({count} shards were not handed over in time)");
    unmoved.extend(shards.into_iter().map(late));
    if !unmoved.is_empty() {
        let unmoved = unmoved.join(", ");
        tracing::error!(target: "umbel", unmoved, "this node leaves without a complete hand-over");
    }
    unmoved
}
