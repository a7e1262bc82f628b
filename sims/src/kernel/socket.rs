//! The TCP sockets of a process. The program has one end of a real pair of Unix sockets, so the real epoll serves
//! it. A [relay](super::relay) connects the other end to the world's network.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::{BorrowedFd, IntoRawFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use socket2::{Domain, SockRef, Type};
use tokio::task::AbortHandle;

use super::relay::Relay;
use super::{Kernel, Open, address, error};
use crate::host::ip_of;
use crate::network::{Port, SimStream};

/// The buffer of each direction of a pair, whatever the real machine's default is.
const BUFFER_BYTES: usize = 32 * 1024;

/// A socket, for as long as the program has a descriptor of it.
pub(crate) struct Socket {
    relay: Arc<Relay>,
    is_v6: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    local: Option<SocketAddr>,
    peer: Option<SocketAddr>,
    listener: Option<Listener>,
    /// The values of options by their levels and names. Only `SO_KEEPALIVE` has an effect, and a client's `SO_LINGER`.
    options: BTreeMap<(i32, i32), Vec<u8>>,
}

struct Listener {
    _port: Port,
    task: AbortHandle,
    /// The connections that the program has not accepted. The listener has one byte to read for each.
    backlog: Arc<Mutex<VecDeque<SimStream>>>,
}

impl Kernel {
    /// Creates a socket. `kind` includes the flags.
    pub(crate) fn open(&self, domain: i32, kind: i32) -> io::Result<(RawFd, Arc<Socket>)> {
        let is_stream = kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC) == libc::SOCK_STREAM;
        if !is_stream || ![libc::AF_INET, libc::AF_INET6].contains(&domain) {
            let why = "a socket was refused: the world has only TCP, and no UDP or Unix sockets";
            return Err(self.refuse(libc::EPROTONOSUPPORT, why.into()));
        }
        let runtime = self.runtime()?;
        let _entered = runtime.enter();
        let (near, far) = socket2::Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        for (end, is_nonblocking) in [(&near, kind & libc::SOCK_NONBLOCK != 0), (&far, true)] {
            end.set_nonblocking(is_nonblocking)?;
            end.set_send_buffer_size(BUFFER_BYTES)?;
        }
        let relay = Relay::new(self.shared.clone(), self.place.machine, far.into())?;
        let is_v6 = domain == libc::AF_INET6;
        let socket = Arc::new(Socket { relay, is_v6, state: Mutex::default() });
        let near = near.into_raw_fd();
        self.descriptors.lock().insert(near, Open::Socket(socket.clone()));
        Ok((near, socket))
    }

    pub(crate) fn socket(&self, descriptor: RawFd) -> Option<Arc<Socket>> {
        match self.descriptors.lock().get(&descriptor)? {
            Open::Socket(socket) => Some(socket.clone()),
            Open::Locked(_) | Open::Records(_) => None,
        }
    }

    pub(crate) fn bind(&self, socket: &Socket, mut local: SocketAddr) -> io::Result<()> {
        if self.machine_at(local.ip()) != Some(self.place.machine) {
            return Err(error(libc::EADDRNOTAVAIL));
        }
        while local.port() == 0 {
            let port = self.shared.network().ephemeral_port();
            local.set_port(if self.is_taken(port) { 0 } else { port });
        }
        socket.state.lock().local = Some(local);
        if self.is_taken(local.port()) { Err(error(libc::EADDRINUSE)) } else { Ok(()) }
    }

    fn is_taken(&self, port: u16) -> bool {
        let names = address::listeners(self.place.machine, port);
        names.iter().any(|it| self.shared.network().has_listener(it))
    }

    pub(crate) fn listen(&self, socket: &Socket) -> io::Result<()> {
        if socket.state.lock().listener.is_some() {
            return Ok(());
        }
        self.bind(socket, socket.local())?;
        let [public, private] = address::listeners(self.place.machine, socket.local().port());
        let name = if socket.local().ip().is_loopback() { private } else { public };
        let port = Port::open(self.shared.clone(), self.place, name);
        let backlog = Arc::<Mutex<_>>::default();
        let task =
            self.runtime()?.spawn(socket.relay.clone().listen(port.incoming(), backlog.clone()));
        socket.state.lock().listener =
            Some(Listener { _port: port, task: task.abort_handle(), backlog });
        Ok(())
    }

    pub(crate) fn accept(
        &self,
        listener: &Socket,
        near: BorrowedFd<'_>,
        flags: i32,
    ) -> io::Result<(RawFd, SocketAddr)> {
        self.check_nonblocking(near)?;
        let backlog = listener.state.lock().listener.as_ref().map(|it| it.backlog.clone());
        let backlog = backlog.ok_or(error(libc::EINVAL))?;
        (&*SockRef::from(&near)).read_exact(&mut [0])?;
        let stream = backlog.lock().pop_front().ok_or(error(libc::EAGAIN))?;
        let machine = stream.peer_machine().ok_or(error(libc::ECONNABORTED))?;
        let domain = if listener.is_v6 { libc::AF_INET6 } else { libc::AF_INET };
        let (descriptor, socket) = self.open(domain, libc::SOCK_STREAM | flags)?;
        let (local, peer) = self.ends(machine, listener.local().port(), stream.dialler_port());
        *socket.state.lock() = State { local: Some(local), peer: Some(peer), ..State::default() };
        self.runtime()?.spawn(socket.relay.clone().run(stream, machine != self.place.machine));
        Ok((descriptor, socket.peer()?))
    }

    /// Begins to connect. The socket becomes writable when that has succeeded or failed.
    pub(crate) fn connect(
        &self,
        socket: &Socket,
        near: BorrowedFd<'_>,
        to: SocketAddr,
    ) -> io::Result<()> {
        self.check_nonblocking(near)?;
        if socket.peer().is_ok() {
            return Err(error(libc::EISCONN));
        }
        let machine = self.machine_at(to.ip()).ok_or_else(|| {
            let why = format!("the world has no address {to}: name a host of `World::outside`");
            self.refuse(libc::ENETUNREACH, why)
        })?;
        let [public, private] = address::listeners(machine, to.port());
        let is_private = self.shared.network().has_listener(&private);
        if is_private && machine != self.place.machine {
            let port = to.port();
            self.explain(format!(
                "machine {machine} serves port {port} only on loopback: bind 0.0.0.0"
            ));
        }
        let is_local = to.ip().is_loopback() || to.ip().is_unspecified();
        let name = if is_private && is_local { private } else { public };
        // A full buffer keeps the socket from being writable.
        let filler = SockRef::from(&near).send(&vec![0; BUFFER_BYTES])?;
        let stream = SimStream::dial(self.shared.clone(), self.place, machine, &name);
        let mut state = socket.state.lock();
        state.local = Some(self.ends(machine, stream.dialler_port(), to.port()).0);
        state.peer = Some(to);
        self.runtime()?.spawn(socket.relay.clone().connect(stream, filler));
        Err(error(libc::EINPROGRESS))
    }

    /// Returns the local and the remote address of a connection with a machine.
    fn ends(&self, machine: usize, local_port: u16, peer_port: u16) -> (SocketAddr, SocketAddr) {
        let own = self.place.machine;
        let ip = |it| if machine == own { Ipv4Addr::LOCALHOST.into() } else { ip_of(it) };
        (SocketAddr::new(ip(own), local_port), SocketAddr::new(ip(machine), peer_port))
    }

    /// Fails for a blocking socket, whose calls would stop the whole world.
    pub(crate) fn check_nonblocking(&self, near: BorrowedFd<'_>) -> io::Result<()> {
        if SockRef::from(&near).nonblocking()? {
            return Ok(());
        }
        Err(self.refuse_blocking())
    }

    pub(crate) fn refuse_blocking(&self) -> io::Error {
        self.refuse(libc::EOPNOTSUPP, "a blocking socket was refused: use `tokio::net`".into())
    }
}

