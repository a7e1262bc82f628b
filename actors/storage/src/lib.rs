//! An interface to files for durable data. A simulation can implement it to lose, tear and fail
//! writes.
//!
//! Code that needs storage takes an `Arc<dyn Storage>`. [`DirStorage`] uses a directory of the
//! operating system. `umbel-sims` has a simulated disk that injects failures.
//!
//! ```
//! use std::sync::Arc;
//! use umbel::actors::storage::{DirStorage, OpenMode, Storage, StorageError, StoragePath};
//!
//! /// Replaces a small file atomically, even if the machine fails meanwhile.
//! async fn replace(storage: &dyn Storage, path: &StoragePath, content: &[u8])
//!     -> Result<(), StorageError>
//! {
//!     let new = path.with_suffix(".new").expect("the name is short");
//!     let file = storage.open(&new, OpenMode::Create).await?;
//!     file.truncate(0).await?;
//!     file.write(0, content.to_vec()).await?;
//!     file.sync().await?;                                // first the content
//!     storage.rename(&new, path).await?;
//!     storage.sync_directory(&path.parent()).await       // then the name
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let directory = std::env::temp_dir().join(format!("snapshots-{}", std::process::id()));
//! # std::fs::create_dir(&directory)?;
//! let storage: Arc<dyn Storage> = Arc::new(DirStorage::open(&directory).await?);
//! let path: StoragePath = "snapshot".parse()?;
//! replace(&*storage, &path, b"one").await?;
//! replace(&*storage, &path, b"two").await?;
//! let file = storage.open(&path, OpenMode::Existing).await?;
//! assert_eq!(file.read(0, 100).await?, b"two");
//! # std::fs::remove_dir_all(directory)?;
//! # Ok(())
//! # }
//! ```
//!
//! [`Journal`] is a log of records on top of this interface.
//!
//! # Durability
//! Written data is visible to every later read, also after a restart of the process. A power loss
//! can destroy it until [`StorageFile::sync`] has returned: until then, each write may be kept,
//! lost or torn, in any order.
//!
//! A *name* that was created, replaced or removed is durable after a sync of its directory, if the
//! names of the directories above are durable, too.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

mod dir;
mod error;
mod journal;
mod path;

pub use dir::DirStorage;
pub use error::{Fate, Mismatch, StorageError};
pub use journal::{
    JOURNAL_BYTES_MAX, Journal, JournalError, JournalOptions, RECORD_BYTES_MAX, Replayed,
};
pub use path::{StoragePath, StoragePathError};

/// Maximum number of entries of a directory that [`Storage::list`] can return.
pub const ENTRIES_MAX: usize = 65_536;

