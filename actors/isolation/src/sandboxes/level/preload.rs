//! A shared library that every program on gVisor loads. `build.rs` compiles it on its own.
//!
//! The `runsc` of Debian 12 refuses the flag `AT_NO_AUTOMOUNT`, which `ls` and `stat` pass. gVisor
//! mounts nothing automatically, so `statx` and `fstatat` clear the flag.
//!
//! Its terminals know neither Ctrl-C nor Ctrl-D, so `read` acts on the markers of `init/keyboard.rs`.

#![no_std]

use core::ffi::{c_int, c_long, c_uint, c_void};

const AT_NO_AUTOMOUNT: c_int = 0x800;

const TCGETS: c_long = 0x5401;
const ICANON: u32 = 2;
const PROT_READ_WRITE: c_int = 3;

/// The label of a terminal with markers, and these markers.
const LABEL: u8 = b'U';
const END: u8 = 0;
const DISCARD: u8 = 3;

/// The numbers of `statx`, `newfstatat` and `ioctl`.
#[cfg(target_arch = "x86_64")]
const CALLS: (c_long, c_long, c_long) = (332, 262, 16);
#[cfg(not(target_arch = "x86_64"))]
const CALLS: (c_long, c_long, c_long) = (291, 79, 29);

/// The kernel's settings of a terminal.
#[derive(Default)]
#[repr(C)]
struct Termios {
    flags: [u32; 4],
    discipline: u8,
    characters: [u8; 19],
}

// They come from the program's glibc, and set its `errno`.
unsafe extern "C" {
    fn syscall(number: c_long, ...) -> c_long;
    fn __errno_location() -> *mut c_int;
    fn __read(descriptor: c_int, buffer: *mut u8, size: usize) -> isize;
    fn _IO_file_read(file: *mut c_void, buffer: *mut u8, size: isize) -> isize;
    fn fileno(file: *mut c_void) -> c_int;
    fn getpagesize() -> c_int;
    fn mprotect(address: usize, size: usize, protection: c_int) -> c_int;
    // These two are the tables of the operations of a `FILE`. Only their addresses are used.
    fn _IO_file_jumps();
    fn _IO_wfile_jumps();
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

#[unsafe(no_mangle)]
unsafe extern "C" fn read(descriptor: c_int, buffer: *mut u8, size: usize) -> isize {
    // SAFETY: the caller passes the arguments of this function.
    unsafe { follow_markers(descriptor, buffer, || __read(descriptor, buffer, size)) }
}

unsafe extern "C" fn read_file(file: *mut c_void, buffer: *mut u8, size: isize) -> isize {
    // SAFETY: glibc passes the arguments of this function.
    unsafe { follow_markers(fileno(file), buffer, || _IO_file_read(file, buffer, size)) }
}

/// Makes `fgets` and its like follow the markers, since they bypass `read`. The loader calls it.
#[unsafe(no_mangle)]
unsafe extern "C" fn _init() {
    const READ_AT: usize = 14;
    if labelled_terminal(0).is_none() {
        return;
    }
    for table in [_IO_file_jumps as *mut usize, _IO_wfile_jumps as *mut usize] {
        // SAFETY: the layout is part of glibc's ABI, and the entry is checked. No other thread runs yet.
        unsafe {
            let entry = table.add(READ_AT);
            let page = entry as usize & !(getpagesize() as usize - 1);
            if entry.read_volatile() == _IO_file_read as *const () as usize
                && mprotect(page, 1, PROT_READ_WRITE) == 0
            {
                entry.write_volatile(read_file as *const () as usize);
            }
        }
    }
}

/// Calls `fill`, which must return the number of bytes that it has written to `buffer`.
unsafe fn follow_markers(descriptor: c_int, buffer: *mut u8, fill: impl Fn() -> isize) -> isize {
    let has_markers = || labelled_terminal(descriptor).is_some_and(|it| it.flags[3] & ICANON != 0);
    loop {
        let length = fill();
        if length <= 0 {
            return length;
        }
        // SAFETY: `fill` has written this byte.
        match unsafe { *buffer.offset(length - 1) } {
            END if length == 1 && has_markers() => return 0,
            DISCARD if has_markers() => {}
            _ => return length,
        }
    }
}

fn labelled_terminal(descriptor: c_int) -> Option<Termios> {
    let mut settings = Termios::default();
    // SAFETY: the request writes a `Termios`, or nothing. Each thread has its own `errno`.
    unsafe {
        let errno = *__errno_location();
        syscall(CALLS.2, descriptor, TCGETS, &raw mut settings);
        *__errno_location() = errno;
    }
    (settings.characters[18] == LABEL).then_some(settings)
}

// No function above can panic.
#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    loop {}
}
