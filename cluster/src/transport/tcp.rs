//! A transport over TCP with mutual TLS.

use std::fmt;
use std::io;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
pub(super) use descriptor::Descriptor;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};
use socket::{BurstTracker, Socket};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::{
    AddressError, CertificateFault, Connection, DialOptions, Incoming, Listener, Proof, Sensor,
    Step, Transport, TransportError,
};
use crate::certs::{CertifiedName, CertsError, Credentials, Validity};
use crate::protocol::Identity;
use crate::tls::TlsConfigs;

mod connect;
mod descriptor;
mod socket;

/// The maximum time and number of bytes for which this end reads from a peer that it refused.
/// Closing a socket with unread data sends a reset, which may overtake the alert with the reason.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 * 1024;

/// The size of the read buffer, which is filled with a single system call. Without it, rustls needs
/// four or five system calls per record. The size fits the four full records that rustls writes at
/// once. Each has 16 KiB of data and 22 more bytes: header, content type, and the cipher's tag (RFC
/// 8446, section 5.2).
const READ_BYTES: usize = 4 * (16 * 1024 + 22);

/// A node's transport over TCP, encrypted and mutually authenticated with TLS 1.3.
///
/// Addresses are `host:port`. Nagle's algorithm is disabled. Sessions are never resumed, so each
/// connection checks both certificates again. Clones belong to the same node and share their
/// credentials. [`DialOptions::packet_bytes_max`] has an effect only on Linux.
#[derive(Clone)]
pub struct TcpTransport {
    identity: Identity,
    clock: Arc<dyn TimeProvider>,
    tls: Arc<ArcSwap<TlsConfigs>>,
    busy_poll: bool,
    bursts: Arc<BurstTracker>,
}

impl TcpTransport {
    /// Creates the transport of the node that `credentials` name. The dates of certificates are
    /// checked against the system clock.
    #[must_use]
    pub fn new(credentials: &Credentials) -> Self {
        Self::with_clock(credentials, Arc::new(DefaultTimeProvider))
    }

    /// Creates a transport like [`new`](Self::new), but checks the dates of certificates against
    /// `clock`.
    #[must_use]
    pub fn with_clock(credentials: &Credentials, clock: Arc<dyn TimeProvider>) -> Self {
        let tls = TlsConfigs::new(credentials, Arc::clone(&clock));
        let tls = Arc::new(ArcSwap::from_pointee(tls));
        let (identity, bursts) = (credentials.identity().clone(), Arc::new(BurstTracker::new()));
        Self { identity, clock, tls, busy_poll: true, bursts }
    }

    /// Sets whether connections use busy polling when it is faster: see
    /// [`NodeConfig::busy_poll`](crate::NodeConfig::busy_poll). Default: true.
    #[must_use]
    pub fn busy_poll(self, busy_poll: bool) -> Self {
        Self { busy_poll, ..self }
    }

    /// Returns `None` if busy polling is disabled.
    fn bursts(&self) -> Option<Arc<BurstTracker>> {
        self.busy_poll.then(|| Arc::clone(&self.bursts))
    }
}

impl fmt::Debug for TcpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpTransport").field("identity", &self.identity).finish_non_exhaustive()
    }
}

impl Transport for TcpTransport {
    fn identity(&self) -> &Identity {
        &self.identity
    }

    fn listen(
        &self,
        address: &str,
    ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        let (address, tls) = (address.to_owned(), Arc::clone(&self.tls));
        let bursts = self.bursts();
        async move {
            let listening = async {
                let listener = TcpListener::bind(&address).await?;
                let address = listener.local_addr()?.to_string();
                Ok(TlsListener { listener, address, tls, bursts })
            };
            match listening.await {
                Ok(listener) => Ok(Box::new(listener) as Box<dyn Listener>),
                Err(source) => Err(TransportError::Listen { address, source }),
            }
        }
        .boxed()
    }

