//! The table of grants in a database that all nodes share, instead of on the disks of voters.
//!
//! The log has a random *stamp*. A node takes the lead by replacing it, and each of the leader's writes
//! replaces it again by compare-and-set. So a write that succeeds proves the leadership, as a majority of
//! voters would. The other nodes watch the stamp, and claim it when it stands still.

mod comparison;
mod expiry;
mod records;
mod recovery;
mod sides;
mod vacancy;
mod watch;
mod writer;

use std::fmt;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

pub(crate) use self::comparison::refused;
pub(crate) use self::expiry::expired;
use self::records::{Head, Pen};
pub(crate) use self::vacancy::vacate;
use self::watch::{Candidate, Watch};
pub(crate) use self::writer::Writer;
use crate::grants::Defect;
use crate::holding::shared::Shared;
use crate::leader::{self, Log};
use crate::log::shared::LogError;
use crate::migrate;
use crate::ownership::has_dev_name;
use crate::predecessor::Lock;
use crate::probe::Safeguard;
use crate::table::client::Client;
use crate::table::roster::Roster;

/// The longest time between two writes of the leader. The other nodes read as often.
const HEARTBEAT: Duration = Duration::from_millis(250);

/// The same time in a development cluster, where each write costs SQLite two pages and a sync. It is below every
/// [`leader_timeout`].
const DEVELOPMENT_HEARTBEAT: Duration = Duration::from_millis(500);

/// Pause of a node that cannot lead, so that the others get their chance.
const ABSTENTION: Duration = Duration::from_secs(5);

/// Watches the leader, and leads when it is this node's turn, for ever.
pub(crate) async fn run(shared: &Shared, client: &Client, lock: Option<&Lock>) {
    let last_write = vacancy::last_write_of_predecessor(shared, client, lock).await;
    // A node that leaves gives the lead away once. It keeps the lead if no other node takes it.
    let mut has_resigned = false;
    loop {
        wait_for_turn(shared, client, last_write).await;
        match lead(shared, client, &mut has_resigned).await {
            Ok(()) | Err(LogError::Fenced) => {}
            Err(LogError::Failed(why) | LogError::Malformed(why)) => {
                client.fails(why);
                sleep(ABSTENTION).await;
            }
        }
    }
}

/// Returns the time for which the stamp may stand still. The other nodes keep their leases after it.
fn leader_timeout(shared: &Shared) -> Duration {
    (shared.lease / 3).max(3 * HEARTBEAT)
}

fn heartbeat(shared: &Shared) -> Duration {
    if has_dev_name(&shared.node) { DEVELOPMENT_HEARTBEAT } else { HEARTBEAT }
}

/// Returns when this node should claim the log. `last_write` is the stamp of a leader that is known to have ended.
async fn wait_for_turn(shared: &Shared, client: &Client, last_write: Option<i64>) {
    let mut watch = Watch::new(leader_timeout(shared), heartbeat(shared));
    let mut pause = Duration::ZERO;
    let mut leaders = shared.links.leader.subscribe();
    let (mut gone_leaders, mut gone) = (shared.links.gone_leader.subscribe(), None);
    loop {
        // The index comes first, so that a log that has not gone back is at least as long.
        let index = shared.index();
        let newest = comparison::newest_peer(shared, client);
        match Head::read(shared, client).await {
            Ok((stamp, mut head)) => {
                if let Some(head) = &mut head {
                    head.is_vacant |= Some(head.stamp) == last_write;
                }
                if watch.has_moved(stamp) {
                    let written = head.as_ref().filter(|it| Some(it.stamp) == stamp);
                    match written.filter(|it| migrate::is_old_head(it.format)) {
                        Some(old) => client.fails(migrate::old_leader(&old.leader)),
                        None => client.works(),
                    }
                    *client.writer.lock() = head.as_ref().map(|it| it.leader.clone());
                } else if !watch.is_written() {
                    *client.writer.lock() = None;
                }
                if let Some(head) = head.as_ref().filter(|it| Some(&it.leader) == gone.as_ref()) {
                    watch.suspect(head);
                }
                let mut candidate = candidate(shared, index, head.as_ref());
                if newest.is_some() && comparison::any_node_runs(shared) {
                    // A running node leads first, so that this one can compare its log.
                    candidate.rank = usize::MAX;
                }
                let is_due = watch.observe(pause, stamp, head.as_ref(), &candidate);
                if comparison::is_pending(shared, client, stamp) {
                    watch.postpone();
                } else if is_due
                    && comparison::covers(client, head.map_or(0, |it| it.index), newest)
                {
                    let Some(voter) = voter(shared) else {
                        *client.writer.lock() = None;
                        return;
                    };
                    client.fails(format!("node {voter} uses voters, so no node leads by the log"));
                }
            }
            Err(why) => {
                client.fails(why);
                watch.reset();
            }
        }
        let since = Instant::now();
        gone = tokio::select! {
            biased;
            Ok(()) = gone_leaders.changed() => gone_leaders.borrow().as_ref().map(ToString::to_string),
            _ = timeout(HEARTBEAT, leaders.changed()) => None,
        };
        pause = since.elapsed();
    }
}

fn candidate(shared: &Shared, index: u64, head: Option<&Head>) -> Candidate {
    let (links, present) = (&shared.links, shared.links.present());
    let has_leader = links.leader.borrow().is_some();
    // If all nodes leave, one of them has to lead, so that they can close their sessions.
    let all_leave = !has_successor(shared);
    let precedes = present.range(..&links.me).filter(|(node, status)| {
        (all_leave || !status.leaves()) && head.is_none_or(|head| head.leader != node.as_str())
    });
    // The node at the other end runs the actors, and would lose its lease under this one.
    let lacks_link = shared.state.lock().verdict().any(|it| matches!(it, Defect::Link(_)));
    let is_last = lacks_link || (links.own().leaves() && !all_leave);
    let rank = if is_last { usize::MAX } else { precedes.count() };
    let counts_strangers = shared.omits(Safeguard::OnlyMembers);
    let reach = if counts_strangers { present.len() } else { links.read(Roster::reach) };
    Candidate { index, reach, has_leader, rank }
}

/// Returns a node that was started with voters. Two leaders would grant the same names.
fn voter(shared: &Shared) -> Option<impl fmt::Display> {
    let mut present = shared.links.present().into_iter();
    present.find(|(_, status)| status.disk.is_some() || status.has_log).map(|(node, _)| node)
}

/// Claims the log, and leads until this node resigns or another one claims it.
async fn lead(shared: &Shared, client: &Client, has_resigned: &mut bool) -> Result<(), LogError> {
    let (mut pen, mut table) = Pen::claim(shared, client).await?;
    if !comparison::covers(client, pen.head.index, comparison::newest_peer(shared, client)) {
        return Ok(());
    }
    recovery::run(shared, &mut pen, &mut table).await?;
    pen.head.epoch = Some(leader::next_epoch(&table));
    let (writer, jobs) = Writer::new(table, leader_timeout(shared));
    let resigns = || {
        let is_due = shared.links.own().leaves() && has_successor(shared);
        is_due && !std::mem::replace(has_resigned, true)
    };
    let log = Log::Shared(writer.clone());
    tokio::select! {
        biased;
        ended = writer.run(pen, jobs, heartbeat(shared), resigns) => ended,
        () = leader::run(shared, &log) => Ok(()),
    }
}

/// Returns whether a node is present that stays.
pub(crate) fn has_successor(shared: &Shared) -> bool {
    shared.links.present().values().any(|status| !status.leaves())
}
