//! A storage in a directory of the operating system.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::spawn_blocking;

use super::error::{Fate, Mismatch, StorageError};
use super::{ENTRIES_MAX, Entry, OpenMode, Storage, StorageFile, StoragePath};

mod file;

use file::DirFile;

/// A storage in a directory. The directory is locked while the storage or one of its files is open.
///
/// There are two locks: one on the directory, and one on the file `.lock:umbel` in it, which also
/// works between machines that mount the directory over NFS. Do not remove that file while the
/// storage is open. If the file system cannot lock it, a warning is logged. Then make sure that no
/// other machine uses the directory. Windows has only the lock of the file, whose name has the
/// character DEL instead of the colon there.
///
/// Files and directories are created with permissions for their owner only. Other programs that can
/// write to the directory are trusted: the storage follows symbolic links in it.
///
/// Each operation runs on one of tokio's threads for blocking work, so a tokio runtime is needed.
#[derive(Clone, Debug)]
pub struct DirStorage {
    root: Arc<Root>,
}

/// The locked directory.
#[derive(Debug)]
struct Root {
    path: PathBuf,
    /// The open files that hold the locks. The operating system releases a lock when the last
    /// process that has its file open ends, even after a crash.
    locks: Vec<File>,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "locks have no identity"))]
    is_identity_taken: AtomicBool,
    trail_lock: Arc<tokio::sync::Mutex<()>>,
}

impl Drop for Root {
    fn drop(&mut self) {
        // A child process that is just starting has copies of the handles, so closing them is not enough.
        for lock in self.locks.iter().rev() {
            let _ = lock.unlock();
        }
    }
}

impl DirStorage {
    /// Opens a directory. Creates it and its parents if they are missing.
    ///
    /// # Errors
    /// - [`StorageError::InUse`] if another storage uses the directory
    /// - [`StorageError::Mismatch`] if the path is a file
    /// - [`StorageError::Full`] or [`StorageError::Failed`]
    pub async fn open(root: impl Into<PathBuf>) -> Result<Self, StorageError> {
        let path = root.into();
        let shown = path.display().to_string();
        let opened = blocking(shown.clone(), "opened", move || {
            let failed = |why| StorageError::from_io(shown.clone(), "opened", Fate::Unknown, why);
            make_private(&path).map_err(failed)?;
            let locks = lock(&path).map_err(|why| match why {
                fs::TryLockError::WouldBlock => StorageError::InUse { path: shown.clone() },
                fs::TryLockError::Error(why) => failed(why),
            })?;
            Ok(Root { path, locks, is_identity_taken: false.into(), trail_lock: Arc::default() })
        });
        Ok(Self { root: Arc::new(opened.await?) })
    }

    /// Returns the path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.root.path
    }

    fn at(&self, path: &StoragePath) -> PathBuf {
        let mut at = self.root.path.clone();
        at.extend(path.names());
        at
    }

    /// Runs a blocking operation on another thread. Keeps the directory locked meanwhile, and adds
    /// the path to errors.
    fn run<T: Send + 'static>(
        &self,
        path: &StoragePath,
        doing: &'static str,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, StorageError>> {
        let (root, path) = (self.root.clone(), path.to_string());
        async move {
            let name = path.clone();
            blocking(name, doing, move || {
                let _root = root;
                work().map_err(|why| StorageError::from_io(path, doing, Fate::Unchanged, why))
            })
            .await
        }
        .boxed()
    }
}

impl Storage for DirStorage {
    fn trail_lock(&self) -> Option<Arc<tokio::sync::Mutex<()>>> {
        Some(self.root.trail_lock.clone())
    }

    #[cfg(target_os = "linux")]
    fn take_lock_identity(&self) -> Option<String> {
        use std::os::unix::fs::MetadataExt;
        use std::sync::atomic::Ordering;

        if self.root.is_identity_taken.swap(true, Ordering::Relaxed) {
            return None;
        }
        let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        // A container may hide the file behind an empty one.
        let boot = boot.split_whitespace().next()?;
        // The kernel gives these numbers to no other directory while this one is open.
        let directory = self.root.locks.first()?.metadata().ok()?;
        Some(format!("{boot}/{}/{}", directory.dev(), directory.ino()))
    }

