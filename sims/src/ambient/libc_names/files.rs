//! The functions for descriptors, locks and syncs.

use std::ffi::{c_char, c_int, c_long, c_void};
use std::fs::File;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use super::{checked, returned};
use crate::kernel::Caller;

replace! {
    |caller, real|

    fn close(fd: c_int) -> c_int {
        caller.kernel.closes(fd);
        checked(real(fd))
    }

    fn flock(fd: c_int, operation: c_int) -> c_int {
        let within = (operation & libc::LOCK_NB != 0).then_some(Duration::ZERO);
        let file = borrowed(fd)?;
        caller.retry(within, || caller.kernel.locks(file).and_then(|()| checked(real(fd, operation | libc::LOCK_NB))))
    }

    fn fsync(fd: c_int) -> c_int {
        (!caller.is_runtime()).then(|| caller.sync()).map(|()| Ok(0))?
    }

    fn fdatasync(fd: c_int) -> c_int {
        (!caller.is_runtime()).then(|| caller.sync()).map(|()| Ok(0))?
    }

    /// The threads of a dead process end after the run. Without their locks, they must not write to a database.
    fn pwrite64(fd: c_int, bytes: *const c_void, length: usize, at: i64) -> isize {
        Err(caller.kernel.runtime().err().filter(|_| caller.kernel.has_had_threads())?)
    }
}

/// Signal handlers call this function, so it looks nothing up.
#[unsafe(no_mangle)]
unsafe extern "C" fn write(fd: c_int, bytes: *const c_void, length: usize) -> isize {
    unsafe extern "C" {
        fn __write(fd: c_int, bytes: *const c_void, length: usize) -> isize;
    }
    // SAFETY: glibc has the function under both names, and the arguments are the caller's.
    unsafe {
        Caller::with(|caller| borrowed(fd).map(|file| caller.before_write(file)));
        __write(fd, bytes, length)
    }
}

/// In C its third argument is optional: see [`syscall`](super::syscall).
#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl(fd: c_int, command: c_int, argument: c_long) -> c_int {
    let real = hidden!(fcntl: unsafe extern "C" fn(c_int, c_int, ...) -> c_int);
    // SAFETY: the arguments are the caller's. The commands for locks have a pointer to a `flock`.
    unsafe {
        let answer = Caller::with(|caller| {
            let (own, within) = match command {
                libc::F_GETLK => (libc::F_OFD_GETLK, None),
                libc::F_SETLK => (libc::F_OFD_SETLK, Some(Duration::ZERO)),
                libc::F_SETLKW => (libc::F_OFD_SETLK, None),
                libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => {
                    let new = checked(real(fd, command, argument));
                    return Some(new.inspect(|new| caller.kernel.duplicated(fd, *new)));
                }
                _ => return None,
            };
            let (file, given) = (
                borrowed(fd)?,
                std::ptr::with_exposed_provenance_mut::<libc::flock>(argument as usize),
            );
            Some(caller.retry(within, || {
                // The caller need not have initialised `l_pid`.
                let libc::flock { l_type, l_whence, l_start, l_len, .. } = *given;
                let mut lock = libc::flock { l_type, l_whence, l_start, l_len, l_pid: 0 };
                checked(real(caller.kernel.records_of(file)?.descriptor(), own, &raw mut lock))?;
                if command == libc::F_GETLK {
                    given.write(lock);
                }
                Ok(0)
            }))
        });
        answer.map_or_else(|| real(fd, command, argument), returned)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fcntl64(fd: c_int, command: c_int, argument: c_long) -> c_int {
    // SAFETY: in 64 bits, both functions are the same.
    unsafe { fcntl(fd, command, argument) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fstat64(fd: c_int, status: *mut libc::stat64) -> c_int {
    // SAFETY: `status` is the caller's.
    unsafe { status_at(fd.max(-1), c"".as_ptr(), status, libc::AT_EMPTY_PATH) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn stat64(path: *const c_char, status: *mut libc::stat64) -> c_int {
    // SAFETY: the arguments are the caller's.
    unsafe { status_at(libc::AT_FDCWD, path, status, 0) }
}

/// Stands in for both of libc's functions, which cannot be looked up before glibc 2.33.
///
/// # Safety
/// As for `fstatat(2)`.
unsafe fn status_at(
    fd: c_int,
    path: *const c_char,
    status: *mut libc::stat64,
    flags: c_int,
) -> c_int {
    // SAFETY: `status` is the caller's, and is initialised if the call succeeds.
    unsafe {
        let result = libc::fstatat64(fd, path, status, flags);
        Caller::with(|it| {
            (result == 0).then(|| (*status).st_dev = it.kernel.device((*status).st_dev))
        });
        result
    }
}

/// Releases the record locks of an open file.
pub(crate) fn unlock_records(file: &File) {
    let all =
        libc::flock { l_type: libc::F_UNLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    // SAFETY: the command reads a `flock`.
    unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &raw const all) };
}

/// # Safety
/// The descriptor must stay open while the result is used.
unsafe fn borrowed<'a>(fd: c_int) -> Option<BorrowedFd<'a>> {
    // SAFETY: it is not -1, and the caller guarantees the rest.
    (fd >= 0).then(|| unsafe { BorrowedFd::borrow_raw(fd) })
}
