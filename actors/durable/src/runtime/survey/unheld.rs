//! The actors of a kind that no node runs.

use tokio::time::timeout;

use super::{READ_WITHIN, bounded};
use crate::data::limits::{self, COMPARE_WITHIN};
use crate::engine::{STEP_ROWS, parts_of};
use crate::node::shared::Shared;
use crate::requests::request::Scope;
use crate::store::{Erase, Listing, StoreError, Which, shard_of};

/// Returns whether a kind has run on the store, or has states or mail there. Reserved kinds do not count.
pub(super) async fn is_stored(shared: &Shared, kind: &str) -> Result<bool, StoreError> {
    if kind.starts_with("$umbel/") || limits::name("kind", kind).is_err() {
        return Ok(false);
    }
    let listing = Listing { kind: kind.into(), only_dead: false, after: None, limit: 1 };
    Ok(shared.store.keep_answers(kind).await?.is_some()
        || !shared.store.states(kind, None, 1).await?.is_empty()
        || !shared.store.mail(&listing).await?.is_empty())
}

/// Returns whether this node knows of one that runs a kind.
pub(super) async fn has_holder(shared: &Shared, kind: &str) -> bool {
    if shared.health.runs(kind) == Some(true) {
        return true;
    }
    let Some(cluster) = &shared.cluster else { return false };
    if cluster.has_other_holder(kind) {
        return true;
    }
    // Only a node that has run the kind answers a comparison.
    let comparison = cluster.runs_elsewhere(kind, shared.store.clone());
    matches!(timeout(COMPARE_WITHIN, comparison).await, Ok(Some(_)))
}

/// Deletes rows of an actor by the steps of a holder, and returns the number of the messages among them.
///
/// The claim makes an unknown holder drop its memory. If a holder claims the shard meanwhile, the next step is fenced.
pub(super) async fn erase(
    shared: &Shared,
    kind: &'static str,
    key: &str,
    scope: Scope,
) -> Result<u64, StoreError> {
    let key = limits::name("key", key).map_err(StoreError::Rejected)?;
    let which = if let Scope::Mail(which) = scope { which } else { Which::All };
    let mut stamp = shared.random().cast_signed();
    bounded(READ_WITHIN, shared.store.claim(kind, &[shard_of(&key)], stamp)).await?;
    let mut mail = 0;
    for &part in parts_of(scope) {
        let mut next = Some((0, 0));
        while let Some(after) = next {
            let fresh = shared.random().cast_signed();
            let key = key.clone();
            let step = Erase { kind, key, stamp, fresh, part, which, after, rows_max: STEP_ROWS };
            let erased = bounded(READ_WITHIN, shared.store.erase(&step)).await?;
            stamp = fresh;
            next = erased.next;
            mail += erased.mail;
        }
    }
    Ok(mail)
}
