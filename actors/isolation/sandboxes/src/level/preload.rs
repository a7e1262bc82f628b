//! A shared library that every program in a container loads. `build.rs` compiles it on its own.
//!
//! The `runsc` of Debian 12 refuses the flag `AT_NO_AUTOMOUNT`, which `ls` and `stat` pass. gVisor
//! mounts nothing automatically, so these functions clear the flag.

#![no_std]

use core::ffi::{c_int, c_long, c_uint, c_void};

const AT_NO_AUTOMOUNT: c_int = 0x800;

/// The numbers of `statx` and `newfstatat`.
#[cfg(target_arch = "x86_64")]
const CALLS: (c_long, c_long) = (332, 262);
#[cfg(not(target_arch = "x86_64"))]
const CALLS: (c_long, c_long) = (291, 79);

unsafe extern "C" {
    // It comes from the program's C library, and sets its `errno`.
    fn syscall(number: c_long, ...) -> c_long;
}

#[unsafe(no_mangle)]
unsafe extern "C" fn statx(
    directory: c_int,
    path: *const c_void,
    flags: c_int,
    mask: c_uint,
    found: *mut c_void,
) -> c_int {
    // SAFETY: the caller passes the arguments of this system call.
    unsafe { syscall(CALLS.0, directory, path, flags & !AT_NO_AUTOMOUNT, mask, found) as c_int }
}

#[unsafe(no_mangle)]
unsafe extern "C" fn fstatat(
    directory: c_int,
    path: *const c_void,
    found: *mut c_void,
    flags: c_int,
) -> c_int {
    // SAFETY: the caller passes the arguments of this system call.
    unsafe { syscall(CALLS.1, directory, path, found, flags & !AT_NO_AUTOMOUNT) as c_int }
}

// No function above can panic.
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    loop {}
}
