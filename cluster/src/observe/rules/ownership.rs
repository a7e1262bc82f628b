//! The rules on a node's lease, on the voters and on entities.

use crate::observe::ownership::{OwnershipReading, RivalReading};
use crate::observe::schema::{Entities, Finding, Voter};
use crate::observe::text::{count, list, quoted, span};

/// Number of messages from which the queue of an entity is long.
pub(crate) const LONG_QUEUE: u64 = 500;

/// The view that shows all these findings.
const VIEW: &str = "owned";

pub(crate) fn second_quorum(node: &str, reading: &OwnershipReading) -> Option<Finding> {
    let RivalReading { leader, is_older, advice } = reading.rival.as_ref()?;
    let (own, other) = if *is_older { ("younger", "older") } else { ("older", "younger") };
    let finding = Finding::critical(
        "second_quorum",
        VIEW,
        "The cluster has two quorums.".to_owned(),
    )
    .about("voters", &[node])
    .cause("Voters with empty disks have formed a quorum while they did not reach the first one.")
    .evidence(format!("{node} belongs to the {own} quorum, and {leader} leads the {other} one."))
    .consequence("Each singleton and each entity can run twice.");
    Some(finding.next(advice))
}

/// Makes one finding of the reports of all nodes that see a second quorum, or the same shards without a holder.
pub(crate) fn merge(findings: &mut Vec<Finding>) {
    let is_shared =
        |it: &mut Finding| it.view == VIEW && ["second_quorum", "no_holder"].contains(&&*it.rule);
    for mut report in Vec::from_iter(findings.extract_if(.., is_shared)) {
        match findings.iter_mut().find(|it| it.view == VIEW && it.is_same(&report)) {
            Some(first) => {
                first.since = first.since.min(report.since);
                first.nodes.append(&mut report.nodes);
                first.evidence.append(&mut report.evidence);
            }
            None => findings.push(report),
        }
    }
}

pub(crate) fn no_holder(node: &str, name: &str, shards: u64, for_ms: u64) -> Finding {
    Finding::critical("no_holder", VIEW, format!("Shards of {name} have no holder."))
        .about(name, &[node])
        .cause("No node is able to take them, their start fails or hangs, or the lease of an ended process still runs.")
        .evidence(format!("{node} has seen {} without a holder for up to {}.", count(shards, "shard"), span(for_ms)))
        .consequence("Messages to the keys of these shards wait, and fail at their deadlines.")
        .next(&format!("See the state of each shard, and its reason: `umbel owned {}`", quoted(name)))
}

pub(crate) fn no_lease(node: &str, leader: &str, for_ms: u64) -> Finding {
    Finding::critical("no_lease", VIEW, format!("{node} has no lease, although {leader} leads."))
        .about(node, &[node])
        .cause("The voters confirm its renewals too late, or not at all. Their disks or their links may be too slow.")
        .evidence(format!("{node} has reached a leader and had no lease for {}.", span(for_ms)))
        .consequence("It runs no singletons and no entities, and reaches none.")
        .next("Check the health and the syncs of the voters: `umbel voters`")
        .next("Check their round trips: `umbel links`")
        .next("If these are long by design, set a longer `OwnershipBuilder::lease` on every node.")
}

pub(crate) fn voter_missing(leader: &str, voter: &Voter) -> Option<Finding> {
    let node = voter.node.as_str();
    (voter.votes() && voter.health == "away").then(|| {
        Finding::warning("voter_missing", VIEW, format!("The voter {node} is missing."))
            .about(node, &[node, leader])
            .cause("It has stopped, has not started its ownership, or is cut off from the leader.")
            .evidence(format!("The leader {leader} does not hear the ownership of {node}."))
            .consequence("The quorum survives one failure fewer.")
            .next(&format!("Start {node} again, or repair its link with {leader}."))
            .next(&format!("If it will not return: `umbel voters replace {} SPARE`", quoted(node)))
    })
}

/// A sole voter is no finding: a cluster of one or two nodes has no better choice.
pub(crate) fn quorum_at_risk(leader: &str, reading: &OwnershipReading) -> Option<Finding> {
    let voters: Vec<_> = reading.voters.iter().filter(|it| it.votes()).collect();
    if reading.failures_tolerated != Some(0) || voters.len() < 2 {
        return None;
    }
    let healthy: Vec<_> =
        voters.iter().filter(|it| it.health == "healthy").map(|it| it.node.as_str()).collect();
    let title = "One more failure of a voter ends the quorum.".to_owned();
    let finding = Finding::warning("quorum_at_risk", VIEW, title)
        .about("voters", &healthy)
        .cause(&format!(
            "{} of {} are healthy, which is just a majority.",
            healthy.len(),
            count(voters.len() as u64, "voter")
        ))
        .consequence("Without a quorum, all singletons and entities of the cluster stop.")
        .next(&format!("Do not restart {} now.", list(&healthy)))
        .next("Bring the other voters back, or replace them: `umbel voters`");
    Some(voters.iter().fold(finding, |finding, it| {
        finding.evidence(format!("{leader} reports {} as: {}.", it.node, it.health))
    }))
}

