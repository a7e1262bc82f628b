//! The trials of moves: each is a sequence of operations that an operator has planned.

use std::time::Duration;

use clap::ValueEnum;
use tokio::time::sleep;

use super::event::Order;
use super::fleet::Fleet;
use super::mail::Mail;
use crate::Result;
use crate::cluster::Programs;
use crate::event::{Host, Time, now};

const VOTERS: [Host; 3] = [Host(1), Host(2), Host(3)];
/// The time in which the leader of a new cluster raises its format: a minute, and two of its checks.
const RAISED_WITHIN: Duration = Duration::from_secs(62);
/// Maximum number of the restarts of one node until a purge has overlapped with a move.
const RESTARTS_MAX: usize = 20;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(super) enum Trial {
    /// One node after the other leaves and starts again
    Restarts,
    /// The cluster has 1, 3, 10, 3 and 1 nodes
    Scaling,
    /// The voters of `--old` are replaced and put back, and a leader of each build is killed halfway
    Upgrade,
    /// Three voters share one processor, each with actors that compute and 100,000 ready tasks
    Overload,
    /// Three nodes are paused and killed. With `--old`, first two and then one have that build
    Faults,
    /// The nodes of `--old` are replaced and put back, while postponed and traced mail waits and is purged
    Mail,
    /// The nodes of `--old` take over such mail in a cluster and a database that this build has created
    Rollback,
}

impl Trial {
    pub(super) fn has_mail(self) -> bool {
        matches!(self, Self::Mail | Self::Rollback)
    }
}

/// Restarts each node as soon as the one before has started. So moves for balance overlap with leaves.
pub(super) async fn restarts(
    fleet: &mut Fleet,
    programs: &Programs,
    (nodes, rounds): (u8, u16),
) -> Result<()> {
    fleet.form(&VOTERS, programs).await?;
    grow(fleet, programs, nodes).await?;
    for round in 1..=rounds {
        let mut leaders = 0;
        for host in fleet.hosts() {
            leaders += usize::from(fleet.leader().await? == host);
            restart(fleet, host, programs).await?;
        }
        println!("  round {round} of {rounds}: {leaders} of {nodes} nodes led when they left");
    }
    fleet.close().await
}

