//! The functions for sockets and the names of hosts.

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::io;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;

use libc::{addrinfo, sockaddr, socklen_t};
use socket2::SockAddr;

use super::checked;
use crate::kernel::{Socket, error};

replace! {
    |caller, real|

    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int {
        caller.kernel.open(domain, kind).map(|(descriptor, _)| descriptor)
    }

    fn bind(fd: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
        let socket = caller.kernel.socket(fd)?;
        read_address(address, length).and_then(|it| caller.kernel.bind(&socket, it)).map(|()| 0)
    }

    fn listen(fd: c_int, backlog: c_int) -> c_int {
        caller.kernel.listen(&*caller.kernel.socket(fd)?).map(|()| 0)
    }

    fn accept4(fd: c_int, address: *mut sockaddr, length: *mut socklen_t, flags: c_int) -> c_int {
        let socket = caller.kernel.socket(fd)?;
        caller.kernel.accept(&socket, BorrowedFd::borrow_raw(fd), flags).map(|(accepted, peer)| {
            write_address(&socket, peer, address, length);
            accepted
        })
    }

    fn connect(fd: c_int, address: *const sockaddr, length: socklen_t) -> c_int {
        // A socket that was made outside the world must not reach the real network either.
        caller.kernel.socket(fd).ok_or(error(libc::ENETUNREACH)).and_then(|socket| {
            let to = read_address(address, length)?;
            caller.kernel.connect(&socket, BorrowedFd::borrow_raw(fd), to).map(|()| 0)
        })
    }

    fn getsockname(fd: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
        let socket = caller.kernel.socket(fd)?;
        Ok(write_address(&socket, socket.local(), address, length))
    }

    fn getpeername(fd: c_int, address: *mut sockaddr, length: *mut socklen_t) -> c_int {
        let socket = caller.kernel.socket(fd)?;
        socket.peer().map(|peer| write_address(&socket, peer, address, length))
    }

    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const c_void, length: socklen_t) -> c_int {
        let socket = caller.kernel.socket(fd).filter(|_| !value.is_null())?;
        socket.set_option((level, name), std::slice::from_raw_parts(value.cast(), length as usize));
        Ok(0)
    }

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_void, length: *mut socklen_t) -> c_int {
        Ok(write(&caller.kernel.socket(fd)?.option((level, name))?, value.cast(), length))
    }

    /// A pair of Unix sockets shows a reset as the end of the stream.
    fn recv(fd: c_int, buffer: *mut c_void, length: usize, flags: c_int) -> isize {
        let socket = caller.kernel.socket(fd)?;
        match checked(real(fd, buffer, length, flags | libc::MSG_DONTWAIT)) {
            Ok(0) if length > 0 => socket.take_error().map_or(Ok(0), |code| Err(error(code))),
            Err(why) => caller.kernel.check_nonblocking(BorrowedFd::borrow_raw(fd)).and(Err(why)),
            read => read,
        }
    }

    /// libc gets only numbers, so it asks no server, and its `freeaddrinfo` frees the result.
    fn getaddrinfo(name: *const c_char, service: *const c_char, hints: *const addrinfo, found: *mut *mut addrinfo) -> c_int {
        let name = (!name.is_null()).then(|| CStr::from_ptr(name).to_string_lossy())?;
        let mut hints = hints.as_ref().copied().unwrap_or(std::mem::zeroed());
        hints.ai_flags = hints.ai_flags & !libc::AI_ADDRCONFIG | libc::AI_NUMERICHOST;
        let address = caller.kernel.resolve(&name).and_then(|it| CString::new(it.to_string()).ok());
        Ok(address.map_or(libc::EAI_NONAME, |it| real(it.as_ptr(), service, &raw const hints, found)))
    }
}

/// # Safety
/// `address` must have `length` readable bytes.
unsafe fn read_address(address: *const sockaddr, length: socklen_t) -> io::Result<SocketAddr> {
    // SAFETY: the storage is zeroed, and gets no more bytes than it has room for.
    let ((), address) = unsafe {
        SockAddr::try_init(|storage, room| {
            *room = length.min(*room);
            storage.cast::<u8>().copy_from(address.cast(), *room as usize);
            Ok(())
        })
    }?;
    let address = address.as_socket().ok_or(error(libc::EAFNOSUPPORT))?;
    Ok((address.ip().to_canonical(), address.port()).into())
}

/// # Safety
/// As for [`write()`].
unsafe fn write_address(
    socket: &Socket,
    address: SocketAddr,
    to: *mut sockaddr,
    length: *mut socklen_t,
) -> c_int {
    let address = SockAddr::from(socket.shown(address));
    // SAFETY: an address has as many bytes as its length says. The caller guarantees the rest.
    unsafe {
        write(
            std::slice::from_raw_parts(address.as_ptr().cast(), address.len() as usize),
            to.cast(),
            length,
        )
    }
}

/// Writes as many bytes as there is room for, and their number. Returns the result of a call that has succeeded.
///
/// # Safety
/// Unless `to` is null, it must have `*length` writable bytes.
unsafe fn write(bytes: &[u8], to: *mut u8, length: *mut socklen_t) -> c_int {
    if !to.is_null() {
        // SAFETY: the caller guarantees it.
        unsafe {
            *length = (*length).min(bytes.len() as socklen_t);
            to.copy_from(bytes.as_ptr(), *length as usize);
        }
    }
    0
}