    fn check_address(&self, address: &str) -> Result<(), AddressError> {
        let (host, port) = address.rsplit_once(':').ok_or(AddressError::NoPort)?;
        match port.parse::<u16>() {
            Err(_) => Err(AddressError::NoPort),
            Ok(_) if host.is_empty() => Err(AddressError::NoHost),
            Ok(0) => Err(AddressError::PortZero),
            Ok(_) => check_host(host),
        }
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.dial_with(address, DialOptions::inherited())
    }

    fn dial_with(
        &self,
        address: &str,
        options: DialOptions,
    ) -> BoxFuture<'static, Result<Connection, TransportError>> {
        dial(address.to_owned(), options, Arc::clone(&self.tls), self.bursts()).boxed()
    }

    fn bulk_on_thread(&self) -> bool {
        true
    }

    fn judge(&self, proof: &Proof) -> Result<Duration, CertificateFault> {
        // If the clock cannot be read, no certificate counts as valid. Handshakes fail in this case
        // too.
        let now = self.clock.current_time().ok_or(CertificateFault::NotValidNow)?;
        let tls = self.tls.load();
        tls.judge(proof.chain(), now)?;
        let until =
            tls.credentials.lists_until().map_or(proof.until(), |lists| lists.min(proof.until()));
        Ok(Duration::from_secs(until.as_secs().saturating_sub(now.as_secs())))
    }

    fn credentials(&self) -> Option<Credentials> {
        Some(self.tls.load().credentials.clone())
    }

    fn rotate(&self, credentials: &Credentials) -> Result<(), CertsError> {
        if *credentials.identity() != self.identity {
            return Err(CertsError::OtherIdentity {
                ours: self.identity.clone(),
                theirs: credentials.identity().clone(),
            });
        }
        let ours = self.tls.load().credentials.uri().to_owned();
        if credentials.uri() != ours {
            return Err(CertsError::OtherUri { ours, theirs: credentials.uri().to_owned() });
        }
        self.tls.store(Arc::new(TlsConfigs::new(credentials, Arc::clone(&self.clock))));
        Ok(())
    }
}

/// Rejects hosts that no lookup can resolve, so that they are not dialled forever.
fn check_host(host: &str) -> Result<(), AddressError> {
    if host.contains(['/', ',', '@']) {
        return Err(AddressError::NotAHost);
    }
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_address = bracketed.unwrap_or(host).parse::<Ipv6Addr>().is_ok();
    // An address with a zone, such as `fe80::1%2`, is left to the system to check.
    if host.contains([':', '[', ']']) && !is_address && !host.contains('%') {
        return Err(AddressError::Brackets);
    }
    Ok(())
}

struct TlsListener {
    listener: TcpListener,
    address: String,
    tls: Arc<ArcSwap<TlsConfigs>>,
    bursts: Option<Arc<BurstTracker>>,
}

impl Listener for TlsListener {
    fn address(&self) -> String {
        self.address.clone()
    }

    fn accept(&mut self) -> BoxFuture<'_, Result<Incoming, TransportError>> {
        async move {
            loop {
                match self.listener.accept().await {
                    Ok((stream, from)) => {
                        let from = from.to_string();
                        let (tls, bursts) = (Arc::clone(&self.tls), self.bursts.clone());
                        let sensor = Sensor::default();
                        let handshake =
                            accept(stream, from.clone(), sensor.clone(), tls, bursts).boxed();
                        return Ok(Incoming { from, handshake, sensor });
                    }
                    // The client closed the connection before it was accepted. The listener still
                    // works.
                    Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                    Err(source) => {
                        let address = self.address.clone();
                        return Err(TransportError::Accept { address, source });
                    }
                }
            }
        }
        .boxed()
    }
}

