//! A storage whose syncs take a fixed time on tokio's clock.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use umbel_actors::storage::{
    DirStorage, Entry, OpenMode, Storage, StorageError, StorageFile, StoragePath,
};

type Done<T = ()> = BoxFuture<'static, Result<T, StorageError>>;

/// A storage or one of its files, and the time of a sync.
#[derive(Debug)]
pub(crate) struct SlowDisk<T = DirStorage>(T, Duration);

impl SlowDisk {
    pub(crate) async fn open(directory: PathBuf, sync: Duration) -> Arc<Self> {
        std::fs::create_dir_all(&directory).unwrap();
        Arc::new(Self(DirStorage::open(directory).await.unwrap(), sync))
    }
}

impl Storage for SlowDisk {
    fn open(&self, path: &StoragePath, mode: OpenMode) -> Done<Arc<dyn StorageFile>> {
        let sync = self.1;
        self.0.open(path, mode).map_ok(move |file| Arc::new(SlowDisk(file, sync)) as _).boxed()
    }

    fn create_directory(&self, path: &StoragePath) -> Done {
        self.0.create_directory(path)
    }

    fn list(&self, path: &StoragePath) -> Done<Vec<Entry>> {
        self.0.list(path)
    }

    fn rename(&self, from: &StoragePath, to: &StoragePath) -> Done {
        self.0.rename(from, to)
    }

    fn remove(&self, path: &StoragePath) -> Done {
        self.0.remove(path)
    }

    fn sync_directory(&self, path: &StoragePath) -> Done {
        self.0.sync_directory(path)
    }
}

impl StorageFile for SlowDisk<Arc<dyn StorageFile>> {
    fn read(&self, offset_bytes: u64, length_bytes: usize) -> Done<Vec<u8>> {
        self.0.read(offset_bytes, length_bytes)
    }

    fn write(&self, offset_bytes: u64, bytes: Vec<u8>) -> Done {
        self.0.write(offset_bytes, bytes)
    }

    fn append(&self, bytes: Vec<u8>) -> Done<u64> {
        self.0.append(bytes)
    }

    fn length(&self) -> Done<u64> {
        self.0.length()
    }

    fn truncate(&self, length_bytes: u64) -> Done {
        self.0.truncate(length_bytes)
    }

    fn sync(&self) -> Done {
        let time = self.1;
        async move { tokio::time::sleep(time).await }.map(Ok).boxed()
    }
}
