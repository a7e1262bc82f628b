use std::fmt;
use std::io;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The reason why an operation on a [`Storage`](crate::Storage) failed, and the state of
/// the data.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum StorageError {
    /// The file or directory, or its parent directory, does not exist. Nothing has changed.
    #[error("`{path}` or its directory does not exist")]
    NotFound {
        /// The path that was not found.
        path: String,
    },
    /// A file or directory with this name exists. Nothing has changed.
    #[error("`{path}` already exists")]
    AlreadyExists {
        /// The existing path.
        path: String,
    },
    /// The path is not of the kind that the operation needs. Nothing has changed.
    #[error("`{path}` {mismatch}")]
    Mismatch {
        /// The path.
        path: String,
        /// The difference from what the operation needs.
        mismatch: Mismatch,
    },
    /// The directory is in use by another storage, of this process or of another. Nothing has
    /// changed.
    #[error(
        "{path} is already in use by another storage; stop the program that has it, or choose another directory"
    )]
    InUse {
        /// The directory.
        path: String,
    },
    /// The directory has more entries than [`Storage::list`](crate::Storage::list)
    /// returns.
    #[error("`{path}` has more than {max} entries")]
    TooManyEntries {
        /// The directory.
        path: String,
        /// The maximum number of entries.
        max: usize,
    },
    /// There is no space left on the device. The previous content is unchanged.
    #[error("no space left for `{path}`: {fate}")]
    Full {
        /// The path that was written.
        path: String,
        /// The state of the data.
        fate: Fate,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A sync failed. The data written since the last successful sync may be durable or lost, even
    /// if it can still be read. Later syncs of the same handle fail, too.
    #[error(
        "`{path}` could not be synced: data written since the last sync may be lost; reopen it and \
         write that data again"
    )]
    SyncFailed {
        /// The file or directory.
        path: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// Any other failure, for example of the device, or a missing permission.
    #[error("`{path}` could not be {doing}: {fate}")]
    Failed {
        /// The path.
        path: String,
        /// The failed operation as a participle: `read`, `written`.
        doing: &'static str,
        /// The state of the data.
        fate: Fate,
        /// The error of the operating system.
        source: io::Error,
    },
}

impl StorageError {
    /// Converts an error of the operating system.
    #[must_use]
    pub fn from_io(path: String, doing: &'static str, fate: Fate, source: io::Error) -> Self {
        let mismatch = |path, mismatch| Self::Mismatch { path, mismatch };
        match source.kind() {
            io::ErrorKind::NotFound => Self::NotFound { path },
            io::ErrorKind::AlreadyExists => Self::AlreadyExists { path },
            io::ErrorKind::IsADirectory => mismatch(path, Mismatch::Directory),
            io::ErrorKind::NotADirectory => mismatch(path, Mismatch::NotDirectory),
            io::ErrorKind::DirectoryNotEmpty => mismatch(path, Mismatch::NotEmpty),
            io::ErrorKind::StorageFull
            | io::ErrorKind::QuotaExceeded
            | io::ErrorKind::FileTooLarge => Self::Full { path, fate, source },
            _ => Self::Failed { path, doing, fate, source },
        }
    }
}

/// The difference between a path and the kind that an operation needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// The path is a directory, but a file is needed.
    Directory,
    /// The path, or one of its parents, is a file, but a directory is needed.
    NotDirectory,
    /// The directory is not empty.
    NotEmpty,
    /// The path is the root.
    Root,
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Directory => "is a directory",
            Self::NotDirectory => "is not a directory, or not in one",
            Self::NotEmpty => "is a directory that is not empty",
            Self::Root => "is the root, which cannot be removed",
        })
    }
}

/// The state of the data after a failed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// Nothing has changed.
    Unchanged,
    /// The first bytes were written, the rest were not.
    Part {
        /// The number of written bytes.
        bytes: u64,
    },
    /// The operation took place completely, partly or not at all.
    Unknown,
}

impl fmt::Display for Fate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unchanged => f.write_str("nothing was changed"),
            Self::Part { bytes } => write!(f, "the first {bytes} bytes were written"),
            Self::Unknown => f.write_str("how much was done is unknown"),
        }
    }
}
