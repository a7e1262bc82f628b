//! Small files about sessions, in more of them than one folder can list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_actors::storage::{Storage, StorageError};
use umbel_trail::__private::files::{self, path};

/// A file for each of some sessions, named as the session's file.
///
/// The files are in up to 256 subfolders of `FLAT-2`, by the first two digits of their names. Earlier releases
/// wrote them into the folder `FLAT`, where they count until they are replaced or removed.
#[derive(Debug)]
pub(super) struct Marks {
    storage: Arc<dyn Storage>,
    flat: &'static str,
    root: String,
    /// The subfolders whose names are known to be durable.
    folders: Mutex<BTreeSet<String>>,
    problem: Mutex<Option<String>>,
}

impl Marks {
    pub(super) async fn open(
        storage: Arc<dyn Storage>,
        flat: &'static str,
    ) -> Result<Self, StorageError> {
        let root = format!("{flat}-2");
        files::directory(&*storage, &root).await?;
        Ok(Self { storage, flat, root, folders: Mutex::default(), problem: Mutex::default() })
    }

    /// Returns the path of a file, after it has made its folder durable.
    pub(super) async fn prepare(&self, name: &str) -> Result<String, StorageError> {
        let folder = self.folder(name);
        if !self.folders.lock().contains(&folder) {
            files::directory(&*self.storage, &folder).await?;
            self.folders.lock().insert(folder.clone());
        }
        Ok(format!("{folder}/{name}"))
    }

    /// Reads all files, and returns by their names what `parse` makes of each name and text.
    ///
    /// A flat folder that is too full to be listed must not hide the others. It becomes the [problem](Self::problem).
    pub(super) async fn read<T>(
        &self,
        parse: impl Fn(&str, &str) -> Option<T>,
    ) -> Result<Vec<T>, StorageError> {
        let mut found = BTreeMap::new();
        let problem = match self.read_folder(self.flat, &parse, &mut found).await {
            Ok(()) | Err(StorageError::NotFound { .. }) => None,
            Err(StorageError::TooManyEntries { path, max }) => {
                let problem = format!(
                    "the folder {path} has more than {max} files, so they are ignored; divide them \
                     among the subfolders of {}, as the manual's page on operating agents shows",
                    self.root
                );
                tracing::warn!(target: "umbel::agent", "{problem}");
                Some(problem)
            }
            Err(why) => return Err(why),
        };
        *self.problem.lock() = problem;
        let entries = self.storage.list(&path(&self.root)).await?;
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

    /// Returns the reason why the last read has left files out.
    pub(super) fn problem(&self) -> Option<String> {
        self.problem.lock().clone()
    }

    /// Removes a file. A power loss can bring it back.
    pub(super) async fn remove(&self, name: &str) -> Result<(), StorageError> {
        files::remove(&*self.storage, &format!("{}/{name}", self.folder(name))).await?;
        self.remove_flat(name).await
    }

    /// Removes the file that an earlier release has written. A power loss can bring it back.
    pub(super) async fn remove_flat(&self, name: &str) -> Result<(), StorageError> {
        files::remove(&*self.storage, &format!("{}/{name}", self.flat)).await
    }

    /// Removes a file durably, and its unfinished replacement.
    pub(super) async fn erase(&self, name: &str) -> Result<(), StorageError> {
        self.remove(&format!("{name}.new")).await?;
        self.remove(name).await?;
        for folder in [self.flat, &self.folder(name)] {
            match self.storage.sync_directory(&path(folder)).await {
                Ok(()) | Err(StorageError::NotFound { .. }) => {}
                Err(why) => return Err(why),
            }
        }
        Ok(())
    }

    fn folder(&self, name: &str) -> String {
        format!("{}/{name:.2}", self.root)
    }
}
