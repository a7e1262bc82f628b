//! Small files about sessions, in more of them than one folder can list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_actors::storage::{Storage, StorageError};

use crate::migrate;
use crate::trail::files::{self, path};

/// A file for each of some sessions, named as the session's file.
///
/// The files are in up to 256 subfolders, by the first two digits of their names.
#[derive(Debug)]
pub(super) struct Marks {
    storage: Arc<dyn Storage>,
    root: &'static str,
    /// The subfolders whose names are known to be durable.
    folders: Mutex<BTreeSet<String>>,
    /// The reason why files of an old format are left out.
    pub(super) problem: Option<String>,
}

impl Marks {
    pub(super) async fn open(
        storage: Arc<dyn Storage>,
        root: &'static str,
    ) -> Result<Self, StorageError> {
        files::directory(&*storage, root).await?;
        let problem = migrate::divide(&*storage, root, subfolder).await?;
        Ok(Self { storage, root, folders: Mutex::default(), problem })
    }

    /// Returns the path of a file, after it has made its folder durable.
    pub(super) async fn prepare(&self, name: &str) -> Result<String, StorageError> {
        let folder = subfolder(self.root, name);
        if !self.folders.lock().contains(&folder) {
            files::directory(&*self.storage, &folder).await?;
            self.folders.lock().insert(folder.clone());
        }
        Ok(format!("{folder}/{name}"))
    }

    /// Reads all files, and returns by their names what `parse` makes of each name and text.
    pub(super) async fn read<T>(
        &self,
        parse: impl Fn(&str, &str) -> Option<T>,
    ) -> Result<Vec<T>, StorageError> {
        let mut found = BTreeMap::new();
        let entries = self.storage.list(&path(self.root)).await?;
        for folder in entries.iter().filter(|it| it.is_directory) {
            self.read_folder(&format!("{}/{}", self.root, folder.name), &parse, &mut found).await?;
        }
        Ok(found.into_values().collect())
    }

    async fn read_folder<T>(
        &self,
        folder: &str,
        parse: impl Fn(&str, &str) -> Option<T>,
        found: &mut BTreeMap<String, T>,
    ) -> Result<(), StorageError> {
        for entry in self.storage.list(&path(folder)).await? {
            let text = files::read(&*self.storage, &format!("{folder}/{}", entry.name)).await?;
            let value = text.and_then(|it| parse(&entry.name, &it));
            found.extend(value.map(|it| (entry.name, it)));
        }
        Ok(())
    }

    /// Removes a file. A power loss can bring it back.
    pub(super) async fn remove(&self, name: &str) -> Result<(), StorageError> {
        files::remove(&*self.storage, &format!("{}/{name}", subfolder(self.root, name))).await
    }

    /// Removes a file durably, and its unfinished replacement.
    pub(super) async fn erase(&self, name: &str) -> Result<(), StorageError> {
        self.remove(&format!("{name}.new")).await?;
        self.remove(name).await?;
        match self.storage.sync_directory(&path(&subfolder(self.root, name))).await {
            Err(StorageError::NotFound { .. }) => Ok(()),
            other => other,
        }
    }
}

fn subfolder(root: &str, name: &str) -> String {
    format!("{root}/{name:.2}")
}
