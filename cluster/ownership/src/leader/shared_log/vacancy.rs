//! The two ways in which a node knows that the log's leader has ended, and need not watch the stamp stand still.

use std::time::Duration;

use tokio::time::timeout;

use super::records::{Head, Pen, read_table};
use crate::holding::shared::Shared;
use crate::predecessor::Lock;
use crate::table::client::Client;
use crate::table::packet::LeaderEpoch;

/// Time by which a silent database can delay the end of a leader.
const VACATE_WITHIN: Duration = Duration::from_millis(500);

/// Marks the log as vacant, after this node has led it until its actors had stopped.
pub(crate) async fn vacate(shared: &Shared, epoch: LeaderEpoch) {
    let Some(client) = &shared.log else { return };
    let attempts = async {
        // The leader's last write may still be on its way, and then fences the first attempt.
        while let Ok((stamp, Some(head))) = Head::read(shared, client).await
            && stamp == Some(head.stamp)
            && head.leader == shared.links.me.as_str()
            // A successor may have the same name.
            && head.epoch == Some(epoch.number)
        {
            let mut pen = Pen::resume(shared, client, Head { is_vacant: true, ..head });
            if pen.touch().await.is_ok() {
                return;
            }
        }
    };
    let _ = timeout(VACATE_WITHIN, attempts).await;
}

/// Returns the stamp of the head, if the previous holder of this node's lock has written it.
pub(super) async fn last_write_of_predecessor(
    shared: &Shared,
    client: &Client,
    lock: Option<&Lock>,
) -> Option<i64> {
    let (lock, me) = (lock?, &shared.links.me);
    let found = lock.read().await;
    let head = Head::read(shared, client).await.ok()?.1?;
    if head.is_vacant || head.leader != me.as_str() {
        return None;
    }
    // A running node in another folder can have the same name.
    let table = read_table(shared, client, |index| index == head.index).await?;
    lock.has_only_predecessor(me, &table, &found).then_some(head.stamp)
}
