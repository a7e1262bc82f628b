//! Small files that are replaced atomically.

use umbel_actors::storage::{OpenMode, Storage, StorageError, StoragePath};

/// Returns the path for a text that the program has made itself.
pub(crate) fn path(text: &str) -> StoragePath {
    text.parse().expect("the path has only fixed names and digits")
}

/// Creates a durable directory, unless it exists.
pub async fn directory(storage: &dyn Storage, name: &str) -> Result<(), StorageError> {
    match storage.create_directory(&path(name)).await {
        Ok(()) | Err(StorageError::AlreadyExists { .. }) => {
            storage.sync_directory(&path(name).parent()).await
        }
        Err(why) => Err(why),
    }
}

/// Returns the first 4 KiB of a file, or `None` if it does not exist.
pub(crate) async fn read(
    storage: &dyn Storage,
    name: &str,
) -> Result<Option<String>, StorageError> {
    match storage.open(&path(name), OpenMode::Existing).await {
        Ok(file) => Ok(Some(String::from_utf8_lossy(&file.read(0, 4096).await?).into_owned())),
        Err(StorageError::NotFound { .. }) => Ok(None),
        Err(why) => Err(why),
    }
}

/// Replaces a file atomically and durably.
pub(crate) async fn replace(
    storage: &dyn Storage,
    name: &str,
    text: &str,
) -> Result<(), StorageError> {
    let new = path(&format!("{name}.new"));
    remove(storage, new.as_str()).await?;
    let file = storage.open(&new, OpenMode::Create).await?;
    file.write_and_sync(0, text.into()).await?;
    storage.rename(&new, &path(name)).await?;
    storage.sync_directory(&new.parent()).await
}

/// Removes a file, if it exists.
pub(crate) async fn remove(storage: &dyn Storage, name: &str) -> Result<(), StorageError> {
    match storage.remove(&path(name)).await {
        Err(StorageError::NotFound { .. }) => Ok(()),
        other => other,
    }
}