pub(super) async fn scaling(fleet: &mut Fleet, programs: &Programs) -> Result<()> {
    fleet.form(&[Host(1)], programs).await?;
    for nodes in [1, 3, 10] {
        grow(fleet, programs, nodes).await?;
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

/// Each build leads a mixed group, leaves it as its leader, and is killed as its leader.
pub(super) async fn upgrade(fleet: &mut Fleet, old: &Programs, new: &Programs) -> Result<()> {
    fleet.form(&VOTERS, old).await?;
    settle(fleet).await?;
    for (from, to) in [(old, new), (new, old)] {
        let last = fleet.leader().await?;
        for follower in VOTERS.into_iter().filter(|host| *host != last) {
            restart(fleet, follower, to).await?;
        }
        settle(fleet).await?;
        // Only nodes of the other build can take over.
        restart(fleet, last, from).await?;
        settle(fleet).await?;
        // The election needs the votes of both builds.
        let leader = fleet.leader().await?;
        println!("  {leader} ({}) is killed", fleet.version(leader));
        fleet.kill(leader).await?;
        fleet.start(&[leader], if leader == last { from } else { to }).await?;
        settle(fleet).await?;
        restart(fleet, last, to).await?;
        settle(fleet).await?;
    }
    fleet.close().await
}

pub(super) async fn overload(fleet: &mut Fleet, programs: &Programs, time: Duration) -> Result<()> {
    fleet.form(&VOTERS, programs).await?;
    settle(fleet).await?;
    fleet.overload(time).await?;
    fleet.close().await
}

/// A node of each build is paused, loses its majority, and is killed, beside two nodes of the other build.
pub(super) async fn faults(fleet: &mut Fleet, old: &Programs, new: &Programs) -> Result<()> {
    let [first, second, third] = VOTERS;
    fleet.form(&VOTERS, old).await?;
    for (upgraded, single, build, others) in
        [(first, first, new, [second, third]), (second, third, old, [first, second])]
    {
        restart(fleet, upgraded, new).await?;
        for paused in [&[single][..], &others[..1], &others] {
            settle(fleet).await?;
            fleet.pause(paused).await?;
        }
        fleet.kill(single).await?;
        fleet.start(&[single], build).await?;
        settle(fleet).await?;
    }
    fleet.close().await
}

/// Each build stores mail that the other one runs or purges.
pub(super) async fn mail(fleet: &mut Fleet, old: &Programs, new: &Programs) -> Result<()> {
    fleet.form(&VOTERS, old).await?;
    let mail = replace_with_mail(fleet, old, new).await?;
    let upgraded = now();
    mail.check(fleet).await?;
    go_back(fleet, old, new, upgraded).await?;
    // The old build must find the same states, and none of the purged ones.
    mail.check(fleet).await?;
    fleet.close().await
}

/// No node has seen the old build when the time comes to raise the formats.
pub(super) async fn rollback(fleet: &mut Fleet, old: &Programs, new: &Programs) -> Result<()> {
    fleet.form(&VOTERS, new).await?;
    let formed = now();
    fleet.until_raised().await?;
    go_back(fleet, old, new, formed).await?;
    fleet.close().await
}

/// Leaves the new nodes alone until they may have raised a format. Then replaces them by old ones.
async fn go_back(
    fleet: &mut Fleet,
    old: &Programs,
    new: &Programs,
    alone_since: Time,
) -> Result<()> {
    sleep((alone_since + RAISED_WITHIN).saturating_sub(now())).await;
    let format = fleet.settle().await?.format;
    println!("  after {RAISED_WITHIN:?} without an old node, the table has format {format}");
    replace_with_mail(fleet, new, old).await?.check(fleet).await
}

/// Stores mail, and replaces one node after the other. Halfway, a node of each build restarts beside the other build.
async fn replace_with_mail(fleet: &mut Fleet, from: &Programs, to: &Programs) -> Result<Mail> {
    let [first, second, third] = VOTERS;
    let mut mail = Mail::write(fleet).await?;
    restart(fleet, first, to).await?;
    restart_during_purges(fleet, &mail, first, to, third).await?;
    // Its shards go to the two other nodes, so that each build holds some.
    restart_during_purges(fleet, &mail, second, from, first).await?;
    mail.cross(fleet).await?;
    for host in [second, third] {
        restart(fleet, host, to).await?;
    }
    mail.release(fleet).await?;
    Ok(mail)
}

/// Restarts a node while `caller` purges actors, until one of them has moved during its purge.
async fn restart_during_purges(
    fleet: &mut Fleet,
    mail: &Mail,
    host: Host,
    programs: &Programs,
    caller: Host,
) -> Result<()> {
    for _ in 0..RESTARTS_MAX {
        // A node that has just started has no shards to give away yet.
        fleet.settle().await?;
        fleet.order_purges(caller, Order::Purge(mail.for_moves())).await?;
        restart(fleet, host, programs).await?;
        let count = fleet.order_purges(caller, Order::EndPurges).await?;
        if count > 0 {
            println!(
                "  {count} purges of the {} build have overlapped with a move",
                fleet.version(caller)
            );
            return Ok(());
        }
    }
    Err("no purge has overlapped with a move, so the trial proves nothing".into())
}

async fn restart(fleet: &mut Fleet, host: Host, programs: &Programs) -> Result<()> {
    fleet.leave(host).await?;
    // A leader that returned at once would lead again, and spare the others their election.
    fleet.leader().await?;
    fleet.start(&[host], programs).await
}

async fn grow(fleet: &mut Fleet, programs: &Programs, nodes: u8) -> Result<()> {
    let new: Vec<_> = (1..=nodes).skip(fleet.hosts().len()).map(Host).collect();
    fleet.start(&new, programs).await?;
    settle(fleet).await
}

async fn settle(fleet: &mut Fleet) -> Result<()> {
    let (view, leader) = (fleet.settle().await?, fleet.leader().await?);
    let hosts = fleet.hosts();
    let builds: Vec<_> = hosts.iter().map(|it| format!("{it} ({})", fleet.version(*it))).collect();
    let (builds, voters) = (builds.join(", "), view.voters.join(", "));
    println!("  even shares on {builds}; {leader} leads {voters}");
    Ok(())
}
