//! The functions of libc that this crate replaces.
//!
//! Each checks whether its thread is simulated. If so, it answers. Otherwise it calls the function
//! that it hides. This file has those for time and random numbers. Its modules only convert arguments for the
//! [`kernel`](crate::kernel), which has no `unsafe` code.

#![allow(
    unsafe_code,
    reason = "these functions have C's interface, by pointers, and C's names, which have to be exported"
)]

#[macro_use]
mod replace;

mod files;
mod sockets;
mod threads;

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::io;
use std::time::Duration;

use libc::{clockid_t, cpu_set_t, pid_t, size_t, ssize_t, time_t, timespec, timeval};

pub(crate) use self::files::unlock_records;
use crate::kernel::Caller;

/// Converts the result of a function of libc.
fn checked<T: From<i8> + PartialEq>(result: T) -> io::Result<T> {
    if result == T::from(-1) { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Converts a result for the caller of a function of libc.
fn returned<T: From<i8>>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|why| T::from(fail(why.raw_os_error().unwrap_or(libc::EIO)) as i8))
}

/// Reports a failure as functions of libc do.
fn fail(error: c_int) -> c_int {
    // SAFETY: libc's pointer to this thread's `errno` is valid as long as the thread exists.
    unsafe { *libc::__errno_location() = error };
    -1
}

/// Fills the buffer if this thread is simulated, and returns the result of `getrandom`. Returns
/// `None` if it is not.
///
/// # Safety
///
/// `length` bytes at `buffer` must be writable, unless it is null.
unsafe fn drawn(buffer: *mut c_void, length: size_t) -> Option<ssize_t> {
    if !super::is_simulated() {
        return None;
    }
    if length == 0 {
        return Some(0);
    }
    if buffer.is_null() {
        return Some(fail(libc::EFAULT) as ssize_t);
    }
    // `draw` only writes, but a slice must consist of initialised bytes, which the caller's may not
    // be. SAFETY: the pointer is not null, and the caller guarantees the rest. No other code uses
    // the buffer meanwhile.
    let bytes = unsafe {
        buffer.write_bytes(0, length);
        std::slice::from_raw_parts_mut(buffer.cast::<u8>(), length)
    };
    super::draw(bytes).then_some(length as ssize_t)
}

/// std's `RandomState` and all versions of the crate getrandom from 0.3 on call this function.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    // SAFETY: the caller's buffer is as `getrandom(2)` requires it.
    if let Some(length) = unsafe { drawn(buffer, length) } {
        return length;
    }
    let real = hidden!(getrandom: unsafe extern "C" fn(*mut c_void, size_t, c_uint) -> ssize_t);
    // SAFETY: the type is that of `getrandom(2)`, and the arguments are the caller's.
    unsafe { real(buffer, length, flags) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getentropy(buffer: *mut c_void, length: size_t) -> c_int {
    /// Maximum number of bytes from `getentropy(3)`.
    const BYTES_MAX: size_t = 256;
    if super::is_simulated() && length > BYTES_MAX {
        return fail(libc::EIO);
    }
    // SAFETY: the caller's buffer is as `getentropy(3)` requires it.
    if let Some(length) = unsafe { drawn(buffer, length) } {
        return length.min(0) as c_int;
    }
    let real = hidden!(getentropy: unsafe extern "C" fn(*mut c_void, size_t) -> c_int);
    // SAFETY: the type is that of `getentropy(3)`, and the arguments are the caller's.
    unsafe { real(buffer, length) }
}

/// The crate getrandom 0.2 calls this function, with `SYS_getrandom`, and locks do with `SYS_futex`.
/// All other calls are passed on.
///
/// In C it takes any number of arguments. On 64-bit Linux these are in the same places as those of
/// a function with seven longs. A call with fewer arguments leaves other values in the remaining
/// places, which the kernel ignores. libc's own `syscall` reads them in the same way.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    a: c_long,
    b: c_long,
    c: c_long,
    d: c_long,
    e: c_long,
    f: c_long,
) -> c_long {
    if number == libc::SYS_getrandom {
        // SAFETY: the caller's buffer is as `getrandom(2)` requires it.
        let drawn =
            unsafe { drawn(std::ptr::with_exposed_provenance_mut(a as usize), b as size_t) };
        if let Some(length) = drawn {
            return length as c_long;
        }
    }
    if number == libc::SYS_futex {
        let timeout = std::ptr::with_exposed_provenance(d as usize);
        // SAFETY: the arguments are the caller's.
        let wait = |caller: &_| unsafe {
            threads::futex(caller, a as usize, b as c_int, c as u32, timeout)
        };
        if let Some(answer) = Caller::with(wait) {
            return returned(answer);
        }
    }
    let real = hidden!(syscall: unsafe extern "C" fn(c_long, ...) -> c_long);
    // SAFETY: the type is that of `syscall(2)`, and the arguments are the caller's.
    unsafe { real(number, a, b, c, d, e, f) }
}

