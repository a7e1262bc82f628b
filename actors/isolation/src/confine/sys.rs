//! The system calls for which no library has a safe function.

// All unsafe code of isolation is in this file. Each block gives its reason.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString, OsStr, c_void};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use libc::{c_int, c_long};
use rustix::net::{AddressFamily, SocketType};
use rustix::process::Pid;

fn check(result: impl Into<c_long>) -> io::Result<c_long> {
    let result = result.into();
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Returns whether the program is set-user-id, or has file capabilities.
pub(crate) fn is_privileged_binary() -> bool {
    // SAFETY: the call takes no pointer.
    unsafe { libc::getauxval(libc::AT_SECURE) != 0 }
}

/// Closes inherited descriptors and sets up signals. The caller must never return to `main`.
pub(crate) fn take_over_process() -> io::Result<()> {
    // SAFETY: no handler is installed. No code that owns one of the descriptors runs again.
    unsafe {
        libc::signal(libc::SIGPIPE, libc::SIG_IGN);
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        check(libc::syscall(libc::SYS_close_range, 3, u32::MAX, 0)).map(drop)
    }
}

/// Unblocks all signals, and gives each its default action. Only SIGPIPE is ignored.
///
/// Ignored and blocked signals pass to every descendant, and a shell's `&` ignores SIGINT.
/// [`Command`] restores SIGPIPE for its program.
pub(crate) fn reset_signals() -> io::Result<()> {
    const SET_BYTES: usize = size_of::<u64>();
    let zeros = [0_u64; 4];
    let zeros = zeros.as_ptr();
    // The C library's functions refuse its own two signals, which its `posix_spawn` leaves ignored.
    // SAFETY: the zeros outlive the calls. They are an empty set, and the kernel's default action.
    unsafe {
        for signal in (1..=64).filter(|signal| ![libc::SIGKILL, libc::SIGSTOP].contains(signal)) {
            check(libc::syscall(libc::SYS_rt_sigaction, signal, zeros, 0_usize, SET_BYTES))?;
        }
        libc::signal(libc::SIGPIPE, libc::SIG_IGN);
        check(libc::syscall(libc::SYS_rt_sigprocmask, libc::SIG_SETMASK, zeros, 0_usize, SET_BYTES))
            .map(drop)
    }
}

/// Forks into new namespaces. Returns `None` in the child.
pub(crate) fn fork(namespaces: c_int) -> io::Result<Option<Pid>> {
    if std::fs::read_dir("/proc/self/task")?.count() > 1 {
        return Err(io::Error::other(
            "a thread runs already: call enter() before any thread starts",
        ));
    }
    let flags = c_long::from(namespaces | libc::SIGCHLD);
    // SAFETY: the process has one thread, so no lock is held. The child gets a copy of the stack.
    let pid = check(unsafe {
        libc::syscall(libc::SYS_clone, flags, 0_usize, 0_usize, 0_usize, 0_usize)
    })?;
    Ok(Pid::from_raw(pid as i32))
}

/// Hides the host's cgroup paths.
pub(crate) fn unshare_cgroups() -> io::Result<()> {
    // SAFETY: the call takes no pointer, and does not change the descriptor table.
    check(unsafe { libc::unshare(libc::CLONE_NEWCGROUP) }).map(drop)
}

/// Ends the process without the application's exit handlers.
pub(crate) fn exit(status: c_int) -> ! {
    // SAFETY: the call has no preconditions.
    unsafe { libc::_exit(status) }
}

/// Returns the kernel's version of Landlock.
pub(crate) fn landlock_version() -> io::Result<u32> {
    // SAFETY: with flag 1, the kernel expects a null pointer and only returns the version.
    check(unsafe { libc::syscall(libc::SYS_landlock_create_ruleset, 0_usize, 0_usize, 1) })
        .map(|version| version as u32)
}

/// Makes a mount and all mounts below it read-only.
pub(crate) fn make_read_only(path: &Path) -> io::Result<()> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    let set = libc::MOUNT_ATTR_RDONLY | libc::MOUNT_ATTR_NOSUID | libc::MOUNT_ATTR_NODEV;
    let attributes: [u64; 4] = [set, 0, 0, 0];
    // SAFETY: both pointers outlive the call, and the array has the layout of `mount_attr`.
    check(unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            path.as_ptr(),
            libc::AT_RECURSIVE,
            attributes.as_ptr(),
            size_of_val(&attributes),
        )
    })
    .map(drop)
}

