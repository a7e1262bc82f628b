//! The images in the state directory.

use std::path::PathBuf;
use std::sync::Arc;

use super::{ARCHIVE, Image};
use crate::sandboxes::instance::Plan;
use crate::sandboxes::store::{Record, Slot};
use crate::sandboxes::{Keep, SandboxError};

impl Image {
    /// Returns the image that an earlier application has stored.
    pub(crate) fn kept(path: PathBuf, keep: Keep, record: &Record) -> Self {
        Self { keep, loss: None, path, temporary: None, archive_bytes: Some(record.archive_bytes) }
    }

    /// Returns whether the image outlives the application.
    pub(crate) fn is_kept(&self) -> bool {
        self.temporary.is_none()
    }

    /// Returns the files of a memory image, if it has them.
    pub(crate) fn without_memory(&self) -> Option<Self> {
        let (path, archive_bytes) = (self.path.clone(), self.archive_bytes);
        (self.keep == Keep::Memory && self.is_kept()).then_some(Self {
            keep: Keep::Files,
            loss: None,
            path,
            temporary: None,
            archive_bytes,
        })
    }

    /// Moves the image to its slot. After an error it is still a temporary one.
    pub(super) async fn store(
        mut self,
        plan: &Plan,
        slot: &Arc<Slot>,
    ) -> (Self, Result<(), SandboxError>) {
        let Some(mut record) = plan.shared.describe(plan) else {
            return (self, Err(SandboxError::failed("the sandbox is terminated")));
        };
        record.memory_of = (self.keep == Keep::Memory).then(|| slot.store.binary.clone());
        record.notice = self.loss.as_ref().map(ToString::to_string).or(record.notice);
        let slot = slot.clone();
        // The thread owns the image, so that a cancellation cannot remove a part of it during the move.
        let storing = tokio::task::spawn_blocking(move || {
            let stored = self.fill(&slot, record);
            (self, stored.map_err(SandboxError::from))
        });
        match storing.await {
            Ok(stored) => stored,
            Err(why) if why.is_panic() => std::panic::resume_unwind(why.into_panic()),
            // The runtime is ending, and drops this task as well.
            Err(_) => std::future::pending().await,
        }
    }

    fn fill(&mut self, slot: &Slot, mut record: Record) -> std::io::Result<()> {
        record.archive_bytes = self.path.join(ARCHIVE).metadata()?.len();
        slot.fill(&self.path, &record)?;
        let _ = self.temporary.take().map(tempfile::TempDir::keep);
        (self.path, self.archive_bytes) = (slot.path(), Some(record.archive_bytes));
        Ok(())
    }
}
