//! The lock that keeps two processes from claiming the shards of one SQLite file in turns.

use std::ffi::OsString;
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;

use crate::store::Deployment;

/// A lock on the file `DATABASE-lock`. The operating system releases it when the process ends.
///
/// The database's own file is not used, because closing any handle of it would release SQLite's locks.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Lock {
    /// Takes the lock: for itself if the process is alone, and else together with the other nodes.
    pub(crate) fn take(database: &Path, deployment: Deployment) -> Result<Self, String> {
        let shown = database.display();
        let failed = |why| format!("cannot lock {shown}: {why}");
        let path = path_of(database).map_err(failed)?;
        let file = File::options().append(true).create(true).open(path).map_err(failed)?;
        match if deployment == Deployment::Alone { file.try_lock() } else { file.try_lock_shared() }
        {
            Ok(()) => Ok(Self(file)),
            Err(TryLockError::Error(why)) => Err(failed(why)),
            Err(TryLockError::WouldBlock) => Err(format!(
                "another process or store runs durable actors on {shown}; stop it, or use another file"
            )),
        }
    }

    /// Returns whether any process or store has the lock. It creates no file.
    pub(crate) fn is_taken(database: &Path) -> bool {
        let Ok(file) = path_of(database).and_then(File::open) else { return false };
        match file.try_lock() {
            Ok(()) => {
                drop(Self(file));
                false
            }
            Err(why) => matches!(why, TryLockError::WouldBlock),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // A child process that is just starting has a copy of the handle, so closing it is not enough.
        let _ = self.0.unlock();
    }
}

fn path_of(database: &Path) -> io::Result<OsString> {
    let mut path = database.canonicalize()?.into_os_string();
    path.push("-lock");
    Ok(path)
}
