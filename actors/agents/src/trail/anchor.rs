//! Anchors: places outside a trail that store its checkpoints.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use umbel_actors::storage::Storage;

use crate::trail::{Checkpoint, TrailError, digest, files};

/// Maximum number of trails that a witness accepts while it runs.
const ORIGINS_MAX: usize = 4096;

/// A place outside a trail that keeps its last checkpoint. A chain alone cannot show that it once was longer.
pub trait Anchor: Send + Sync + 'static {
    /// Stores a checkpoint, unless that would replace one that is not among `earlier`.
    ///
    /// The writer has found each of `earlier` in its chain. Any other checkpoint may be the evidence of a cut.
    ///
    /// # Errors
    /// Returns an error if the checkpoint was not stored. It is [`TrailError::Forged`] or
    /// [`TrailError::Missing`] for a checkpoint that is unsigned or contradicts the stored one, if the anchor
    /// can report that. Otherwise it is [`TrailError::Unavailable`].
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>>;

    /// Returns the last checkpoint of a trail, from each place that has one.
    ///
    /// # Errors
    /// Returns [`TrailError::Unavailable`] if the anchor cannot be read.
    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>>;
}

/// An anchor in the folder `anchors` of a storage. It does not help against an attacker who can write there.
#[derive(Clone, Debug)]
pub struct FolderAnchor(pub Arc<dyn Storage>);

fn file_of(origin: &str) -> String {
    format!("anchors/{}.v1", digest::plain(origin))
}

impl Anchor for FolderAnchor {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            let record = checkpoint.count;
            match self.last(checkpoint.origin.clone()).await?.pop() {
                Some(last) if last == checkpoint => return Ok(()),
                _ if !checkpoint.is_signed() => return Err(TrailError::Forged { record }),
                Some(last) if last.count == record => return Err(TrailError::Forged { record }),
                Some(last) if last.count > record => {
                    return Err(TrailError::Missing { from: record + 1, to: last.count });
                }
                Some(last) if earlier.contains(&last) => {}
                Some(last) => {
                    let why = format!(
                        "an anchor has an unchecked checkpoint after record {}",
                        last.count
                    );
                    return Err(TrailError::Unavailable(why));
                }
                None => files::directory(&*self.0, "anchors").await?,
            }
            Ok(files::replace(&*self.0, &file_of(&checkpoint.origin), &checkpoint.line()).await?)
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        Box::pin(async move {
            let name = file_of(&origin);
            let read = files::read(&*self.0, &name).await?.map(|text| serde_json::from_str(&text));
            read.transpose()
                .map(Vec::from_iter)
                .map_err(|why| TrailError::Unavailable(format!("{name}: {why}")))
        })
    }
}

/// A [`FolderAnchor`] for the trails of up to 4,096 other processes.
#[derive(Clone, Debug)]
pub struct Witness {
    folder: FolderAnchor,
    origins: Arc<Mutex<BTreeSet<String>>>,
}

impl Witness {
    /// Creates a witness that uses the folder `anchors` of a storage.
    pub fn new(storage: Arc<dyn Storage>) -> Self {
        Self { folder: FolderAnchor(storage), origins: Arc::default() }
    }
}

impl Anchor for Witness {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            let (mut origins, origin) = (self.origins.lock().await, checkpoint.origin.clone());
            if origins.len() >= ORIGINS_MAX && !origins.contains(&origin) {
                return Err(TrailError::Unavailable(format!(
                    "the witness already anchors {ORIGINS_MAX} trails"
                )));
            }
            self.folder.keep(checkpoint, earlier).await.map(|()| _ = origins.insert(origin))
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        self.folder.last(origin)
    }
}
