//! The library that a simulated PostgreSQL loads by `LD_PRELOAD`. It replaces some functions of libc.
//!
//! A backend, which is the process of one connection, then runs only while its world waits for it. It gets its
//! clocks, its timeouts, its random numbers and its process id from the world. The other processes run freely.
//!
//! Each process has one thread, and a fork keeps that thread's variables. Signal handlers call these functions too,
//! so the state is in cells.

#![cfg(target_os = "linux")]
#![allow(unsafe_code, reason = "these functions have C's interface and C's names")]

mod control;

use std::cell::Cell;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::os::unix::net::UnixStream;
use std::ptr::null_mut;

use self::control::{Report, Resume, SOCKET_VARIABLE};

/// The id of the first backend. No real process has such an id, because Linux stops at 2^22.
const FIRST_ID: c_int = 5_000_000;

/// The length of the table of real ids. Its entries are used again after so many connections.
const IDS_MAX: usize = 1 << 20;

const NEVER: u64 = u64::MAX;
const MICROS: u64 = 1_000_000;

// These have the values of Linux.
const SIGALRM: c_int = 14;
const ITIMER_REAL: c_int = 0;
const CLOCK_REALTIME: c_int = 0;
const CLOCK_MONOTONIC: c_int = 1;
const READ_AND_WRITE: c_int = 3;
const SHARED_AND_ANONYMOUS: c_int = 0x21;
const RTLD_DEFAULT: isize = 0;
const RTLD_NEXT: isize = -1;

/// A `timeval` or a `timespec`: seconds, and their fraction.
type Time = [i64; 2];

unsafe extern "C" {
    fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
    fn mmap(
        at: *mut c_void,
        bytes: usize,
        access: c_int,
        flags: c_int,
        fd: c_int,
        offset: i64,
    ) -> *mut c_void;
    safe fn raise(signal: c_int) -> c_int;
    safe fn _exit(status: c_int) -> !;
}

/// The functions that this library hides.
#[derive(Clone, Copy)]
struct Real {
    accept: unsafe extern "C" fn(c_int, *mut c_void, *mut c_void) -> c_int,
    fork: unsafe extern "C" fn() -> c_int,
    getpid: extern "C" fn() -> c_int,
    kill: extern "C" fn(c_int, c_int) -> c_int,
    epoll_wait: unsafe extern "C" fn(c_int, *mut c_void, c_int, c_int) -> c_int,
    setitimer: unsafe extern "C" fn(c_int, *const [Time; 2], *mut c_void) -> c_int,
    gettimeofday: unsafe extern "C" fn(*mut Time, *mut c_void) -> c_int,
    clock_gettime: unsafe extern "C" fn(c_int, *mut Time) -> c_int,
}

#[derive(Default)]
struct Process {
    real: Cell<Option<Real>>,
    /// The number of accepted connections. The last one is that of a backend.
    connections: Cell<c_int>,
    /// True if the next fork starts a backend.
    has_accepted: Cell<bool>,
    /// The real id of each backend, in memory that all processes share.
    ids: Cell<*mut c_int>,
    /// The socket to the world, in a backend.
    control: Cell<Option<&'static UnixStream>>,
    now: Cell<u64>,
    epoch: Cell<u64>,
    alarm: Cell<u64>,
    random: Cell<u64>,
    has_run: Cell<bool>,
    has_signalled: Cell<bool>,
    /// PostgreSQL's variable for the end of the backend's last commit in the log, and its value at the last report.
    commit_end: Cell<(*const u64, u64)>,
}

thread_local! {
    static PROCESS: Process = Process::default();
}

impl Process {
    /// Looks all functions up at the first call, because a signal handler must not.
    fn real(&self) -> Real {
        if let Some(real) = self.real.get() {
            return real;
        }
        // SAFETY: each type is that of the function in its manual.
        let real = unsafe {
            Real {
                accept: symbol(RTLD_NEXT, c"accept"),
                fork: symbol(RTLD_NEXT, c"fork"),
                getpid: symbol(RTLD_NEXT, c"getpid"),
                kill: symbol(RTLD_NEXT, c"kill"),
                epoll_wait: symbol(RTLD_NEXT, c"epoll_wait"),
                setitimer: symbol(RTLD_NEXT, c"setitimer"),
                gettimeofday: symbol(RTLD_NEXT, c"gettimeofday"),
                clock_gettime: symbol(RTLD_NEXT, c"clock_gettime"),
            }
        };
        self.real.set(Some(real));
        real
    }