impl Socket {
    pub(crate) fn local(&self) -> SocketAddr {
        self.state.lock().local.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into())
    }

    pub(crate) fn peer(&self) -> io::Result<SocketAddr> {
        self.state.lock().peer.ok_or(error(libc::ENOTCONN))
    }

    /// Returns an address in the family of this socket.
    pub(crate) fn shown(&self, address: SocketAddr) -> SocketAddr {
        if self.is_v6 { address::as_v6(address) } else { address }
    }

    /// Returns the reason why the connection has failed, once.
    pub(crate) fn take_error(&self) -> Option<i32> {
        self.relay.error.lock().take()
    }

    pub(crate) fn set_option(&self, option: (i32, i32), value: &[u8]) {
        if option == (libc::SOL_SOCKET, libc::SO_KEEPALIVE) {
            self.relay.probes.store(value.iter().any(|it| *it != 0), Ordering::Relaxed);
        }
        self.state.lock().options.insert(option, value.to_vec());
    }

    /// Returns the value of an option, or `None` if that of the Unix socket will do.
    pub(crate) fn option(&self, option: (i32, i32)) -> Option<Vec<u8>> {
        let number = |it: i32| it.to_ne_bytes().to_vec();
        if option == (libc::SOL_SOCKET, libc::SO_ERROR) {
            return Some(number(self.take_error().unwrap_or(0)));
        }
        let set = self.state.lock().options.get(&option).cloned();
        set.or((option.0 != libc::SOL_SOCKET).then(|| number(0)))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let linger = self.state.get_mut().options.get(&(libc::SOL_SOCKET, libc::SO_LINGER));
        // Its two numbers are a switch and a time.
        let resets = linger
            .is_some_and(|it| matches!(it.as_chunks::<4>().0, [on, [0, 0, 0, 0]] if *on != [0; 4]));
        self.relay.resets.store(resets, Ordering::Relaxed);
        self.relay.close();
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}