async fn dial(
    address: String,
    options: DialOptions,
    tls: Arc<ArcSwap<TlsConfigs>>,
    bursts: Option<Arc<BurstTracker>>,
) -> Result<Connection, TransportError> {
    let connecting = async {
        let stream = connect::connect(&address, &options).await?;
        stream.set_nodelay(true)?;
        let name = ServerName::from(stream.peer_addr()?.ip());
        Ok((buffered(stream, &options.sensor), name))
    };
    let (stream, name) = match connecting.await {
        Ok(connected) => connected,
        Err(source) => return Err(TransportError::Unreachable { address, source }),
    };
    options.sensor.begin(Step::Securing);
    let tls = tls.load_full();
    let connector = TlsConnector::from(Arc::clone(&tls.client));
    match connector.connect(name, stream).into_fallible().await {
        Ok(mut stream) => {
            stream.get_mut().0.get_mut().enable_busy_poll(bursts);
            let (peer, proof) = authenticated_peer(stream.get_ref().1.peer_certificates(), &tls);
            Ok(Connection { stream: Box::new(stream), peer, address, proof: Some(proof) })
        }
        Err((error, stream)) => Err(refuse(&address, error, stream).await),
    }
}

async fn accept(
    stream: TcpStream,
    address: String,
    sensor: Sensor,
    tls: Arc<ArcSwap<TlsConfigs>>,
    bursts: Option<Arc<BurstTracker>>,
) -> Result<Connection, TransportError> {
    if let Err(source) = stream.set_nodelay(true) {
        return Err(TransportError::Lost { address, source });
    }
    let stream = buffered(stream, &sensor);
    let tls = tls.load_full();
    let acceptor = TlsAcceptor::from(Arc::clone(&tls.server));
    match acceptor.accept(stream).into_fallible().await {
        Ok(mut stream) => {
            stream.get_mut().0.get_mut().enable_busy_poll(bursts);
            let (peer, proof) = authenticated_peer(stream.get_ref().1.peer_certificates(), &tls);
            Ok(Connection { stream: Box::new(stream), peer, address, proof: Some(proof) })
        }
        Err((error, stream)) => Err(refuse(&address, error, stream).await),
    }
}

fn buffered(stream: TcpStream, sensor: &Sensor) -> BufReader<Socket> {
    BufReader::with_capacity(READ_BYTES, Socket::new(stream, sensor))
}