/// Returns the number of an unused loop device.
pub(crate) fn free_loop_device(control: &File) -> io::Result<c_long> {
    const LOOP_CTL_GET_FREE: u16 = 0x4C82;
    // SAFETY: the request takes no pointer.
    check(unsafe { libc::ioctl(control.as_raw_fd(), LOOP_CTL_GET_FREE.into(), 0) })
}

/// Attaches a file to a loop device, until the device's last user closes it.
pub(crate) fn attach_loop_device(device: &File, file: &File) -> io::Result<()> {
    const LOOP_CONFIGURE: u16 = 0x4C0A;
    const LO_FLAGS_AUTOCLEAR: c_int = 4;
    // The kernel's `loop_config` has 304 bytes, with `fd` at byte 0 and `info.lo_flags` at byte 60.
    let mut config: [c_int; 76] = [0; 76];
    config[0] = file.as_raw_fd();
    config[15] = LO_FLAGS_AUTOCLEAR;
    // SAFETY: the array has the size of a `loop_config`, and outlives the call.
    check(unsafe { libc::ioctl(device.as_raw_fd(), LOOP_CONFIGURE.into(), config.as_ptr()) })
        .map(drop)
}

/// Brings up the loopback interface.
pub(crate) fn loopback_up() -> io::Result<()> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    // SAFETY: zeros are a valid `ifreq`, which is the argument that this request takes.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[..2].copy_from_slice(&[b'l' as _, b'o' as _]);
        request.ifr_ifru.ifru_flags = libc::IFF_UP as _;
        check(libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request))
            .map(drop)
    }
}

/// Starts a session. Unlike rustix, this accepts the id 0 that gVisor returns.
pub(crate) fn start_session() -> io::Result<()> {
    // SAFETY: the call takes no pointer.
    check(unsafe { libc::setsid() }).map(drop)
}

/// Unlocks a new pseudo-terminal, and returns its number.
pub(crate) fn unlock_terminal(terminal: &OwnedFd) -> io::Result<u32> {
    let (unlocked, mut number): (c_int, libc::c_uint) = (0, 0);
    // SAFETY: each request gets a pointer to a live value of the type that it takes.
    unsafe {
        check(libc::ioctl(terminal.as_raw_fd(), libc::TIOCSPTLCK, &raw const unlocked))?;
        check(libc::ioctl(terminal.as_raw_fd(), libc::TIOCGPTN, &raw mut number))?;
    }
    Ok(number)
}

/// Sets the size of a terminal.
pub(crate) fn resize_terminal(terminal: &OwnedFd, rows: u16, columns: u16) -> io::Result<()> {
    let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: the request takes a pointer to a `winsize`, which outlives the call.
    check(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TIOCSWINSZ, &raw const size) }).map(drop)
}

/// Returns the settings of a terminal.
pub(crate) fn terminal_settings(terminal: &OwnedFd) -> io::Result<libc::termios> {
    // SAFETY: zeros are a valid `termios`. It begins with the shorter structure that the kernel writes.
    unsafe {
        let mut settings: libc::termios = std::mem::zeroed();
        check(libc::ioctl(terminal.as_raw_fd(), libc::TCGETS, &raw mut settings)).map(|_| settings)
    }
}

