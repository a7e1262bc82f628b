//! A storage whose syncs and long writes take time.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::sleep;
use umbel::actors::storage::{Entry, OpenMode, Storage, StorageError, StorageFile, StoragePath};

type Later<T> = BoxFuture<'static, Result<T, StorageError>>;

/// The speed of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pace {
    pub(super) sync: Duration,
    /// The time for each whole 32 KiB of a write. Only a snapshot is that long.
    pub(super) long_write: Duration,
}

/// A storage or one of its files, with a speed.
#[derive(Debug)]
pub(super) struct Paced<T>(pub(super) T, pub(super) Arc<Mutex<Pace>>);

fn after(delay: Duration, operation: Later<()>) -> Later<()> {
    Box::pin(async move {
        if !delay.is_zero() {
            sleep(delay).await;
        }
        operation.await
    })
}

impl<S: Storage> Storage for Paced<S> {
    fn open(&self, path: &StoragePath, mode: OpenMode) -> Later<Arc<dyn StorageFile>> {
        let (file, pace) = (self.0.open(path, mode), self.1.clone());
        Box::pin(async { Ok(Arc::new(Paced(file.await?, pace)) as _) })
    }

    fn create_directory(&self, path: &StoragePath) -> Later<()> {
        self.0.create_directory(path)
    }

    fn list(&self, path: &StoragePath) -> Later<Vec<Entry>> {
        self.0.list(path)
    }

    fn rename(&self, from: &StoragePath, to: &StoragePath) -> Later<()> {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &StoragePath) -> Later<()> {
        self.0.remove(path)
    }

    fn sync_directory(&self, path: &StoragePath) -> Later<()> {
        after(self.1.lock().sync, self.0.sync_directory(path))
    }
}

impl StorageFile for Paced<Arc<dyn StorageFile>> {
    fn read(&self, offset: u64, length: usize) -> Later<Vec<u8>> {
        self.0.read(offset, length)
    }

    fn write(&self, offset: u64, bytes: Vec<u8>) -> Later<()> {
        let delay = self.1.lock().long_write * (bytes.len() >> 15) as u32;
        after(delay, self.0.write(offset, bytes))
    }

    fn append(&self, bytes: Vec<u8>) -> Later<u64> {
        self.0.append(bytes)
    }

    fn length(&self) -> Later<u64> {
        self.0.length()
    }

    fn truncate(&self, length: u64) -> Later<()> {
        self.0.truncate(length)
    }

    fn sync(&self) -> Later<()> {
        after(self.1.lock().sync, self.0.sync())
    }
}