/// Returns the identity of the peer after a handshake, and its proof.
fn authenticated_peer(
    chain: Option<&[CertificateDer<'static>]>,
    tls: &TlsConfigs,
) -> (Identity, Proof) {
    let chain = chain.unwrap_or_default();
    let peer = chain
        .first()
        .and_then(|certificate| CertifiedName::of(certificate).ok())
        .expect("the handshake has verified the identity in this certificate");
    let ours = tls.credentials.validity().not_after;
    let ends = chain.iter().filter_map(Validity::of).map(|validity| validity.not_after);
    (peer.identity, Proof::new(chain.to_vec(), ends.fold(ours, std::cmp::min)))
}

/// Converts the error of a failed handshake. If this end sent an alert, waits until the peer could
/// read it.
async fn refuse(address: &str, error: io::Error, mut stream: BufReader<Socket>) -> TransportError {
    let error = TransportError::from_io(address, error);
    if matches!(error, TransportError::CertificateRefused { .. } | TransportError::Tls { .. }) {
        let lingering = async {
            stream.shutdown().await?;
            let mut rest = stream.take(LINGER_BYTES);
            tokio::io::copy(&mut rest, &mut tokio::io::sink()).await
        };
        // The error is the same, whatever the outcome of the shutdown.
        let _ = tokio::time::timeout(LINGER, lingering).await;
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transport() -> TcpTransport {
        let authority = crate::Authority::create("test".parse().expect("a name")).expect("entropy");
        let node = "a".parse().expect("a name");
        TcpTransport::new(&authority.issue(&node, &crate::IssueOptions::new()).expect("in force"))
    }

    #[tokio::test]
    async fn a_dial_of_a_listener_that_says_nothing_reaches_the_step_of_tls() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, options) =
            (listener.local_addr().unwrap().to_string(), DialOptions::default());
        let sensor = options.sensor.clone();
        let _dial = crate::task::spawn_owned(transport().dial_with(&address, options).map(drop));
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.read_u8().await.unwrap();
        assert_eq!(sensor.step(), Step::Securing);
    }

    /// A wrapper without `dial_with`. It dials at once, or only when its future is polled.
    struct Wrapper {
        inner: Arc<TcpTransport>,
        is_lazy: bool,
    }

    impl Transport for Wrapper {
        fn identity(&self) -> &Identity {
            self.inner.identity()
        }

        fn listen(
            &self,
            at: &str,
        ) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
            self.inner.listen(at)
        }

        fn dial(&self, at: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
            let (inner, at) = (self.inner.clone(), at.to_owned());
            if self.is_lazy {
                async move { inner.dial(&at).await }.boxed()
            } else {
                inner.dial(&at)
            }
        }
    }

    #[tokio::test]
    async fn the_options_of_a_dial_pass_a_wrapper_that_does_not_know_them() {
        for is_lazy in [false, true] {
            let wrapper = Wrapper { inner: Arc::new(transport()), is_lazy };
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let options = DialOptions::default();
            let dial =
                wrapper.dial_with(&listener.local_addr().unwrap().to_string(), options.clone());
            let _dial = crate::task::spawn_owned(dial.map(drop));
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            assert_eq!(options.sensor.step(), Step::Securing);
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_limit_of_the_dialler_makes_the_packets_of_both_ends_small() {
        const BYTES: usize = 120_000;
        let transport = transport();
        let mut listener = transport.listen("127.0.0.1:0").await.unwrap();
        let options = DialOptions { packet_bytes_max: Some(1200), ..DialOptions::default() };
        let near = options.sensor.clone();
        let (dialled, (accepted, far)) =
            tokio::join!(transport.dial_with(&listener.address(), options), async {
                let incoming = listener.accept().await.unwrap();
                let sensor = incoming.sensor.clone();
                (incoming.handshake().await, sensor)
            });
        let mut ends = [dialled.unwrap().stream, accepted.unwrap().stream];
        for sensor in [&near, &far] {
            let ([from, to], mut read) = (&mut ends, vec![0; BYTES]);
            let write = async { from.write_all(&vec![7; BYTES]).await.and(from.flush().await) };
            tokio::try_join!(write, to.read_exact(&mut read)).unwrap();
            let sent = sensor.read().unwrap().sent as usize;
            assert!((BYTES / 1200..BYTES / 100).contains(&sent), "{sent} segments");
            ends.reverse();
        }
        assert!(near.read().unwrap().received as usize >= BYTES / 1200);
        drop(ends);
        assert!(near.read().is_none() && far.read().is_none(), "a closed socket is not read");
    }

    #[test]
    fn an_address_without_a_host_or_a_port_is_rejected() {
        let transport = transport();
        for (address, found) in [
            ("node-2.example.org:7401", Ok(())),
            ("10.0.0.1:1", Ok(())),
            ("[::1]:65535", Ok(())),
            (":7401", Err(AddressError::NoHost)),
            ("node-2", Err(AddressError::NoPort)),
            ("node-2:", Err(AddressError::NoPort)),
            ("node-2:65536", Err(AddressError::NoPort)),
            ("node-2:http", Err(AddressError::NoPort)),
            ("node-2:0", Err(AddressError::PortZero)),
            // An IPv6 address without brackets is accepted if it can only be an address with a
            // port.
            ("::1:7401", Ok(())),
            ("::1", Err(AddressError::Brackets)),
            ("fe80::1", Err(AddressError::Brackets)),
            ("2001:db8:0:0:8:800:200c:4170", Err(AddressError::Brackets)),
            ("[::1]", Err(AddressError::NoPort)),
            ("[::1:7401", Err(AddressError::Brackets)),
            ("http://node-2:7401", Err(AddressError::NotAHost)),
            ("node-1:7401,node-2:7401", Err(AddressError::NotAHost)),
        ] {
            assert_eq!(transport.check_address(address), found, "{address}");
        }
    }
}