    fn is_backend(&self) -> bool {
        self.control.get().is_some()
    }

    fn real_id(&self, number: c_int) -> *mut c_int {
        self.ids.get().wrapping_add(number as usize % IDS_MAX)
    }

    /// Makes this new process a backend, and waits until the world lets it run.
    fn join_world(&self) {
        let path = std::env::var_os(SOCKET_VARIABLE).unwrap_or_default();
        let Ok(control) = UnixStream::connect(path) else { _exit(1) };
        self.control.set(Some(Box::leak(Box::new(control))));
        // SAFETY: the entry is within the table.
        unsafe { self.real_id(self.connections.get()).write((self.real().getpid)()) };
        self.alarm.set(NEVER);
        self.has_run.set(true);
        self.await_world();
    }

    /// Tells the world that this backend waits, and waits until it may run again.
    fn hand_over(&self, deadline: u64) {
        let (variable, known) = self.commit_end.get();
        // SAFETY: the variable lives as long as the process.
        let commit_end = unsafe { variable.read_volatile() };
        self.commit_end.set((variable, commit_end));
        let report = Report {
            now: self.now.get(),
            deadline: deadline.min(self.alarm.get()),
            has_run: self.has_run.take(),
            has_signalled: self.has_signalled.take(),
            has_committed: commit_end != known,
        };
        // If the world has ended, the wait fails too.
        let _ = self.control.get().map(|it| report.send(it));
        self.await_world();
    }

    fn await_world(&self) {
        let Some(Ok(Resume { now, epoch, seed })) = self.control.get().map(Resume::receive) else {
            _exit(1)
        };
        self.now.set(now);
        self.epoch.set(epoch);
        self.random.set(seed);
    }

    /// Returns the monotonic time. No two readings are equal, because SQL can compare the times of two statements.
    fn read_clock(&self) -> u64 {
        self.now.replace(self.now.get() + 1)
    }

    /// Returns a byte of SplitMix64.
    fn draw(&self) -> u8 {
        let mut mixed = self.random.get().wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.random.set(mixed);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as u8
    }
}

