//! The return of a log that has gone back, by a restore or by a failover to a standby that lagged.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::comparison::is_member;
use super::records::Pen;
use super::{HEARTBEAT, LogError};
use crate::grants::{Command, Grants};
use crate::holding::shared::Shared;
use crate::table::replicated::Replicated;
use crate::voters::floor_above;

/// Returns at once unless a member has seen a later table than the log's.
///
/// The log then lacks grants that nodes may still act under. So this waits until all leases have ended,
/// and continues the newest table at an index that no epoch has had.
pub(super) async fn run(
    shared: &Shared,
    pen: &mut Pen<'_>,
    table: &mut Replicated,
) -> Result<(), LogError> {
    let (own, mut present) = (shared.state.lock().table.clone(), shared.links.present());
    // A node that has never found a leader knows no members. The log has the table of each peer that stays.
    if shared.links.own().group.is_some() {
        let linked = shared.links.read(|roster| roster.linked.clone());
        present.retain(|name, status| {
            let has = |it| linked.get(name).is_some_and(|node| is_member(it, node, status));
            has(&own) || has(&table.grants)
        });
    }
    let announced = present.values().map(|status| status.index);
    let newest = announced.fold(own.index().max(pen.head.index), u64::max);
    let stored = table.grants.index();
    pen.head.index = newest.max(stored);
    if newest <= stored {
        return Ok(());
    }
    let grants = if own.index() > stored { own } else { std::mem::take(table).into_raised() };
    let leases = grants.sessions().values().map(|it| it.enrolment.lease);
    let pause = leases.fold(shared.lease, Duration::max);
    // Another node may have claimed the log meanwhile, and have led the others to a later table.
    pen.touch().await?;
    tracing::error!(
        target: "umbel", stored, newest, ?pause,
        "the shared log of the ownership has gone back: all owned actors stop, and start again after a pause"
    );
    let since = Instant::now();
    shared.log.iter().for_each(|log| *log.went_back.lock() = Some(since));
    while since.elapsed() < pause {
        sleep(HEARTBEAT).await;
        pen.touch().await?;
    }
    let group = shared.links.own().group.or(present.values().find_map(|status| status.group));
    *table = Replicated::of(continued(grants, floor_above(newest, shared.node.system()), group));
    pen.replace(table).await
}

/// Returns a table without sessions, whose index is above `floor`. The nodes follow only their own group.
fn continued(mut grants: Grants, floor: u64, group: Option<u64>) -> Grants {
    let closings = grants.sessions().keys().map(|&session| Command::Close { session });
    let commands: Vec<_> = closings.chain(group.map(|group| Command::Lead { group })).collect();
    grants.skip(floor);
    for command in commands {
        grants.apply(grants.index() + 1, command).expect("an open session can be closed");
    }
    grants
}