    fn open(
        &self,
        path: &StoragePath,
        mode: OpenMode,
    ) -> BoxFuture<'static, Result<Arc<dyn StorageFile>, StorageError>> {
        if path.is_root() {
            return refused(path, Mismatch::Directory);
        }
        let (at, root, name) = (self.at(path), self.root.clone(), path.to_string());
        self.run(path, "opened", move || {
            let mut options = OpenOptions::new();
            options.read(true).write(true);
            match mode {
                OpenMode::Existing => &mut options,
                OpenMode::Create => options.create(true),
                OpenMode::New => options.create_new(true),
            };
            private(&mut options);
            let file: Arc<dyn StorageFile> = Arc::new(DirFile::new(options.open(at)?, name, root));
            Ok(file)
        })
    }

    fn create_directory(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>> {
        let at = self.at(path);
        self.run(path, "created", move || private_directory().create(at))
    }

    fn list(&self, path: &StoragePath) -> BoxFuture<'static, Result<Vec<Entry>, StorageError>> {
        let at = self.at(path);
        let listed = self.run(path, "listed", move || {
            let mut entries = Vec::new();
            for entry in fs::read_dir(at)? {
                entries.extend(nameable(&entry?)?);
                if entries.len() > ENTRIES_MAX {
                    return Ok(None);
                }
            }
            entries.sort_unstable();
            Ok(Some(entries))
        });
        let path = path.to_string();
        async move { listed.await?.ok_or(StorageError::TooManyEntries { path, max: ENTRIES_MAX }) }
            .boxed()
    }

    fn list_after(
        &self,
        path: &StoragePath,
        after: &str,
    ) -> BoxFuture<'static, Result<Vec<Entry>, StorageError>> {
        let at = self.at(path);
        let after = after.to_owned();
        self.run(path, "listed", move || {
            // The operating system lists in any order, so each page reads the whole directory.
            let mut first = BTreeSet::new();
            for entry in fs::read_dir(at)? {
                first.extend(nameable(&entry?)?.filter(|it| it.name > after));
                if first.len() > ENTRIES_MAX {
                    first.pop_last();
                }
            }
            Ok(Vec::from_iter(first))
        })
    }

    fn rename(
        &self,
        from: &StoragePath,
        to: &StoragePath,
    ) -> BoxFuture<'static, Result<(), StorageError>> {
        let (old, new) = (self.at(from), self.at(to));
        self.run(from, "renamed", move || {
            let is_directory = |path| fs::symlink_metadata(path).map(|found| found.is_dir());
            if is_directory(&old)? || is_directory(&new).unwrap_or(false) {
                return Err(io::ErrorKind::IsADirectory.into());
            }
            fs::rename(old, new)
        })
    }

    fn remove(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>> {
        if path.is_root() {
            return refused(path, Mismatch::Root);
        }
        let at = self.at(path);
        self.run(path, "removed", move || {
            if fs::symlink_metadata(&at)?.is_dir() {
                fs::remove_dir(at)
            } else {
                fs::remove_file(at)
            }
        })
    }

    fn sync_directory(&self, path: &StoragePath) -> BoxFuture<'static, Result<(), StorageError>> {
        let (at, name) = (self.at(path), path.to_string());
        let synced = self.run(path, "synced", move || {
            if !fs::metadata(&at)?.is_dir() {
                return Err(io::ErrorKind::NotADirectory.into());
            }
            Ok(sync_names(&at))
        });
        async move {
            synced.await?.map_err(|source| StorageError::SyncFailed { path: name, source })
        }
        .boxed()
    }
}

/// Returns `None` for an entry with an invalid name, and for a socket or the like. Those belong to other programs.
fn nameable(entry: &fs::DirEntry) -> io::Result<Option<Entry>> {
    let kind = entry.file_type()?;
    let Ok(name) = entry.file_name().into_string() else { return Ok(None) };
    let is_ours = name.parse::<StoragePath>().is_ok() && (kind.is_file() || kind.is_dir());
    Ok(is_ours.then_some(Entry { name, is_directory: kind.is_dir() }))
}