/// Returns the address of a symbol, or ends the process.
///
/// # Safety
/// `T` must be a pointer of the symbol's type.
unsafe fn symbol<T>(library: isize, name: &CStr) -> T {
    // SAFETY: the name is a C string, and the caller guarantees the rest.
    unsafe {
        let address = dlsym(library as *mut c_void, name.as_ptr());
        if address.is_null() {
            eprintln!("this build of PostgreSQL cannot be simulated: it lacks the symbol {name:?}");
            _exit(1);
        }
        std::mem::transmute_copy(&address)
    }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn accept(fd: c_int, address: *mut c_void, length: *mut c_void) -> c_int {
    PROCESS.with(|it| {
        // SAFETY: the arguments are the caller's.
        let accepted = unsafe { (it.real().accept)(fd, address, length) };
        if accepted >= 0 {
            it.connections.set(it.connections.get() + 1);
            it.has_accepted.set(true);
            // Older servers draw the key of a connection before the fork.
            it.random.set(it.connections.get() as u64);
        }
        accepted
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fork() -> c_int {
    PROCESS.with(|it| {
        // The first fork comes before the server is ready, so its start fails if a symbol is missing.
        if it.ids.get().is_null() {
            // SAFETY: the variable is a 64-bit number, and the function is not called.
            unsafe {
                it.commit_end.set((symbol(RTLD_DEFAULT, c"XactLastCommitEnd"), 0));
                symbol::<*const c_void>(RTLD_NEXT, c"RAND_bytes");
            }
            let bytes = IDS_MAX * size_of::<c_int>();
            // SAFETY: the mapping is new.
            let ids =
                unsafe { mmap(null_mut(), bytes, READ_AND_WRITE, SHARED_AND_ANONYMOUS, -1, 0) };
            if ids as isize == -1 {
                return -1;
            }
            it.ids.set(ids.cast());
        }
        let has_accepted = it.has_accepted.take();
        // SAFETY: it is the caller's fork.
        let child = unsafe { (it.real().fork)() };
        if child == 0 && has_accepted {
            it.join_world();
        }
        child
    })
}

/// The id appears in the protocol, in errors, and in `pg_backend_pid()`.
#[unsafe(no_mangle)]
extern "C" fn getpid() -> c_int {
    PROCESS.with(|it| {
        if it.is_backend() { FIRST_ID + it.connections.get() } else { (it.real().getpid)() }
    })
}

/// A backend wakes another one by a signal. A negative id stands for a group of processes.
#[unsafe(no_mangle)]
extern "C" fn kill(id: c_int, signal: c_int) -> c_int {
    PROCESS.with(|it| {
        let number = id.saturating_abs() - FIRST_ID;
        if number < 0 || it.ids.get().is_null() {
            return (it.real().kill)(id, signal);
        }
        it.has_signalled.set(it.has_signalled.get() || id != getpid());
        // SAFETY: the entry is within the table.
        let real = unsafe { it.real_id(number).read_volatile() };
        (it.real().kill)(if real == 0 { id } else { real * id.signum() }, signal)
    })
}

/// A backend waits here for its client, for a lock, and in `pg_sleep`.
#[unsafe(no_mangle)]
unsafe extern "C" fn epoll_wait(fd: c_int, events: *mut c_void, most: c_int, ms: c_int) -> c_int {
    PROCESS.with(|it| {
        // SAFETY: the arguments are the caller's.
        let wait = |ms| unsafe { (it.real().epoll_wait)(fd, events, most, ms) };
        if !it.is_backend() {
            return wait(ms);
        }
        let deadline = u64::try_from(ms).map_or(NEVER, |ms| it.now.get() + ms * 1_000);
        loop {
            if it.alarm.get() <= it.now.get() {
                it.alarm.set(NEVER);
                raise(SIGALRM);
            }
            let ready = wait(0);
            if ready != 0 || deadline <= it.now.get() {
                it.has_run.set(true);
                return ready;
            }
            it.hand_over(deadline);
        }
    })
}

/// All timeouts of a backend, and its search for deadlocks, use this one timer.
#[unsafe(no_mangle)]
unsafe extern "C" fn setitimer(which: c_int, new: *const [Time; 2], old: *mut c_void) -> c_int {
    // SAFETY: the arguments are the caller's.
    PROCESS.with(|it| unsafe {
        let Some(&[_, [seconds, micros]]) =
            new.as_ref().filter(|_| it.is_backend() && which == ITIMER_REAL)
        else {
            return (it.real().setitimer)(which, new, old);
        };
        let after = seconds as u64 * MICROS + micros as u64;
        it.alarm.set(if after == 0 { NEVER } else { it.now.get() + after });
        0
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn gettimeofday(time: *mut Time, zone: *mut c_void) -> c_int {
    // SAFETY: the arguments are the caller's.
    PROCESS.with(|it| unsafe {
        let Some(time) = time.as_mut().filter(|_| it.is_backend()) else {
            return (it.real().gettimeofday)(time, zone);
        };
        let now = it.epoch.get() + it.read_clock();
        *time = [(now / MICROS) as i64, (now % MICROS) as i64];
        0
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: c_int, time: *mut Time) -> c_int {
    // SAFETY: the arguments are the caller's.
    PROCESS.with(|it| unsafe {
        let now = match clock {
            CLOCK_REALTIME if it.is_backend() => it.epoch.get() + it.read_clock(),
            CLOCK_MONOTONIC if it.is_backend() => it.read_clock(),
            _ => return (it.real().clock_gettime)(clock, time),
        };
        time.write([(now / MICROS) as i64, (now % MICROS * 1_000) as i64]);
        0
    })
}

/// All random numbers of PostgreSQL come from this function of OpenSSL.
#[unsafe(export_name = "RAND_bytes")]
unsafe extern "C" fn random_bytes(bytes: *mut u8, count: c_int) -> c_int {
    // SAFETY: the caller's buffer has this length.
    PROCESS.with(|it| (0..count as usize).for_each(|at| unsafe { bytes.add(at).write(it.draw()) }));
    1
}

/// The extension `uuid-ossp` gets its random ids from this function of libuuid.
#[unsafe(no_mangle)]
unsafe extern "C" fn uuid_generate_random(id: *mut [u8; 16]) {
    let mut bytes = PROCESS.with(|it| [(); 16].map(|()| it.draw()));
    // The version and the variant.
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
    // SAFETY: the caller's buffer has this length.
    unsafe { id.write(bytes) };
}
