//! The questions that durable actors ask the table, because their shards can move while the holder still runs.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::protocol::NodeId;

use crate::entities::{AsyncEntity, Entities};
use crate::grants::Key;
use crate::holding::shared::Shared;
use crate::ownership::Ownership;

/// Interval at which a call without an answer looks at its holder. Changes of the table would wake each call far too often.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// Returns this node's shards of some entities, after all changes that were committed before the call. Waits for a leader.
pub async fn held_shards(owned: &Ownership, name: &str) -> BTreeSet<u16> {
    let shared = &owned.shared;
    while shared.refresh().await.is_err() {
        sleep(shared.lease).await;
    }
    let state = shared.state.lock();
    (state.table.rows().iter())
        .filter(|(key, _)| key.name.as_str() == name)
        .filter(|(_, row)| row.grant.is_some_and(|it| Some(it.session) == state.session()))
        .filter_map(|(key, _)| key.shard)
        .collect()
}

/// Returns whether this node is linked with an incarnation, and has a recent status of it.
#[must_use]
pub fn hears(owned: &Ownership, node: &NodeId) -> bool {
    owned.shared.links.has(node)
}

/// Returns the holder of a shard, as far as this node knows.
#[must_use]
pub fn holder_of<E: AsyncEntity>(entities: &Entities<E>, shard: u16) -> Option<NodeId> {
    let (shared, key) = entities.row(shard);
    shared.state.lock().table.holder(&key).map(|(node, _)| node.clone())
}

/// Waits until a shard was taken from a holder whose link is still open. An ask would wait for the end of that link.
///
/// Returns that holder, unless it has never opened the shard, and so has got no message for it.
pub async fn holder_replaced<E: AsyncEntity>(entities: &Entities<E>, shard: u16) -> Option<NodeId> {
    let (shared, key) = entities.row(shard);
    replaced(shared, &key).await
}

async fn replaced(shared: &Shared, key: &Key) -> Option<NodeId> {
    let holder = || shared.state.lock().table.holder(key).map(|(node, it)| (node.clone(), it));
    let mut last = holder();
    loop {
        sleep(LOOK_INTERVAL).await;
        let Some((node, grant)) = holder() else { continue };
        if let Some((former, ended)) = last.replace((node, grant))
            && grant.epoch != ended.epoch
            && grant.follows.is_none()
            && shared.node.linked().contains(&former)
        {
            return ended.actor.map(|_| former);
        }
    }
}
