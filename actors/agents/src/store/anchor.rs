//! The anchor of a node's trail among the sessions, which outlast the node's folder.

use std::sync::Arc;

use crate::trail::replaced;
use crate::trail::{Anchor, Checkpoint, TrailError};

use super::{SessionLog, SessionStore};
use crate::BoxFuture;

const FORMAT: &str = "umbel-trail-anchor 1\n";

/// A journal with the last checkpoint of one node.
pub(crate) struct SessionAnchor {
    store: Arc<dyn SessionStore>,
    name: String,
    /// A second reader would fence the first one's write.
    turn: tokio::sync::Mutex<()>,
}

impl SessionAnchor {
    /// Creates the anchor of the one trail that has this name.
    pub(crate) fn new(store: Arc<dyn SessionStore>, trail: &str) -> Self {
        Self { store, name: format!("~trail/{trail}"), turn: tokio::sync::Mutex::default() }
    }

    /// Returns the journal and its checkpoint. One of another origin is the evidence of a lost trail.
    async fn open(
        &self,
        origin: &str,
    ) -> Result<(Box<dyn SessionLog>, Option<Checkpoint>), TrailError> {
        let (log, records) = self.store.open(&self.name).await.map_err(unavailable)?;
        let read = |record: &String| {
            let last = record.strip_prefix(FORMAT).and_then(|it| serde_json::from_str(it).ok());
            last.ok_or_else(|| unavailable(format!("the anchor {:?} is invalid", self.name)))
        };
        match records.last().map(read).transpose()? {
            Some(Checkpoint { origin: other, count, .. }) if other != origin => {
                Err(replaced(count, &self.name))
            }
            last => Ok((log, last)),
        }
    }
}

impl Anchor for SessionAnchor {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            let _turn = self.turn.lock().await;
            let (mut log, last) = self.open(&checkpoint.origin).await?;
            if let Some(last) = last.filter(|it| !earlier.contains(it)) {
                return Err(TrailError::Forged { record: last.count });
            }
            let json = serde_json::to_string(&checkpoint).expect("a checkpoint is JSON");
            log.replace(format!("{FORMAT}{json}")).await.map_err(unavailable)?;
            log.rest(None).await.map_err(unavailable)
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        Box::pin(async move {
            let _turn = self.turn.lock().await;
            Ok(Vec::from_iter(self.open(&origin).await?.1))
        })
    }
}

fn unavailable(why: impl ToString) -> TrailError {
    TrailError::Unavailable(why.to_string())
}
