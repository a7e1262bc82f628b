//! TLS to PostgreSQL that the driver cannot do by itself.
//!
//! sqlx adds the public authorities to those of `sslrootcert`, and accepts neither another verifier
//! nor another socket. So for such a URL it connects to a loopback port of this process, and the
//! tunnel makes the connection to the server. The tunnel reads its files for each connection.
//!
//! Other users of the machine can reach that port. A connection must therefore show a random ticket,
//! before it can use the client's certificate or the network.

mod messages;
mod trust;

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, copy, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;
use umbel_config::secret::Secret;

pub(crate) use self::messages::Failure;
use self::messages::{Startup, TLS_REQUEST};
use crate::url::{Host, Mode, Tls};

/// Maximum number of connections that have not shown a ticket yet. Further ones wait.
const STRANGERS_MAX: usize = 256;

/// Maximum time that a connection has to show its ticket.
const TICKET_WITHIN: Duration = Duration::from_secs(10);

/// The pause after a failure to accept, such as a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A tunnel to one host. After a drop it accepts no connections, and the open ones continue.
pub(crate) struct Tunnel {
    /// The place to which the driver connects.
    pub(crate) entrance: Host,
    route: Arc<Route>,
    _is_used: oneshot::Sender<()>,
}

struct Route {
    host: Host,
    tls: Tls,
    token: Secret,
}

/// A tunnel that starts when it is first needed. The clones of a URL share it.
#[derive(Clone, Default)]
pub(crate) struct LazyTunnel(Arc<Mutex<Option<Arc<Tunnel>>>>);

impl LazyTunnel {
    pub(crate) fn start(&self, host: &Host, tls: &Tls) -> io::Result<Arc<Tunnel>> {
        let mut tunnel = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*tunnel {
            Some(tunnel) => Ok(tunnel.clone()),
            None => Ok(tunnel.insert(Arc::new(Tunnel::start(host, tls)?)).clone()),
        }
    }
}

/// A tunnel is no part of the value of its URL.
impl PartialEq for LazyTunnel {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LazyTunnel {}

impl Tunnel {
    /// Starts a thread, because the pool of leases must work while the program's runtime is busy.
    fn start(host: &Host, tls: &Tls) -> io::Result<Self> {
        let mut token = [0; 16];
        let random = trust::provider().secure_random.fill(&mut token);
        random.map_err(|_| io::Error::other("the system has no random numbers"))?;
        let token = format!("{:032x}", u128::from_le_bytes(token)).into();
        let route = Arc::new(Route { host: host.clone(), tls: tls.clone(), token });

        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        listener.set_nonblocking(true)?;
        let entrance = Host::at(listener.local_addr()?);
        let (is_used, dropped) = oneshot::channel();
        let own_route = route.clone();
        std::thread::Builder::new().name("umbel-postgres".into()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            if let Err(why) =
                runtime.and_then(|it| it.block_on(serve(listener, own_route, dropped)))
            {
                tracing::error!(%why, "the thread for TLS to PostgreSQL could not start");
            }
        })?;
        Ok(Self { entrance, route, _is_used: is_used })
    }

    /// Returns the word in `options` that admits a connection, and names the address to dial.
    pub(crate) fn ticket(&self, address: Option<IpAddr>) -> String {
        messages::ticket(self.route.token.expose(), address)
    }
}

async fn serve(
    listener: std::net::TcpListener,
    route: Arc<Route>,
    mut dropped: oneshot::Receiver<()>,
) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let strangers = Arc::new(Semaphore::new(STRANGERS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let next = async { (strangers.clone().acquire_owned().await, listener.accept().await) };
        tokio::select! {
            _ = &mut dropped => break,
            Some(_) = connections.join_next() => {}
            next = next => match next {
                (Ok(permit), Ok((client, _))) => {
                    connections.spawn(pass(client, permit, route.clone()));
                }
                _ => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
    Ok(())
}

/// Passes one connection of the driver to the server, until either closes it.
async fn pass(
    mut client: TcpStream,
    stranger: OwnedSemaphorePermit,
    route: Arc<Route>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let startup = timeout(TICKET_WITHIN, Startup::read(&mut client)).await??;
    if !route.token.is(startup.token.as_bytes()) {
        return Ok(());
    }
    drop(stranger);
    let opened = tokio::select! {
        opened = open(&route, &startup) => opened,
        // The driver sends nothing before the answer, so it has given up.
        _ = client.read_u8() => return Ok(()),
    };
    let (server, first_byte) = match opened {
        Ok(opened) => opened,
        Err(failure) => return client.write_all(&failure.message()).await,
    };
    client.write_u8(first_byte).await?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = split(server);
    tokio::select! {
        end = copy(&mut from_client, &mut to_server) => end.map(drop),
        end = copy(&mut from_server, &mut to_client) => end.map(drop),
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to the server, and sends the driver's first message. Returns the first byte of the answer.
async fn open(route: &Route, startup: &Startup) -> Result<(Box<dyn Stream>, u8), Failure> {
    let Route { host, tls, .. } = route;
    let files = tls.clone();
    let config = spawn_blocking(move || trust::config(&files)).await.map_err(io::Error::from)?;
    let connector = TlsConnector::from(Arc::new(config.map_err(Failure::File)?));
    let mut socket = match startup.address {
        Some(address) => TcpStream::connect((address, host.port())).await?,
        None => TcpStream::connect((&*host.name, host.port())).await?,
    };
    socket.set_nodelay(true)?;
    socket.write_all(&TLS_REQUEST).await?;
    // Reading just one byte keeps unprotected ones out of the session.
    let mut server: Box<dyn Stream> = match socket.read_u8().await? {
        b'S' => {
            let name = ServerName::try_from(host.name.clone());
            let name = name.map_err(|why| io::Error::new(ErrorKind::InvalidData, why))?;
            Box::new(connector.connect(name, socket).await?)
        }
        b'N' if tls.mode == Mode::Prefer => Box::new(socket),
        b'N' => return Err(Failure::Untrusted("the server does not support TLS".into())),
        _ => return Err(Failure::Unreachable("the server refused the request for TLS".into())),
    };
    server.write_all(&startup.message).await?;
    server.flush().await?;
    // In TLS 1.3, the refusal of the client's certificate arrives only now.
    let first_byte = server.read_u8().await?;
    Ok((server, first_byte))
}