/// Files and directories below a root.
///
/// The futures are `'static` and do nothing before the first poll. If a future is dropped while its
/// operation runs, the operation may still take place, completely or partly. It never takes place
/// after an operation that was started later on the same [`StorageFile`].
pub trait Storage: fmt::Debug + Send + Sync + 'static {
    /// Opens a file for reading and writing. Its directory must exist.
    ///
    /// # Errors
    /// - [`StorageError::NotFound`] if the directory does not exist, or the file with
    ///   [`OpenMode::Existing`]
    /// - [`StorageError::AlreadyExists`] if the file exists, with [`OpenMode::New`]
    /// - [`StorageError::Mismatch`] if the path is a directory
    /// - [`StorageError::Full`] or [`StorageError::Failed`]
    fn open(
        &self,
        path: &StoragePath,
        mode: OpenMode,
    ) -> BoxFuture<'static, Result<Arc<dyn StorageFile>, StorageError>>;

    /// Creates a directory. Its parent directory must exist.
    ///
    /// # Errors
    /// Returns [`StorageError::NotFound`], [`StorageError::AlreadyExists`],
    /// [`StorageError::Mismatch`], [`StorageError::Full`] or [`StorageError::Failed`]. No directory
    /// was created then.
    fn create_directory(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Returns the entries of a directory, sorted by name. Skips entries that [`StoragePath`]
    /// cannot name, and those that are neither files nor directories.
    ///
    /// # Errors
    /// - [`StorageError::NotFound`] if the directory does not exist
    /// - [`StorageError::Mismatch`] if the path is a file
    /// - [`StorageError::TooManyEntries`] if there are more than [`ENTRIES_MAX`] entries
    /// - [`StorageError::Failed`]
    fn list(&self, path: &StoragePath) -> BoxFuture<'static, Result<Vec<Entry>, StorageError>>;

    /// Returns a page of [`list`](Self::list): the first entries whose names sort after `after`, and at most
    /// [`ENTRIES_MAX`] of them. Pass `""` first, and then the last name of each page, until a page is empty.
    ///
    /// [`DirStorage`] lists a directory of any size in this way. A storage that wraps another one should pass
    /// the call on, because the default calls `list`.
    ///
    /// # Errors
    /// Returns the errors of `list`. Only the default returns [`StorageError::TooManyEntries`].
    fn list_after(
        &self,
        path: &StoragePath,
        after: &str,
    ) -> BoxFuture<'static, Result<Vec<Entry>, StorageError>> {
        let listed = self.list(path);
        let after = after.to_owned();
        Box::pin(async move {
            let mut entries = listed.await?;
            entries.retain(|it| it.name > after);
            Ok(entries)
        })
    }

    /// Renames a file. Replaces the file that has the new name, if there is one.
    ///
    /// The replacement is atomic: at any time, also after a power loss, the name refers to either
    /// the old or the new file. Open files stay open.
    ///
    /// # Errors
    /// - [`StorageError::NotFound`] if the file or the new directory does not exist
    /// - [`StorageError::Mismatch`] if either path is a directory
    /// - [`StorageError::Full`] or [`StorageError::Failed`]
    fn rename(
        &self,
        from: &StoragePath,
        to: &StoragePath,
    ) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Removes a file or an empty directory. An open file stays usable until it is dropped.
    ///
    /// # Errors
    /// - [`StorageError::NotFound`] if there is no such file or directory
    /// - [`StorageError::Mismatch`] for the root, and for a directory that is not empty
    /// - [`StorageError::Failed`]
    fn remove(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Makes the names in a directory durable: everything that was created, renamed or removed in
    /// it.
    ///
    /// # Errors
    /// Returns [`StorageError::NotFound`], [`StorageError::Mismatch`] or
    /// [`StorageError::SyncFailed`].
    fn sync_directory(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Returns the identity of the exclusive lock that this storage holds, to the first caller only.
    ///
    /// If two calls in any processes return the same text, the storage of the earlier call was closed before the
    /// later one. A copy of the files has another identity.
    #[doc(hidden)]
    fn take_lock_identity(&self) -> Option<String> {
        None
    }

    /// Returns the lock for the writer of the audit trail. All handles of one storage share it.
    #[doc(hidden)]
    fn trail_lock(&self) -> Option<Arc<tokio::sync::Mutex<()>>> {
        None
    }
}

/// An open file.
///
/// Its operations run one after the other, in the order in which their futures were first polled.
/// Use only one handle to write a file: operations of two handles have no order.
pub trait StorageFile: fmt::Debug + Send + Sync + 'static {
    /// Reads up to `length_bytes` bytes from `offset_bytes` on. Returns fewer bytes only at the end
    /// of the file, and none beyond it. Allocates memory only for the bytes that exist.
    ///
    /// # Errors
    /// Returns [`StorageError::Failed`].
    fn read(
        &self,
        offset_bytes: u64,
        length_bytes: usize,
    ) -> BoxFuture<'static, Result<Vec<u8>, StorageError>>;

    /// Writes `bytes` at `offset_bytes`. If that is beyond the end of the file, the gap reads as
    /// zeros.
    ///
    /// # Errors
    /// Returns [`StorageError::Full`] or [`StorageError::Failed`]. Its [`Fate`] tells how much was
    /// written. The rest of the file is unchanged.
    fn write(
        &self,
        offset_bytes: u64,
        bytes: Vec<u8>,
    ) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Appends `bytes` to the file, and returns the offset at which they start.
    ///
    /// # Errors
    /// Returns the same errors as [`write`](Self::write).
    fn append(&self, bytes: Vec<u8>) -> BoxFuture<'static, Result<u64, StorageError>>;

    /// Returns the length of the file, in bytes.
    ///
    /// # Errors
    /// Returns [`StorageError::Failed`].
    fn length(&self) -> BoxFuture<'static, Result<u64, StorageError>>;

    /// Sets the length of the file. A shorter file loses its end. A longer one is filled with
    /// zeros.
    ///
    /// # Errors
    /// Returns [`StorageError::Full`] or [`StorageError::Failed`].
    fn truncate(&self, length_bytes: u64) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Makes the content and the length of the file durable. For its name, call
    /// [`Storage::sync_directory`].
    ///
    /// # Errors
    /// Returns [`StorageError::SyncFailed`]. From then on, every sync of this handle fails, even if
    /// the future of the first failed sync was dropped. Operating systems discard data that they
    /// could not write, so a later successful sync would prove nothing.
    fn sync(&self) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Does a [`write`](Self::write) and, if that succeeds, a [`sync`](Self::sync). [`DirStorage`] wakes a
    /// thread once for both, which takes more processor time than the write itself.
    ///
    /// # Errors
    /// Returns the error of either operation.
    fn write_and_sync(
        &self,
        offset_bytes: u64,
        bytes: Vec<u8>,
    ) -> BoxFuture<'static, Result<(), StorageError>> {
        let (write, sync) = (self.write(offset_bytes, bytes), self.sync());
        Box::pin(async {
            write.await?;
            sync.await
        })
    }

    /// Does a [`write_and_sync`](Self::write_and_sync) of `data` and, if that succeeds, a [`write`](Self::write) of
    /// `mark`. Each argument is a pair of an offset and bytes. Returns whether the mark was written.
    ///
    /// The mark is not synced. It may be written even after the future was dropped.
    ///
    /// # Errors
    /// Returns the error of `write_and_sync`.
    fn write_sync_and_mark(
        &self,
        data: (u64, Vec<u8>),
        mark: (u64, Vec<u8>),
    ) -> BoxFuture<'static, Result<bool, StorageError>> {
        let (synced, marked) = (self.write_and_sync(data.0, data.1), self.write(mark.0, mark.1));
        Box::pin(async {
            synced.await?;
            Ok(marked.await.is_ok())
        })
    }
}

/// The treatment of existing and missing files by [`Storage::open`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file. Fails if it is missing.
    Existing,
    /// Opens a file, and creates it if it is missing.
    Create,
    /// Creates a file. Fails if it exists.
    New,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The name, without the path of the directory.
    pub name: String,
    /// True for a directory, false for a file.
    pub is_directory: bool,
}
