//! The locks and the syncs of real files. With these, each simulated process is a process of its own to SQLite.

use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};
use std::sync::Arc;

use super::{Caller, Kernel, Open, TICK};
use crate::ambient::unlock_records;
use crate::process_fault::Point;

/// The device and the inode of a file.
pub(super) type FileId = (u64, u64);

/// An open file that holds locks for a process, until it is dropped.
pub(crate) struct Lock(File);

impl Kernel {
    /// Notes that a file has a lock of `flock`, which must end with the process.
    pub(crate) fn locks(&self, file: BorrowedFd<'_>) -> io::Result<()> {
        self.runtime()?;
        let mut descriptors = self.descriptors.lock();
        let lock = match descriptors.remove(&file.as_raw_fd()) {
            Some(Open::Locked(lock)) => lock,
            _ => Arc::new(Lock(file.try_clone_to_owned()?.into())),
        };
        descriptors.insert(file.as_raw_fd(), Open::Locked(lock));
        Ok(())
    }

    /// Returns the holder of this process's record locks on a file. Those of the real process would never conflict.
    pub(crate) fn records_of(&self, file: BorrowedFd<'_>) -> io::Result<Arc<Lock>> {
        self.runtime()?;
        let status = rustix::fs::fstat(file)?;
        let id = (status.st_dev, status.st_ino);
        self.descriptors.lock().entry(file.as_raw_fd()).or_insert(Open::Records(id));
        match self.record_locks.lock().entry(id) {
            Entry::Occupied(known) => Ok(known.get().clone()),
            Entry::Vacant(new) => {
                let path = format!("/proc/self/fd/{}", file.as_raw_fd());
                let open = |writes| File::options().read(true).write(writes).open(&path);
                Ok(new.insert(Arc::new(Lock(open(true).or_else(|_| open(false))?))).clone())
            }
        }
    }

    /// Returns the number under which this process sees a device. SQLite shares the locks and the cache of all
    /// files with one device and inode, in a static.
    pub(crate) fn device(&self, real: u64) -> u64 {
        real ^ (std::ptr::from_ref(self).addr() as u64) << 16
    }
}

impl Caller {
    /// Takes the time of a sync, in which the process may be interrupted. The real disk is spared.
    pub(crate) fn sync(&self) {
        let Kernel { shared, place, chance, .. } = &*self.kernel;
        for point in [Point::BeforeSync, Point::Sync] {
            let is_interrupted = shared.turns().scheduler.reaches(point, place.machine, &[]);
            let waits = is_interrupted || point == Point::BeforeSync || chance.lock().one_in(2);
            if waits {
                self.sleep(TICK);
            }
        }
    }

    /// Lets an interruption strike before a thread writes to a file, which may leave that half written.
    pub(crate) fn before_write(&self, file: BorrowedFd<'_>) {
        let Kernel { shared, place, .. } = &*self.kernel;
        if !self.is_runtime()
            && file.as_raw_fd() > libc::STDERR_FILENO
            && rustix::fs::fstat(file).is_ok_and(|it| it.st_mode & libc::S_IFMT == libc::S_IFREG)
            && shared.turns().scheduler.reaches(Point::BeforeSync, place.machine, &[])
        {
            self.sleep(TICK);
        }
    }
}

impl Lock {
    pub(crate) fn descriptor(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

impl Drop for Lock {
    /// Closing would not do: the process, or a child of another test, may have the file open as well.
    fn drop(&mut self) {
        let _ = self.0.unlock();
        unlock_records(&self.0);
    }
}
