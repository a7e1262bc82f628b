//! The place of one sandbox in the state directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use parking_lot::Mutex;

use super::{Record, SANDBOXES, Store, sync};
use crate::sandboxes::SandboxError;

/// The place of a sandbox's image. It is filled from the end of a hibernation to the end of a resume.
pub(crate) struct Slot {
    pub(crate) store: Arc<Store>,
    id: String,
    /// Whether the sandbox was terminated. An abandoned hibernation must not fill the slot after that.
    is_closed: Mutex<bool>,
}

impl Slot {
    pub(crate) fn new(store: &Arc<Store>, id: &str) -> Arc<Self> {
        Arc::new(Self { store: store.clone(), id: id.into(), is_closed: Mutex::new(false) })
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.store.sandbox_path(&self.id)
    }

    /// Adds the record to an image, moves the image here, and blocks until both are durable.
    pub(crate) fn fill(&self, image: &Path, record: &Record) -> io::Result<()> {
        self.store.change(|| {
            record.write(image)?;
            for entry in fs::read_dir(image)? {
                sync(&entry?.path())?;
            }
            sync(image)?;
            let is_closed = self.is_closed.lock();
            if *is_closed {
                return Err(io::Error::other("the sandbox is terminated"));
            }
            self.rename(image, &self.path())
        })
    }

    /// Removes the image after a resume. Otherwise a crash would silently bring back outdated files.
    pub(crate) async fn empty(self: &Arc<Self>) -> Result<(), SandboxError> {
        self.remove(|_| {}).await
    }

    /// Removes the image, if there is one, and refuses later ones.
    pub(crate) async fn close(self: &Arc<Self>) -> Result<(), SandboxError> {
        self.remove(|is_closed| *is_closed = true).await
    }

    async fn remove(self: &Arc<Self>, then: fn(&mut bool)) -> Result<(), SandboxError> {
        let slot = self.clone();
        let removing = tokio::task::spawn_blocking(move || {
            slot.store.change(|| {
                let mut is_closed = slot.is_closed.lock();
                slot.remove_files().map(|()| then(&mut is_closed))
            })
        });
        let removed = removing.await.map_err(SandboxError::failed)?;
        removed.map_err(|why| SandboxError::Failed(format!("cannot remove the image: {why}")))
    }

    fn remove_files(&self) -> io::Result<()> {
        let (path, removed) = (self.path(), self.store.unfinished().join(&self.id));
        if !path.try_exists()? {
            return Ok(());
        }
        let _ = fs::remove_dir_all(&removed);
        match self.rename(&path, &removed) {
            // The next start removes the rest, if this fails.
            Ok(()) => fs::remove_dir_all(removed).or(Ok(())),
            // A new name can need room, but a termination is the way to get some.
            Err(why) if why.kind() == io::ErrorKind::StorageFull => {
                fs::remove_dir_all(path).and_then(|()| sync(&self.store.root.join(SANDBOXES)))
            }
            Err(why) => Err(why),
        }
    }

    /// Moves an image into or out of the slot. Moves it back if the change cannot be made durable.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        sync(&self.store.root.join(SANDBOXES)).inspect_err(|_| _ = fs::rename(to, from))
    }
}
