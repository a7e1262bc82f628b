//! The functions that start a thread, and those in which one blocks.

use std::ffi::{c_int, c_long, c_uint, c_void};
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use libc::{clockid_t, epoll_event, pthread_attr_t, pthread_t, timespec};

use super::{checked, simulated};
use crate::kernel::{Caller, Kernel, Thread, Wait, error};

/// The real time in which a thread outside the world releases a lock.
const OUTSIDE_WITHIN: timespec = timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// The value of the futex in `std::thread::park`, which is no lock.
const PARKED: u32 = u32::MAX;

type Main = extern "C" fn(*mut c_void) -> *mut c_void;
type Start = (Arc<Kernel>, Arc<Thread>, Main, *mut c_void);

/// All threads are started here, those of std and of C.
#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    id: *mut pthread_t,
    attributes: *const pthread_attr_t,
    main: Main,
    argument: *mut c_void,
) -> c_int {
    let real = hidden!(pthread_create: unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, Main, *mut c_void) -> c_int);
    // SAFETY: the arguments are the caller's. The box belongs to the new thread, if there is one.
    unsafe {
        let answer = Caller::with(|Caller { kernel, .. }| {
            let thread = Thread::new();
            let start =
                Box::<Start>::into_raw(Box::new((kernel.clone(), thread.clone(), main, argument)));
            let result = real(id, attributes, run, start.cast());
            match result {
                0 => kernel.add_thread(*id, thread),
                _ => drop(Box::from_raw(start)),
            }
            Some(result)
        });
        answer.unwrap_or_else(|| {
            crate::ambient::note_thread();
            real(id, attributes, main, argument)
        })
    }
}

extern "C" fn run(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` has made the box for this call.
    let (kernel, thread, main, argument) = *unsafe { Box::<Start>::from_raw(start.cast()) };
    thread.run(kernel, || main(argument))
}

replace! {
    |caller, real|

    fn pthread_join(id: pthread_t, result: *mut *mut c_void) -> c_int {
        caller.join(id)?;
        Ok(real(id, result))
    }

    fn nanosleep(time: *const timespec, rest: *mut timespec) -> c_int {
        caller.sleep(duration(time.as_ref()?)).map(|()| Ok(0))?
    }

    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, rest: *mut timespec) -> c_int {
        let from = if flags == libc::TIMER_ABSTIME { simulated(clock)? } else { Duration::ZERO };
        caller.sleep(duration(time.as_ref()?).saturating_sub(from)).map(|()| Ok(0))?
    }

    fn usleep(micros: c_uint) -> c_int {
        caller.sleep(Duration::from_micros(micros.into())).map(|()| Ok(0))?
    }

    /// The runtime of the process waits here, and so does a thread with a runtime of its own.
    fn epoll_wait(fd: c_int, events: *mut epoll_event, most: c_int, ms: c_int) -> c_int {
        if caller.is_parking() && ms != 0 {
            let ready = real(fd, events, most, 0);
            if ready == 0 {
                caller.is_idle_for(ms.try_into().map_or(Duration::MAX, Duration::from_millis));
            }
            return Some(checked(ready));
        }
        wait_for_events(caller, ms, || real(fd, events, most, 0))?
    }

    fn poll(descriptors: *mut libc::pollfd, count: libc::nfds_t, ms: c_int) -> c_int {
        let is_socket = |at| caller.kernel.socket((*descriptors.add(at)).fd).is_some();
        let has_socket = ms != 0 && (0..count as usize).any(is_socket);
        let events = wait_for_events(caller, ms, || real(descriptors, count, 0));
        events.or_else(|| has_socket.then(|| Err(caller.kernel.refuse_blocking())))?
    }

    /// `Command` calls this function. It returns its error, and does not set `errno`.
    fn posix_spawnp(
        id: *mut c_void, file: *const c_void, actions: *const c_void, attributes: *const c_void,
        arguments: *const c_void, variables: *const c_void
    ) -> c_int {
        Ok(caller.kernel.may_spawn().err()?.raw_os_error()?)
    }

    /// It would end all tests, and with status 0 they would pass. It does not return.
    #[expect(suspicious_runtime_symbol_definitions, reason = "a result that is never returned does not change the call")]
    fn exit(status: c_int) -> c_int {
        let why = "FAIL: a simulated program has called `process::exit`: keep that in `main`, outside the world";
        let _ = writeln!(io::stderr(), "{why}");
        Ok(real(101))
    }

    /// A simulated program installs no handler that would keep Ctrl-C from ending its test.
    fn sigaction(signal: c_int, new: *const libc::sigaction, old: *mut libc::sigaction) -> c_int {
        let ends_process = [libc::SIGINT, libc::SIGTERM, libc::SIGHUP].contains(&signal);
        ends_process.then(|| checked(real(signal, std::ptr::null(), old)))?
    }
}

/// Looks for events in each tick, until there are some or the time has passed. The runtime's thread cannot do that.
fn wait_for_events(
    caller: &Caller,
    ms: c_int,
    look: impl Fn() -> c_int,
) -> Option<io::Result<c_int>> {
    let within = (!caller.is_runtime()).then(|| ms.try_into().ok().map(Duration::from_millis))?;
    let ready = caller.retry(within, || match look() {
        0 => Err(error(libc::EAGAIN)),
        ready => checked(ready),
    });
    Some(
        ready.or_else(|why| if why.kind() == io::ErrorKind::WouldBlock { Ok(0) } else { Err(why) }),
    )
}

/// Answers a wait for a futex, in which all locks and channels of Rust block. A wake needs no answer, because the
/// kernel looks at the value.
///
/// # Safety
/// The arguments must be those of a valid call of `futex(2)`.
pub(super) unsafe fn futex(
    caller: &Caller,
    address: usize,
    operation: c_int,
    expected: u32,
    timeout: *const timespec,
) -> Option<io::Result<c_long>> {
    caller.kernel.has_had_threads().then_some(())?;
    let from = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAIT => Duration::ZERO,
        libc::FUTEX_WAIT_BITSET => simulated(libc::CLOCK_MONOTONIC)?,
        _ => return None,
    };
    // SAFETY: the timeout is null or valid. The futex lives while its caller waits, and the `Wait` ends with that.
    let (timeout, value) = unsafe {
        (timeout.as_ref(), AtomicU32::from_ptr(std::ptr::with_exposed_provenance_mut(address)))
    };
    let has_changed = move || value.load(Ordering::Acquire) != expected;
    let really_wait = || {
        let operation = operation & libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_WAIT;
        // SAFETY: it is the caller's wait, with a timeout.
        let result = checked(unsafe {
            libc::syscall(libc::SYS_futex, address, operation, expected, &OUTSIDE_WITHIN)
        });
        !result.is_err_and(|it| it.kind() == io::ErrorKind::TimedOut) || has_changed()
    };
    let may_be_lock = timeout.is_none() && expected != PARKED;
    if has_changed() || may_be_lock && caller.is_woken_from_outside(address, really_wait) {
        return Some(Ok(0));
    }
    caller.wait(Wait::new(timeout.map(|it| duration(it).saturating_sub(from)), has_changed))?;
    Some(if timeout.is_none() || has_changed() { Ok(0) } else { Err(error(libc::ETIMEDOUT)) })
}

fn duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec.max(0) as u64, time.tv_nsec as u32)
}
