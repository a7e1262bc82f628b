//! The trials of moves: each is a sequence of operations that an operator has planned.

use std::time::Duration;

use clap::ValueEnum;

use super::event::Order;
use super::fleet::Fleet;
use super::mail::Mail;
use crate::Result;
use crate::event::Host;
use crate::nodes::{NEW, OLD, Version};

const VOTERS: [Host; 3] = [Host(1), Host(2), Host(3)];
/// Maximum number of the restarts of one node until a purge has overlapped with a move.
const RESTARTS_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum Trial {
    /// One node after the other leaves and starts again
    Restarts,
    /// The cluster has 1, 3, 10, 3 and 1 nodes
    Scaling,
    /// Three voters get a new version of their program, and their leader is killed halfway
    Upgrade,
    /// Three voters share one processor, each with actors that compute and 100,000 ready tasks
    Overload,
    /// Three nodes with two versions of their program are paused and killed
    Faults,
    /// Three nodes get a new version of their program, while postponed and traced mail waits and is purged
    Mail,
}

/// Restarts each node as soon as the one before has started. So moves for balance overlap with leaves.
pub(super) async fn restarts(fleet: &mut Fleet, nodes: u8, rounds: u16) -> Result<()> {
    fleet.form(&VOTERS, NEW).await?;
    grow(fleet, nodes).await?;
    for round in 1..=rounds {
        let mut leaders = 0;
        for host in fleet.hosts() {
            leaders += usize::from(fleet.leader().await? == host);
            restart(fleet, host, NEW).await?;
        }
        println!("  round {round} of {rounds}: {leaders} of {nodes} nodes led when they left");
    }
    fleet.close().await
}

pub(super) async fn scaling(fleet: &mut Fleet) -> Result<()> {
    fleet.form(&[Host(1)], NEW).await?;
    for nodes in [1, 3, 10] {
        grow(fleet, nodes).await?;
    }
    for nodes in [3, 1] {
        while let count = fleet.hosts().len()
            && count > nodes
        {
            // The leader is the hardest node to lose, and every other leave is of a follower.
            let leader = fleet.leader().await?;
            let follower = fleet.hosts().into_iter().find(|host| *host != leader);
            fleet.leave(follower.filter(|_| count % 2 == 1).unwrap_or(leader)).await?;
        }
        settle(fleet).await?;
    }
    fleet.close().await
}

/// The old version leads a mixed group, and leaves it as its leader. The next leader is killed.
pub(super) async fn upgrade(fleet: &mut Fleet) -> Result<()> {
    fleet.form(&VOTERS, OLD).await?;
    settle(fleet).await?;
    let last = fleet.leader().await?;
    for follower in VOTERS.into_iter().filter(|host| *host != last) {
        restart(fleet, follower, NEW).await?;
    }
    settle(fleet).await?;
    // Only nodes of the new version can take over.
    restart(fleet, last, OLD).await?;
    settle(fleet).await?;
    // The election needs the votes of both versions.
    let leader = fleet.leader().await?;
    let version = fleet.version(leader);
    println!("  {leader} ({version}) is killed");
    fleet.kill(leader).await?;
    fleet.start(&[leader], version).await?;
    settle(fleet).await?;
    restart(fleet, last, NEW).await?;
    settle(fleet).await?;
    fleet.close().await
}

pub(super) async fn overload(fleet: &mut Fleet, time: Duration) -> Result<()> {
    fleet.form(&VOTERS, NEW).await?;
    settle(fleet).await?;
    fleet.overload(time).await?;
    fleet.close().await
}

/// A node of each version is paused, loses its majority, and is killed, beside two nodes of the other version.
pub(super) async fn faults(fleet: &mut Fleet) -> Result<()> {
    let [first, second, third] = VOTERS;
    fleet.form(&VOTERS, OLD).await?;
    for (upgraded, single, version, others) in
        [(first, first, NEW, [second, third]), (second, third, OLD, [first, second])]
    {
        restart(fleet, upgraded, NEW).await?;
        for paused in [&[single][..], &others] {
            settle(fleet).await?;
            fleet.pause(paused).await?;
        }
        // An old node that has lost its shards gets some again only from a new one that has too many.
        let view = fleet.settle().await?;
        let fullest = others.into_iter().max_by_key(|host| view.share(*host));
        settle(fleet).await?;
        fleet.pause(fullest.as_slice()).await?;
        settle(fleet).await?;
        fleet.kill(single).await?;
        fleet.start(&[single], version).await?;
        settle(fleet).await?;
    }
    fleet.close().await
}

/// Stores mail, and replaces one node after the other. Halfway, a node of each version restarts beside the other version.
pub(super) async fn mail(fleet: &mut Fleet) -> Result<()> {
    let [first, second, third] = VOTERS;
    fleet.form(&VOTERS, OLD).await?;
    let mut mail = Mail::write(fleet).await?;
    restart(fleet, first, NEW).await?;
    restart_during_purges(fleet, &mail, first, NEW, third).await?;
    // The third node keeps its shards, so each version holds some.
    restart_during_purges(fleet, &mail, second, OLD, first).await?;
    mail.cross(fleet).await?;
    for host in [second, third] {
        restart(fleet, host, NEW).await?;
    }
    mail.release(fleet).await?;
    mail.check(fleet).await?;
    fleet.close().await
}

/// Restarts a node while `caller` purges actors, until one of them has moved during its purge.
async fn restart_during_purges(
    fleet: &mut Fleet,
    mail: &Mail,
    host: Host,
    version: Version,
    caller: Host,
) -> Result<()> {
    for _ in 0..RESTARTS_MAX {
        // A node that has just started has no shards to give away yet.
        if fleet.settle().await?.share(host) == 0 {
            // An old node gets them back only while the new one is away.
            restart(fleet, caller, fleet.version(caller)).await?;
            fleet.settle().await?;
        }
        fleet.order_purges(caller, Order::Purge(mail.for_moves())).await?;
        restart(fleet, host, version).await?;
        let count = fleet.order_purges(caller, Order::EndPurges).await?;
        if count > 0 {
            println!(
                "  {count} purges of version {} have overlapped with a move",
                fleet.version(caller)
            );
            return Ok(());
        }
    }
    Err("no purge has overlapped with a move, so the trial proves nothing".into())
}

async fn restart(fleet: &mut Fleet, host: Host, version: Version) -> Result<()> {
    fleet.leave(host).await?;
    // A leader that returned at once would lead again, and spare the others their election.
    fleet.leader().await?;
    fleet.start(&[host], version).await
}

async fn grow(fleet: &mut Fleet, nodes: u8) -> Result<()> {
    let new: Vec<_> = (1..=nodes).skip(fleet.hosts().len()).map(Host).collect();
    fleet.start(&new, NEW).await?;
    settle(fleet).await
}

async fn settle(fleet: &mut Fleet) -> Result<()> {
    let (view, leader) = (fleet.settle().await?, fleet.leader().await?);
    let share = |host| format!("{} on {host} ({})", view.share(host), fleet.version(host));
    let nodes: Vec<_> = fleet.hosts().into_iter().map(share).collect();
    let (nodes, voters) = (nodes.join(", "), view.voters.join(", "));
    println!("  shards: {nodes}; {leader} leads {voters}");
    Ok(())
}
