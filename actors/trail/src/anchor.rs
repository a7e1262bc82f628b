//! Keepers of checkpoints.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::storage::Storage;

use crate::{Checkpoint, TrailError, digest, files};

/// A place outside a trail that keeps its last checkpoint. A chain alone cannot show that it once was longer.
pub trait Anchor: Send + Sync + 'static {
    /// Stores a checkpoint. Refuses one that is older than the stored one.
    fn keep(&self, checkpoint: Checkpoint) -> BoxFuture<'_, Result<(), TrailError>>;

    /// Returns the last checkpoint of a trail.
    fn last(&self, origin: String) -> BoxFuture<'_, Result<Option<Checkpoint>, TrailError>>;
}

/// An anchor in the folder `anchors` of a storage. It does not help against an attacker who can write there.
#[derive(Clone, Debug)]
pub struct FolderAnchor(pub Arc<dyn Storage>);

fn file_of(origin: &str) -> String {
    format!("anchors/{}.v1", digest::plain(origin))
}

impl Anchor for FolderAnchor {
    fn keep(&self, checkpoint: Checkpoint) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            let record = checkpoint.count;
            match self.last(checkpoint.origin.clone()).await? {
                Some(last) if last == checkpoint => return Ok(()),
                _ if !checkpoint.is_signed() => return Err(TrailError::Forged { record }),
                Some(last) if last.count == record => return Err(TrailError::Forged { record }),
                Some(last) if last.count > record => {
                    return Err(TrailError::Missing { from: record + 1, to: last.count });
                }
                Some(_) => {}
                None => files::directory(&*self.0, "anchors").await?,
            }
            Ok(files::replace(&*self.0, &file_of(&checkpoint.origin), &checkpoint.line()).await?)
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Option<Checkpoint>, TrailError>> {
        Box::pin(async move {
            let name = file_of(&origin);
            let read = files::read(&*self.0, &name).await?.map(|text| serde_json::from_str(&text));
            read.transpose().map_err(|why| TrailError::Unavailable(format!("{name}: {why}")))
        })
    }
}
