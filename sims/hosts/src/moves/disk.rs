//! A directory whose syncs are slow, as on a busy network volume.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use umbel::actors::storage::{Entry, OpenMode, Storage, StorageError, StorageFile, StoragePath};

type Operation<T> = Pin<Box<dyn Future<Output = Result<T, StorageError>> + Send>>;

/// A storage that adds a delay to each sync of another one.
#[derive(Debug)]
pub(super) struct SlowDisk<S> {
    pub(super) inner: S,
    pub(super) delay: Duration,
}

impl<S: Storage> Storage for SlowDisk<S> {
    fn open(&self, path: &StoragePath, mode: OpenMode) -> Operation<Arc<dyn StorageFile>> {
        let (opened, delay) = (self.inner.open(path, mode), self.delay);
        Box::pin(async move {
            let file = SlowFile { inner: opened.await?, delay, turn: Arc::default() };
            Ok(Arc::new(file) as Arc<dyn StorageFile>)
        })
    }

    fn create_directory(&self, path: &StoragePath) -> Operation<()> {
        self.inner.create_directory(path)
    }

    fn list(&self, path: &StoragePath) -> Operation<Vec<Entry>> {
        self.inner.list(path)
    }

    fn rename(&self, from: &StoragePath, to: &StoragePath) -> Operation<()> {
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &StoragePath) -> Operation<()> {
        self.inner.remove(path)
    }

    fn sync_directory(&self, path: &StoragePath) -> Operation<()> {
        delayed(self.delay, self.inner.sync_directory(path))
    }
}

#[derive(Debug)]
struct SlowFile {
    inner: Arc<dyn StorageFile>,
    delay: Duration,
    /// Keeps an operation from overtaking a delayed sync.
    turn: Arc<Mutex<()>>,
}

impl SlowFile {
    fn in_turn<T: 'static>(&self, operation: Operation<T>) -> Operation<T> {
        let turn = self.turn.clone();
        Box::pin(async move {
            let _turn = turn.lock().await;
            operation.await
        })
    }
}

impl StorageFile for SlowFile {
    fn read(&self, offset_bytes: u64, length_bytes: usize) -> Operation<Vec<u8>> {
        self.in_turn(self.inner.read(offset_bytes, length_bytes))
    }

    fn write(&self, offset_bytes: u64, bytes: Vec<u8>) -> Operation<()> {
        self.in_turn(self.inner.write(offset_bytes, bytes))
    }

    fn append(&self, bytes: Vec<u8>) -> Operation<u64> {
        self.in_turn(self.inner.append(bytes))
    }

    fn length(&self) -> Operation<u64> {
        self.in_turn(self.inner.length())
    }

    fn truncate(&self, length_bytes: u64) -> Operation<()> {
        self.in_turn(self.inner.truncate(length_bytes))
    }

    fn sync(&self) -> Operation<()> {
        self.in_turn(delayed(self.delay, self.inner.sync()))
    }
}

fn delayed(delay: Duration, sync: Operation<()>) -> Operation<()> {
    Box::pin(async move {
        tokio::time::sleep(delay).await;
        sync.await
    })
}