/// Changes the settings of a terminal.
pub(crate) fn set_terminal(terminal: &OwnedFd, settings: libc::termios) -> io::Result<()> {
    // SAFETY: the request reads the beginning of a `termios`, which outlives the call.
    check(unsafe { libc::ioctl(terminal.as_raw_fd(), libc::TCSETS, &raw const settings) }).map(drop)
}

/// Sends each byte from a socket as a signal to the foreground of the standard input, and answers it.
///
/// Ends the process when the socket closes.
pub(crate) fn relay_signals(socket: &OwnedFd) -> ! {
    let mut signal = 0_u8;
    // SAFETY: the byte outlives the calls. No code that owns one of the descriptors runs again.
    unsafe {
        for ignored in 1..32 {
            libc::signal(ignored, libc::SIG_IGN);
        }
        libc::dup2(socket.as_raw_fd(), 1);
        // gVisor takes the last descriptor for a signed number.
        if libc::syscall(libc::SYS_close_range, 2, i32::MAX, 0) != 0 {
            exit(1);
        }
        while libc::read(1, (&raw mut signal).cast(), 1) == 1 {
            if let group @ 2.. = libc::tcgetpgrp(0) {
                libc::kill(-group, signal.into());
            }
            libc::write(1, (&raw const signal).cast(), 1);
        }
    }
    exit(0)
}

/// Runs `prepare` just before the command's program. Only for workers, which have one thread.
pub(crate) fn before_exec(
    command: &mut Command,
    prepare: impl Fn() -> io::Result<()> + Send + Sync + 'static,
) {
    // SAFETY: after a fork of a process with one thread no lock is held, so `prepare` may allocate.
    unsafe { command.pre_exec(prepare) };
}

/// Signals all other processes of the PID namespace. Does nothing unless the caller is its init.
pub(crate) fn signal_namespace(signal: c_int) {
    if rustix::process::getpid().is_init() {
        // SAFETY: the call takes no pointer.
        unsafe { libc::kill(-1, signal) };
    }
}

/// Returns the hard `RLIMIT_RSS` of a process.
pub(crate) fn resident_limit(pid: Pid) -> Option<u64> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the new limit may be null, and the old one points to a live value.
    let result = unsafe {
        libc::prlimit(pid.as_raw_pid(), libc::RLIMIT_RSS, std::ptr::null(), &raw mut limit)
    };
    (result == 0).then_some(limit.rlim_max)
}

/// Returns the most memory that this process has used.
pub(crate) fn peak_memory_bytes() -> u64 {
    // SAFETY: zeros are a valid `rusage`, and the pointer is to a live value.
    unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
        usage.ru_maxrss as u64 * 1024
    }
}

/// A shared library of this process, by the path under which it was loaded.
pub(crate) struct Library {
    pub(crate) path: PathBuf,
    pub(crate) is_loader: bool,
}

/// Returns the shared libraries of this process that have a file.
pub(crate) fn shared_libraries() -> Vec<Library> {
    unsafe extern "C" fn add(info: *mut libc::dl_phdr_info, _: usize, list: *mut c_void) -> c_int {
        // SAFETY: the C library passes a valid description, and the pointer to the list below.
        let (info, list) = unsafe { (&*info, &mut *list.cast::<Vec<Library>>()) };
        if !info.dlpi_name.is_null() {
            // SAFETY: the name ends with a zero byte, and `getauxval` takes no pointer.
            let (name, loader) =
                unsafe { (CStr::from_ptr(info.dlpi_name), libc::getauxval(libc::AT_BASE)) };
            let path = OsStr::from_bytes(name.to_bytes()).into();
            list.push(Library { path, is_loader: info.dlpi_addr == loader });
        }
        0
    }
    let mut list = Vec::<Library>::new();
    // SAFETY: the list outlives the call, and only `add` uses it meanwhile.
    unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut list).cast()) };
    // The first entry is the program itself. The kernel's own library has no file.
    list.into_iter().skip(1).filter(|library| library.path.is_file()).collect()
}
