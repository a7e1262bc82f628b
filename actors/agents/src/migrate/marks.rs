//! The markers and dates of version 1, which lie in one flat folder each.

use std::collections::BTreeMap;

use umbel_actors::storage::{Entry, Storage, StorageError};

use crate::trail::files::{self, path};

/// The end by which the name of the current folder differs from that of the flat one.
const VERSION_2: &str = "-2";

/// Moves the files of the flat folder into the subfolders of `root`, which `subfolder` chooses by their names.
///
/// Holds one page of names at a time. Each file moves atomically, so a later call continues one that was killed.
///
/// Returns a problem if the folder is too full for a storage that lists no pages, because that must not hide the
/// other files.
pub(crate) async fn divide(
    storage: &dyn Storage,
    root: &str,
    subfolder: fn(&str, &str) -> String,
) -> Result<Option<String>, StorageError> {
    let flat = root.strip_suffix(VERSION_2).expect("the folder has version 2");
    let mut after = String::new();
    loop {
        let page = match storage.list_after(&path(flat), &after).await {
            Ok(page) => page,
            Err(StorageError::NotFound { .. }) => return Ok(None),
            Err(StorageError::TooManyEntries { max, .. }) => {
                let problem = format!(
                    "the folder {flat} has more than {max} files, which this storage cannot list, so they are \
                     ignored; implement `Storage::list_after` for it, and restart"
                );
                tracing::warn!(target: "umbel::agent", "{problem}");
                return Ok(Some(problem));
            }
            Err(why) => return Err(why),
        };
        let Some(last) = page.last() else { return Ok(None) };
        after.clone_from(&last.name);
        move_page(storage, flat, page, root, subfolder).await?;
    }
}

/// Moves the marks among `entries` durably out of the folder `flat`.
async fn move_page(
    storage: &dyn Storage,
    flat: &str,
    entries: Vec<Entry>,
    root: &str,
    subfolder: fn(&str, &str) -> String,
) -> Result<(), StorageError> {
    let mut folders = BTreeMap::<String, Vec<String>>::new();
    for entry in entries {
        // The name of a mark is a digest. Any other file is not Umbel's.
        let start = entry.name.as_bytes().get(..2);
        let is_mark = start.is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
        if is_mark && !entry.is_directory {
            folders.entry(subfolder(root, &entry.name)).or_default().push(entry.name);
        }
    }
    for (folder, names) in folders {
        files::directory(storage, &folder).await?;
        for name in names {
            move_unless_replaced(storage, &format!("{flat}/{name}"), &format!("{folder}/{name}"))
                .await?;
        }
        storage.sync_directory(&path(&folder)).await?;
        storage.sync_directory(&path(flat)).await?;
    }
    Ok(())
}

/// Moves a file. If the target exists, that is the later one, and the file is removed.
async fn move_unless_replaced(
    storage: &dyn Storage,
    from: &str,
    to: &str,
) -> Result<(), StorageError> {
    if files::read(storage, to).await?.is_some() {
        return files::remove(storage, from).await;
    }
    match storage.rename(&path(from), &path(to)).await {
        // Another node has moved it.
        Err(StorageError::NotFound { .. }) => Ok(()),
        other => other,
    }
}