fn refused<T: Send + 'static>(
    path: &StoragePath,
    mismatch: Mismatch,
) -> BoxFuture<'static, Result<T, StorageError>> {
    let error = StorageError::Mismatch { path: path.to_string(), mismatch };
    async move { Err(error) }.boxed()
}

/// Runs a blocking operation on another thread. If the runtime shuts down before the thread reports
/// a result, the state of the data is unknown.
async fn blocking<T: Send + 'static>(
    path: String,
    doing: &'static str,
    work: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
) -> Result<T, StorageError> {
    match spawn_blocking(work).await {
        Ok(done) => done,
        Err(why) => {
            let source = io::Error::other(why);
            Err(StorageError::Failed { path, doing, fate: Fate::Unknown, source })
        }
    }
}

/// Creates a directory and its missing parents, and makes them durable.
fn make_private(path: &Path) -> io::Result<()> {
    let above = path.ancestors().filter(|above| !above.as_os_str().is_empty());
    let missing: Vec<_> = above.take_while(|above| !above.exists()).collect();
    for path in missing.into_iter().rev() {
        match private_directory().create(path) {
            // Another process was faster.
            Err(why) if why.kind() == io::ErrorKind::AlreadyExists => {}
            made => made?,
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_names(parent.unwrap_or(Path::new(".")))?;
    }
    if path.is_dir() { Ok(()) } else { Err(io::ErrorKind::NotADirectory.into()) }
}

#[cfg(unix)]
fn private(options: &mut OpenOptions) {
    use std::os::unix::fs::OpenOptionsExt;
    options.mode(0o600);
}

#[cfg(not(unix))]
fn private(_: &mut OpenOptions) {}

fn private_directory() -> fs::DirBuilder {
    #[cfg_attr(not(unix), expect(unused_mut, reason = "modes are Unix's"))]
    let mut builder = fs::DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder
}

#[cfg(unix)]
fn sync_names(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

/// Does nothing. Without Unix, a directory cannot be opened like a file, and the file system makes
/// its names durable by itself.
#[cfg(not(unix))]
fn sync_names(_: &Path) -> io::Result<()> {
    Ok(())
}

/// A file that is only locked. Its name is not a valid [`StoragePath`], so no storage lists or
/// opens it.
const LOCK_FILE: &str = if cfg!(unix) { ".lock:umbel" } else { ".lock\x7fumbel" };

/// Locks the directory and a file in it. The file could be removed, and other programs may lock
/// only the directory. But over NFS, the lock of a directory is visible only on its own machine.
#[cfg(unix)]
fn lock(directory: &Path) -> Result<Vec<File>, fs::TryLockError> {
    let itself = File::open(directory).map_err(fs::TryLockError::Error)?;
    itself.try_lock()?;
    match lock_file(directory) {
        Ok(file) => Ok(vec![itself, file]),
        Err(fs::TryLockError::WouldBlock) => Err(fs::TryLockError::WouldBlock),
        Err(fs::TryLockError::Error(why)) => {
            tracing::warn!(
                target: "umbel", directory = %directory.display(), %why,
                "cannot lock the directory for other machines: make sure that none of them uses it"
            );
            Ok(vec![itself])
        }
    }
}

/// Locks a file in the directory, since these systems cannot lock the directory itself.
#[cfg(not(unix))]
fn lock(directory: &Path) -> Result<Vec<File>, fs::TryLockError> {
    Ok(vec![lock_file(directory)?])
}

fn lock_file(directory: &Path) -> Result<File, fs::TryLockError> {
    // Opened for writing, because NFS refuses the lock otherwise.
    let mut options = OpenOptions::new();
    private(options.read(true).write(true).create(true));
    let file = options.open(directory.join(LOCK_FILE)).map_err(fs::TryLockError::Error)?;
    file.try_lock()?;
    Ok(file)
}