/// Returns the time of this simulated clock, if the thread is simulated and the clock measures real
/// time. Clocks of CPU time are for measurements, and stay real.
fn simulated(clock: clockid_t) -> Option<Duration> {
    match clock {
        libc::CLOCK_REALTIME
        | libc::CLOCK_REALTIME_COARSE
        | libc::CLOCK_REALTIME_ALARM
        | libc::CLOCK_TAI => super::read_wall_clock(),
        libc::CLOCK_MONOTONIC
        | libc::CLOCK_MONOTONIC_RAW
        | libc::CLOCK_MONOTONIC_COARSE
        | libc::CLOCK_BOOTTIME
        | libc::CLOCK_BOOTTIME_ALARM => {
            super::note_reading();
            super::read_monotonic_clock()
        }
        _ => None,
    }
}

/// `Instant::now` and `SystemTime::now` call this function.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    if let Some(now) = simulated(clock) {
        if time.is_null() {
            return fail(libc::EFAULT);
        }
        let now = timespec {
            tv_sec: now.as_secs() as time_t,
            tv_nsec: c_long::from(now.subsec_nanos() as c_int),
        };
        // SAFETY: the pointer is not null, and writable as `clock_gettime(2)` requires it.
        unsafe { time.write(now) };
        return 0;
    }
    let real = hidden!(clock_gettime: unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int);
    // SAFETY: the type is that of `clock_gettime(2)`, and the arguments are the caller's.
    unsafe { real(clock, time) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gettimeofday(time: *mut timeval, zone: *mut c_void) -> c_int {
    if let Some(now) = super::read_wall_clock() {
        if !time.is_null() {
            let now = timeval {
                tv_sec: now.as_secs() as time_t,
                tv_usec: c_long::from(now.subsec_micros() as c_int),
            };
            // SAFETY: the pointer is not null, and writable as `gettimeofday(2)` requires it.
            unsafe { time.write(now) };
        }
        return 0;
    }
    let real = hidden!(gettimeofday: unsafe extern "C" fn(*mut timeval, *mut c_void) -> c_int);
    // SAFETY: the type is that of `gettimeofday(2)`, and the arguments are the caller's.
    unsafe { real(time, zone) }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn time(copy: *mut time_t) -> time_t {
    if let Some(now) = super::read_wall_clock() {
        let now = now.as_secs() as time_t;
        if !copy.is_null() {
            // SAFETY: the pointer is not null, and writable as `time(2)` requires it.
            unsafe { copy.write(now) };
        }
        return now;
    }
    let real = hidden!(time: unsafe extern "C" fn(*mut time_t) -> time_t);
    // SAFETY: the type is that of `time(2)`, and the argument is the caller's.
    unsafe { real(copy) }
}

/// `std::thread::available_parallelism` calls this function. A simulated thread has one CPU on
/// every machine.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(
    process: pid_t,
    bytes: size_t,
    mask: *mut cpu_set_t,
) -> c_int {
    if super::is_simulated() {
        if bytes < size_of::<c_long>() {
            return fail(libc::EINVAL);
        }
        if mask.is_null() {
            return fail(libc::EFAULT);
        }
        // SAFETY: the pointer is not null, and `bytes` bytes are writable, which is at least a
        // long. A mask consists of longs, and the lowest bit of the first one is the first CPU's.
        unsafe {
            mask.cast::<u8>().write_bytes(0, bytes);
            mask.cast::<std::ffi::c_ulong>().write_unaligned(1);
        }
        return 0;
    }
    let real =
        hidden!(sched_getaffinity: unsafe extern "C" fn(pid_t, size_t, *mut cpu_set_t) -> c_int);
    // SAFETY: the type is that of `sched_getaffinity(2)`, and the arguments are the caller's.
    unsafe { real(process, bytes, mask) }
}
