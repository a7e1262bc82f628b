//! The comparison of a node's last checkpoint with the store of a shared trail.

use std::sync::Arc;

use super::{check, end_of};
use crate::trail::segment::{Segments, SharedSegments};
use crate::trail::{Checkpoint, Reader, TrailError};

/// The state of the store, as seen from a checkpoint.
pub(crate) enum Comparison {
    /// The trail continues from the checkpoint, up to this end.
    Whole(Checkpoint),
    /// The store has lost the checkpoint, and pruning does not explain that.
    Lost {
        why: TrailError,
        /// The last checkpoint of the store, if it is signed and a gap precedes it.
        after_gap: Option<Checkpoint>,
        /// The number of records that the store claims to have.
        count: u64,
    },
}

/// Looks for a checkpoint in the store. That takes one request, or two if other nodes have written since.
pub(crate) async fn compare(
    segments: &Arc<dyn SharedSegments>,
    own: &Checkpoint,
) -> Result<Comparison, TrailError> {
    let Some((start, text)) = segments.at(u64::MAX).await? else {
        let why = TrailError::Missing { from: 1, to: own.count };
        return Ok(match own.count {
            0 => Comparison::Whole(own.clone()),
            _ => Comparison::Lost { why, after_gap: None, count: 0 },
        });
    };
    let end = check(text.as_bytes(), start, &own.origin);
    if own.count == 0 || end.as_ref() == Ok(own) {
        return end.map(Comparison::Whole);
    }
    let stored = segments.at(own.count - 1).await?;
    let found = match stored.map(|(start, text)| end_of(text.as_bytes(), start)).transpose() {
        Ok(Some(it)) if it == *own => Ok(()),
        Ok(Some(it)) if it.count < own.count => {
            Err(TrailError::Missing { from: it.count + 1, to: own.count })
        }
        Ok(Some(_)) => Err(TrailError::Forged { record: own.count }),
        // A record announces each pruning. Only records after the checkpoint are left, so this reads little.
        Ok(None) => {
            let (segments, origin) = (Segments::Shared(segments.clone()), own.origin.clone());
            Reader { segments, origin, anchors: Vec::new() }.verify().await.map(drop)
        }
        Err(damaged) => Err(damaged),
    };
    match found {
        Ok(()) => end.map(Comparison::Whole),
        Err(why @ TrailError::Unavailable(_)) => Err(why),
        Err(why) => {
            let count =
                end_of(text.as_bytes(), start).map_or(start.saturating_add(1), |it| it.count);
            let is_gap = matches!(why, TrailError::Missing { .. }) && start >= own.count;
            Ok(Comparison::Lost { why, after_gap: end.ok().filter(|_| is_gap), count })
        }
    }
}
