//! A folder of a simulated disk as a storage of its own.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use umbel_actors::storage::{Entry, OpenMode, Storage, StorageError, StorageFile, StoragePath};
use umbel_agents::trail::__private::files;

use crate::modules::Failure;

type Pending<T> = BoxFuture<'static, Result<T, StorageError>>;

#[derive(Debug)]
pub(super) struct Subfolder {
    disk: Arc<dyn Storage>,
    root: StoragePath,
    trail_lock: Arc<Mutex<()>>,
}

impl Subfolder {
    pub(super) async fn open(disk: Arc<dyn Storage>, name: &str) -> Result<Self, Failure> {
        let root = StoragePath::root().join(name)?;
        files::directory(&*disk, name).await?;
        Ok(Self { disk, root, trail_lock: Arc::default() })
    }

    fn at(&self, path: &StoragePath) -> StoragePath {
        path.names().fold(self.root.clone(), |at, name| {
            at.join(name).expect("the paths of agents are short")
        })
    }
}

impl Storage for Subfolder {
    fn open(&self, path: &StoragePath, mode: OpenMode) -> Pending<Arc<dyn StorageFile>> {
        self.disk.open(&self.at(path), mode)
    }

    fn create_directory(&self, path: &StoragePath) -> Pending<()> {
        self.disk.create_directory(&self.at(path))
    }

    fn list(&self, path: &StoragePath) -> Pending<Vec<Entry>> {
        self.disk.list(&self.at(path))
    }

    fn list_after(&self, path: &StoragePath, after: &str) -> Pending<Vec<Entry>> {
        self.disk.list_after(&self.at(path), after)
    }

    fn rename(&self, from: &StoragePath, to: &StoragePath) -> Pending<()> {
        self.disk.rename(&self.at(from), &self.at(to))
    }

    fn remove(&self, path: &StoragePath) -> Pending<()> {
        self.disk.remove(&self.at(path))
    }

    fn sync_directory(&self, path: &StoragePath) -> Pending<()> {
        self.disk.sync_directory(&self.at(path))
    }

    fn trail_lock(&self) -> Option<Arc<Mutex<()>>> {
        Some(self.trail_lock.clone())
    }
}
