//! A probe for each way to the operating system. Its result shows where the answer came from.

#![allow(unsafe_code, reason = "libc's functions are asked as C programs ask them")]
#![allow(
    clippy::disallowed_methods,
    reason = "what std's own clocks answer is the question that is asked here"
)]

use std::collections::hash_map::RandomState;
use std::ffi::{CStr, c_int, c_uint, c_void};
use std::hash::BuildHasher;
use std::num::NonZero;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use libc::{size_t, ssize_t};

use super::{Ambient, Breach, NotInForce, current, real, set_now, take_breaches};

/// Not a multiple of the size of a draw, so that a partial one is tested, too.
const BYTES: usize = 21;

/// The time by which the clocks are advanced, to see that they follow.
const STEP: Duration = Duration::from_nanos(1_234_567_891);

/// A probe of a function.
pub(super) struct Probe {
    pub(super) function: &'static str,
    /// Returns whether the answer came from this ambient. The thread is in it, if it is in any.
    pub(super) answered: fn(Ambient) -> bool,
}

/// The probes, in the order in which they run.
pub(super) const PROBES: &[Probe] = &[
    Probe { function: "getrandom (called by std)", answered: random_state },
    Probe { function: "getrandom", answered: |from| draws(from, by_getrandom) },
    Probe { function: "getrandom (found by name)", answered: |from| draws(from, by_its_name) },
    Probe { function: "getentropy", answered: |from| draws(from, by_getentropy) },
    Probe { function: "syscall(SYS_getrandom)", answered: |from| draws(from, by_syscall) },
    Probe { function: "clock_gettime (called by Instant)", answered: instant },
    Probe { function: "clock_gettime (called by SystemTime)", answered: system_time },
    Probe { function: "gettimeofday", answered: gettimeofday },
    Probe { function: "time", answered: time },
    Probe { function: "pthread_create", answered: pthread_create },
    Probe { function: "sched_getaffinity", answered: sched_getaffinity },
];

/// Runs all probes on a simulated thread.
pub(super) fn try_all() -> Result<(), NotInForce> {
    let ask =
        || PROBES.iter().find(|probe| !current().is_some_and(|ambient| (probe.answered)(ambient)));
    let silent = real(|| {
        let thread = thread::Builder::new().spawn(move || Ambient::new(0).enter(ask))?;
        Ok::<_, NotInForce>(thread.join().expect("no probe panics"))
    })?;
    silent.map_or(Ok(()), |probe| Err(NotInForce::Passed { function: probe.function }))
}

/// std draws the keys once per thread, so this probe runs once, on a thread that has none yet.
fn random_state(from: Ambient) -> bool {
    let _ = RandomState::new().hash_one(0);
    current().is_some_and(|ambient| ambient.drawn > from.drawn)
}

/// Returns whether `fill` produces the next random bytes.
fn draws(mut from: Ambient, fill: fn(&mut [u8; BYTES]) -> bool) -> bool {
    let (mut wanted, mut drawn) = ([0; BYTES], [0; BYTES]);
    from.draw(&mut wanted);
    fill(&mut drawn) && drawn == wanted
}

fn by_getrandom(bytes: &mut [u8; BYTES]) -> bool {
    // SAFETY: this many bytes are writable there.
    unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), BYTES, 0) == BYTES as ssize_t }
}

/// Calls the function as the crate getrandom does from 0.3 on.
fn by_its_name(bytes: &mut [u8; BYTES]) -> bool {
    const NAME: &CStr = c"getrandom";
    type Getrandom = unsafe extern "C" fn(*mut c_void, size_t, c_uint) -> ssize_t;
    // SAFETY: the name is a C string. The function of this name has this type (`getrandom(2)`), and
    // null is `None`. This many bytes are writable there.
    unsafe {
        let found = libc::dlsym(libc::RTLD_DEFAULT, NAME.as_ptr());
        let found = std::mem::transmute::<*mut c_void, Option<Getrandom>>(found);
        found.is_some_and(|found| found(bytes.as_mut_ptr().cast(), BYTES, 0) == BYTES as ssize_t)
    }
}

fn by_getentropy(bytes: &mut [u8; BYTES]) -> bool {
    // SAFETY: this many bytes are writable there.
    unsafe { libc::getentropy(bytes.as_mut_ptr().cast(), BYTES) == 0 }
}

/// Calls the function as the crate getrandom does in 0.2.
fn by_syscall(bytes: &mut [u8; BYTES]) -> bool {
    let flags: c_int = 0;
    // SAFETY: these are the arguments of `getrandom(2)`, and this many bytes are writable there.
    unsafe {
        let drawn = libc::syscall(libc::SYS_getrandom, bytes.as_mut_ptr(), BYTES, flags);
        drawn == BYTES as libc::c_long
    }
}

fn instant(from: Ambient) -> bool {
    let before = Instant::now();
    set_now(from.now + STEP);
    let after = Instant::now();
    after.checked_duration_since(before) == Some(STEP) && Instant::now() == after
}

fn system_time(from: Ambient) -> bool {
    SystemTime::now() == UNIX_EPOCH + from.wall_now()
}

fn gettimeofday(from: Ambient) -> bool {
    let mut now = libc::timeval { tv_sec: 0, tv_usec: 0 };
    // SAFETY: the time is writable, and the zone may be null.
    let told = unsafe { libc::gettimeofday(&raw mut now, std::ptr::null_mut()) };
    let micros = Duration::from_secs(now.tv_sec as u64) + Duration::from_micros(now.tv_usec as u64);
    told == 0 && micros.as_micros() == from.wall_now().as_micros()
}

fn time(from: Ambient) -> bool {
    // SAFETY: the pointer may be null if the time is not to be stored.
    let now = unsafe { libc::time(std::ptr::null_mut()) };
    now as u64 == from.wall_now().as_secs()
}

fn pthread_create(_: Ambient) -> bool {
    let started = thread::Builder::new().spawn(|| ()).map(thread::JoinHandle::join);
    let noted = |breach: &Breach| matches!(breach, Breach::Thread { .. });
    started.is_ok() && take_breaches().iter().any(noted)
}

/// On a machine with one CPU, the answers are equal, and the difference does not matter.
fn sched_getaffinity(_: Ambient) -> bool {
    thread::available_parallelism().is_ok_and(|cpus| cpus == NonZero::<usize>::MIN)
}