pub(crate) fn balancing_paused(leader: &str, for_ms: u64) -> Finding {
    Finding::warning("balancing_paused", VIEW, "Balancing is still paused.".to_owned())
        .about("balancing", &[leader])
        .cause("An operator or a program has paused it, and has not resumed it.")
        .evidence(format!("{leader} has seen it paused for {}.", span(for_ms)))
        .consequence("Nodes that join or return get no share of the shards.")
        .next("When the planned work is done: `umbel balancing resume`")
}

pub(crate) fn entity_queue(entities: &Entities) -> Option<Finding> {
    let Entities { name, node, .. } = entities;
    let long: Vec<_> =
        entities.hottest.iter().filter(|it| it.is_full || it.waiting >= LONG_QUEUE).collect();
    let first = long.first()?;
    let (state, consequence) = match first.is_full {
        true => ("full", "Senders to that key wait, and asks to it expire. Other entities go on."),
        false => ("long", "Messages to that key are late. Other entities go on."),
    };
    let title = format!("The entity {} of {name} on {node} has a {state} queue.", first.key);
    let finding = Finding::warning("entity_queue", VIEW, title)
        .about(name, &[node])
        .cause("Messages arrive faster than it handles them, or its handler waits for something.")
        .consequence(consequence)
        .next("Look for a call without a deadline in its handler, or divide its work among more keys.")
        .next(&format!("Follow the hottest keys: `umbel entities {}`", quoted(name)));
    Some(long.iter().fold(finding, |finding, it| {
        finding.evidence(format!("The queue of {} holds {}.", it.key, count(it.waiting, "message")))
    }))
}

pub(crate) fn move_lost(entities: &Entities, states: u64, messages: u64) -> Option<Finding> {
    let Entities { name, node, .. } = entities;
    let both =
        |states, messages| format!("{} and {}", count(states, "state"), count(messages, "message"));
    (states > 0 || messages > 0).then(|| {
        let title = format!("Moves of {name} on {node} have lost {}.", both(states, messages));
        Finding::critical("move_lost", VIEW, title)
            .about(name, &[node])
            .cause("Entities did not finish their work in the time for a move, or their states could not be sent or read.")
            .evidence(format!("Since its start, {node} has lost {}.", both(entities.lost_states, entities.lost_messages)))
            .consequence("These entities start anew with their next message.")
            .next(&format!("Read the reason in the log of {node}. It also names each node that has lost states in its leave."))
            .next("To prevent further moves for balance: `umbel balancing pause`")
    })
}

pub(crate) fn entities_evicted(entities: &Entities, evicted: u64) -> Option<Finding> {
    let Entities { name, node, .. } = entities;
    (evicted > 0).then(|| {
        let title = format!("{node} has evicted {} of {name}.", count(evicted, "state"));
        Finding::warning("entities_evicted", VIEW, title)
            .about(name, &[node])
            .cause("More keys are in use than `EntityOptions::entities_max` allows.")
            .evidence(format!("{node} holds {} of {name} now.", count(entities.running, "state")))
            .consequence("An evicted entity loses what it has not saved, and starts anew with its next message.")
            .next("Raise `entities_max`, shorten `passivate_after`, or add nodes.")
    })
}

pub(crate) fn entities_dropped(entities: &Entities, dropped: u64) -> Option<Finding> {
    let Entities { name, node, .. } = entities;
    (dropped > 0).then(|| {
        let title = format!("{node} has dropped {} of {name}.", count(dropped, "state"));
        Finding::warning("entities_dropped", VIEW, title)
            .about(name, &[node])
            .cause("It has lost its lease, because it was paused or reached no leader. Other nodes have taken over, or it has given up.")
            .evidence(format!("Since its start, {node} has dropped {}.", count(entities.dropped, "state")))
            .consequence("These entities lose what they have not saved, and start anew with their next message.")
            .next(&format!("Read the reason in the log of {node}."))
            .next("If such outages are expected, set a longer `OwnershipBuilder::lease` on every node.")
    })
}
