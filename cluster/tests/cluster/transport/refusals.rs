//! Peers that TLS refuses. Both ends learn the reason.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rcgen::{ExtendedKeyUsagePurpose, SerialNumber};
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use umbel_cluster::CertificateFault as Fault;
use umbel_cluster::{
    Authority, Connection, Credentials, IssueOptions, Listener, TcpTransport, Transport,
    TransportError,
};
use umbel_testkit::log::Warnings;

use super::company::{Company, dial_with, serve_with};
use super::soon;

const HOUR: Duration = Duration::from_secs(60 * 60);

/// A clock that the test controls.
#[derive(Debug)]
pub(super) struct SetClock(AtomicU64);

impl SetClock {
    /// Starts in 2033.
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(AtomicU64::new(2_000_000_000)))
    }

    pub(super) fn advance(&self, by: Duration) {
        self.0.fetch_add(by.as_secs(), Ordering::Relaxed);
    }

    pub(super) fn now(&self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(self.0.load(Ordering::Relaxed)))
    }

    pub(super) fn transport(self: &Arc<Self>, credentials: &Credentials) -> TcpTransport {
        TcpTransport::with_clock(credentials, Arc::clone(self) as _)
    }
}

impl TimeProvider for SetClock {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}

pub(super) async fn listen(transport: &dyn Transport) -> Box<dyn Listener> {
    transport.listen("127.0.0.1:0").await.unwrap()
}

/// Connects two transports and returns the result of each end. The dialler reads once, because with
/// TLS 1.3 it may learn of a refusal only then.
pub(super) async fn meet(
    dialler: &dyn Transport,
    listener: &mut dyn Listener,
) -> (Result<Connection, TransportError>, Result<Connection, TransportError>) {
    let address = listener.address();
    let dial = async {
        let mut connection = dialler.dial(&address).await?;
        match connection.stream.read_exact(&mut [0]).await {
            Ok(_) => Ok(connection),
            Err(error) => Err(TransportError::from_io(&address, error)),
        }
    };
    let accept = async {
        let mut connection = listener.accept().await.unwrap().handshake().await?;
        connection.stream.write_all(b"!").await.unwrap();
        connection.stream.flush().await.unwrap();
        Ok(connection)
    };
    soon(async { tokio::join!(dial, accept) }).await
}

/// Accepts one connection and returns the error with which it is refused.
async fn refusing(listener: &mut dyn Listener) -> TransportError {
    let incoming = listener.accept().await.unwrap();
    soon(incoming.handshake()).await.expect_err("this one must be refused")
}

async fn refused_by_the_acceptor(dialler: &dyn Transport, acceptor: &dyn Transport) -> [Fault; 2] {
    let mut listener = listen(acceptor).await;
    let (dialled, accepted) = meet(dialler, &mut *listener).await;
    match (accepted, dialled) {
        (
            Err(TransportError::CertificateRefused { fault: ours, .. }),
            Err(TransportError::RefusedByPeer { fault: told, .. }),
        ) => [ours, told],
        other => panic!("{other:?}"),
    }
}

async fn refused_by_the_dialler(dialler: &dyn Transport, acceptor: &dyn Transport) -> [Fault; 2] {
    let mut listener = listen(acceptor).await;
    let (dialled, accepted) = meet(dialler, &mut *listener).await;
    match (dialled, accepted) {
        (
            Err(TransportError::CertificateRefused { fault: ours, .. }),
            Err(TransportError::RefusedByPeer { fault: told, .. }),
        ) => [ours, told],
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn an_expired_certificate_is_refused_by_both_ends() {
    let clock = SetClock::new();
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let issue = |node: &str, valid_for| {
        let options = IssueOptions::new().valid_for(valid_for).issued_at(clock.now());
        clock.transport(&authority.issue(&node.parse().unwrap(), &options).unwrap())
    };
    let (brief, lasting) = (issue("brief", HOUR), issue("lasting", 24 * HOUR));
    let (dialled, accepted) = meet(&brief, &mut *listen(&lasting).await).await;
    assert!(dialled.is_ok() && accepted.is_ok());

    // The same transport was accepted before: a TLS session is never resumed after its certificate
    // has expired.
    clock.advance(2 * HOUR);
    let faults = [Fault::Expired, Fault::NotValidNow];
    assert_eq!(refused_by_the_acceptor(&brief, &lasting).await, faults);
    assert_eq!(refused_by_the_dialler(&lasting, &brief).await, faults);
}

#[tokio::test]
async fn a_certificate_that_is_not_valid_yet_is_refused_by_both_ends() {
    let clock = SetClock::new();
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let issue = |node: &str| {
        let options = IssueOptions::new().issued_at(clock.now());
        clock.transport(&authority.issue(&node.parse().unwrap(), &options).unwrap())
    };
    let today = issue("today");
    clock.advance(24 * HOUR);
    let tomorrow = issue("tomorrow");
    clock.0.fetch_sub(24 * 60 * 60, Ordering::Relaxed);
    let faults = [Fault::NotYetValid, Fault::NotValidNow];
    assert_eq!(refused_by_the_acceptor(&tomorrow, &today).await, faults);
    assert_eq!(refused_by_the_dialler(&today, &tomorrow).await, faults);
}

#[tokio::test]
async fn another_authority_for_the_same_cluster_name_is_not_trusted() {
    let [ours, theirs] = [(); 2].map(|()| Authority::create("shop".parse().unwrap()).unwrap());
    let issue = |authority: &Authority, node: &str| {
        let credentials = authority.issue(&node.parse().unwrap(), &IssueOptions::new()).unwrap();
        TcpTransport::new(&credentials)
    };
    let faults = [Fault::ForeignAuthority; 2];
    assert_eq!(refused_by_the_dialler(&issue(&ours, "a"), &issue(&theirs, "b")).await, faults);
}

#[tokio::test]
async fn a_node_that_trusts_a_peer_is_still_refused_by_it() {
    let (ours, theirs) = (Company::new("ours"), Company::new("theirs"));
    let trusting = theirs.issue(&["umbel://shop/a"], |_| {});
    let trusting = TcpTransport::new(&theirs.credentials(&trusting, &[&theirs, &ours]).unwrap());
    let strict = TcpTransport::new(&ours.node("umbel://shop/b"));
    assert_eq!(refused_by_the_acceptor(&trusting, &strict).await, [Fault::ForeignAuthority; 2]);
}

#[tokio::test]
async fn nodes_of_two_clusters_with_the_same_authority_refuse_each_other() {
    let company = Company::new("acme");
    let [shop, bank] =
        ["umbel://shop/a", "umbel://bank/b"].map(|uri| TcpTransport::new(&company.node(uri)));
    assert_eq!(refused_by_the_dialler(&shop, &bank).await, [Fault::OtherCluster; 2]);

    // Let the acceptor refuse, with a dialler that does not verify the server.
    let mut listener = listen(&shop).await;
    let issued = company.issue(&["umbel://bank/b"], |_| {});
    let address = listener.address();
    let (told, refused) = tokio::join!(
        dial_with(&address, Some((vec![issued.certificate], issued.key))),
        refusing(&mut *listener)
    );
    assert_eq!(told.fault(), Some(Fault::OtherCluster), "{told}");
    assert_eq!(refused.fault(), Some(Fault::OtherCluster), "{refused}");
    assert!(refused.to_string().contains("umbel://bank/b"), "{refused}");
}

#[tokio::test]
async fn clusters_with_numeric_names_refuse_each_other() {
    let company = Company::new("acme");
    let [one, two] =
        ["umbel://2024/a", "umbel://2025/b"].map(|uri| TcpTransport::new(&company.node(uri)));
    assert_eq!(refused_by_the_dialler(&one, &two).await, [Fault::OtherCluster; 2]);
}

#[tokio::test]
async fn a_dialler_must_name_exactly_one_node() {
    let company = Company::new("acme");
    let server = TcpTransport::new(&company.node("umbel://shop/server"));
    let mut listener = listen(&server).await;
    for uris in [
        &[][..],
        &["spiffe://shop/a"],
        &["umbel://shop/a", "umbel://shop/b"],
        &["umbel://shop/a", "umbel:b"],
        &["umbel://shop"],
        &["umbel://Shop/a"],
        &["umbel://shop/a/b"],
    ] {
        let issued = company.issue(uris, |_| {});
        let address = listener.address();
        let (told, refused) = tokio::join!(
            dial_with(&address, Some((vec![issued.certificate], issued.key))),
            refusing(&mut *listener)
        );
        assert_eq!(refused.fault(), Some(Fault::NoIdentity), "{uris:?}: {refused}");
        assert_eq!(told.fault(), Some(Fault::NoIdentity), "{uris:?}: {told}");
    }
}

#[tokio::test]
async fn an_acceptor_must_name_exactly_one_node() {
    let company = Company::new("acme");
    let dialler = TcpTransport::new(&company.node("umbel://shop/dialler"));
    let issued = company.issue(&["https://shop/a"], |_| {});
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (refused, told) = tokio::join!(dialler.dial(&address), serve_with(listener, &issued));
    let refused = refused.unwrap_err();
    assert_eq!(refused.fault(), Some(Fault::NoIdentity), "{refused}");
    assert_eq!(told.fault(), Some(Fault::NoIdentity), "{told}");
}

#[tokio::test]
async fn a_certificate_may_have_further_names() {
    let company = Company::new("acme");
    let issued = company.issue(&["spiffe://acme/a", "umbel://shop/a"], |_| {});
    let a = TcpTransport::new(&company.credentials(&issued, &[&company]).unwrap());
    let b = TcpTransport::new(&company.node("umbel://shop/b"));
    let (dialled, accepted) = meet(&a, &mut *listen(&b).await).await;
    assert!(dialled.is_ok());
    assert_eq!(accepted.unwrap().peer, *a.identity());
}

#[tokio::test]
async fn a_dialler_without_a_certificate_is_refused() {
    let server = TcpTransport::new(&Company::new("acme").node("umbel://shop/server"));
    let mut listener = listen(&server).await;
    let address = listener.address();
    let (told, refused) = tokio::join!(dial_with(&address, None), refusing(&mut *listener));
    assert_eq!(refused.fault(), Some(Fault::Missing), "{refused}");
    assert_eq!(told.fault(), Some(Fault::Missing), "{told}");
}

#[tokio::test]
async fn a_certificate_must_be_valid_for_both_ends_of_a_connection() {
    let company = Company::new("acme");
    let dialler = TcpTransport::new(&company.node("umbel://shop/a"));
    let mut listener = listen(&dialler).await;
    let address = listener.address();

    let server_only = company.issue(&["umbel://shop/b"], |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    });
    let (told, refused) = tokio::join!(
        dial_with(&address, Some((vec![server_only.certificate], server_only.key))),
        refusing(&mut *listener)
    );
    assert_eq!(refused.fault(), Some(Fault::WrongPurpose), "{refused}");
    assert_eq!(told.fault(), Some(Fault::WrongPurpose), "{told}");

    let client_only = company.issue(&["umbel://shop/b"], |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (refused, told) = tokio::join!(dialler.dial(&address), serve_with(listener, &client_only));
    assert_eq!(refused.unwrap_err().fault(), Some(Fault::WrongPurpose));
    assert_eq!(told.fault(), Some(Fault::WrongPurpose), "{told}");
}

#[tokio::test]
async fn a_certificate_issued_by_a_node_is_refused() {
    let company = Company::new("acme");
    let server = TcpTransport::new(&company.node("umbel://shop/server"));
    let node = company.issue(&["umbel://shop/mallory"], |_| {});
    let (forged, between) = company.issue_through(node, "umbel://shop/server");
    let mut listener = listen(&server).await;
    let address = listener.address();
    let (_, refused) = tokio::join!(
        dial_with(&address, Some((vec![forged.certificate, between], forged.key))),
        refusing(&mut *listener)
    );
    assert!(matches!(refused, TransportError::CertificateRefused { .. }), "{refused}");
}

#[tokio::test]
async fn a_revoked_certificate_is_refused_by_both_ends() {
    let company = Company::new("acme");
    let serial = SerialNumber::from_slice(&[0x51, 0x52]);
    let issued = company.issue(&["umbel://shop/revoked"], |params| {
        params.serial_number = Some(serial.clone());
    });
    let revoked = TcpTransport::new(&company.credentials(&issued, &[&company]).unwrap());

    let list = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(list.path(), company.revoking(serial)).unwrap();
    let informed = |uri| company.node(uri).with_revocation_lists(list.path()).unwrap();
    let informed =
        ["umbel://shop/a", "umbel://shop/b"].map(|uri| TcpTransport::new(&informed(uri)));
    let [a, b] = &informed;

    assert_eq!(refused_by_the_acceptor(&revoked, a).await, [Fault::Revoked; 2]);
    assert_eq!(refused_by_the_dialler(a, &revoked).await, [Fault::Revoked; 2]);
    let (dialled, accepted) = meet(a, &mut *listen(b).await).await;
    assert!(
        dialled.is_ok() && accepted.is_ok(),
        "certificates that are not on the list are accepted"
    );
}

#[tokio::test]
async fn the_root_above_an_issuing_authority_needs_no_revocation_list() {
    let root = Company::new("acme");
    let serial = SerialNumber::from_slice(&[0x51, 0x52]);
    let issuing = root.authority_below(|params| params.serial_number = Some(serial.clone()));
    let meet_with = async |lists: String| {
        let list = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(list.path(), lists).unwrap();
        let node = |uri| {
            let node = issuing.node_below(&root, uri).with_revocation_lists(list.path());
            TcpTransport::new(&node.unwrap())
        };
        let (a, b) = (node("umbel://shop/a"), node("umbel://shop/b"));
        meet(&a, &mut *listen(&b).await).await
    };
    let other = SerialNumber::from_slice(&[0x41]);
    let (dialled, accepted) = meet_with(issuing.revoking(other.clone())).await;
    assert!(dialled.is_ok() && accepted.is_ok(), "{dialled:?} {accepted:?}");

    let (_, accepted) = meet_with(issuing.revoking(other) + &root.revoking(serial)).await;
    assert_eq!(accepted.unwrap_err().fault(), Some(Fault::Revoked), "a revoked authority");
}

#[tokio::test]
async fn a_client_without_tls_is_disconnected_without_information() {
    let company = Company::new("acme");
    let server = TcpTransport::new(&company.node("umbel://shop/server"));
    let mut listener = listen(&server).await;
    let address = listener.address();
    let talk = async {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        // Send more than the server reads at once. Closing a socket with unread bytes would reset
        // the connection.
        let request = format!("GET / HTTP/1.1\r\ncookie: {}\r\n\r\n", "x".repeat(40_000));
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        stream
            .read_to_end(&mut answer)
            .await
            .expect("the server closes the connection without a reset");
        answer
    };
    let (answer, refused) = tokio::join!(talk, refusing(&mut *listener));
    assert!(answer.len() < 16, "an alert at most, not {} bytes", answer.len());
    assert!(matches!(refused, TransportError::Tls { .. }), "{refused}");
}

#[tokio::test]
async fn a_dialler_that_is_writing_learns_the_reason_of_a_refusal() {
    let clock = SetClock::new();
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let issue = |node: &str, valid_for| {
        let options = IssueOptions::new().valid_for(valid_for).issued_at(clock.now());
        clock.transport(&authority.issue(&node.parse().unwrap(), &options).unwrap())
    };
    let (expired, server) = (issue("expired", HOUR), issue("server", 24 * HOUR));
    clock.advance(2 * HOUR);
    let mut listener = listen(&server).await;
    let address = listener.address();
    let dial = async {
        let mut connection =
            expired.dial(&address).await.expect("with TLS 1.3, the refusal arrives later");
        // Write before the refusal is read. A connection reset in response would hide the reason.
        connection.stream.write_all(&[7; 30_000]).await.unwrap();
        connection.stream.flush().await.unwrap();
        connection.stream.read(&mut [0; 8]).await.expect_err("the server refuses us")
    };
    let accept = async { listener.accept().await.unwrap().handshake().await };
    let (told, accepted) = tokio::join!(dial, accept);
    assert!(accepted.is_err());
    let told = TransportError::from_io(&address, told);
    assert_eq!(told.fault(), Some(Fault::NotValidNow), "{told}");
}

const SVID: &str = "spiffe://acme/ns/prod/umbel/shop/node/a";

#[tokio::test]
async fn nodes_with_spiffe_ids_of_one_path_know_each_other_by_the_last_segment() {
    let company = Company::new("acme");
    let [a, b] = [SVID, "spiffe://acme/ns/prod/umbel/shop/node/b-1"]
        .map(|uri| TcpTransport::new(&company.node(uri)));
    let (dialled, accepted) = meet(&a, &mut *listen(&b).await).await;
    assert_eq!(dialled.unwrap().peer.to_string(), "shop/b-1");
    assert_eq!(accepted.unwrap().peer.to_string(), "shop/a");
}

#[tokio::test]
async fn a_node_with_a_spiffe_id_refuses_other_workloads_paths_domains_and_schemes() {
    let company = Company::new("acme");
    let node = TcpTransport::new(&company.node(SVID));
    let mut listener = listen(&node).await;
    for (uri, fault) in [
        ("spiffe://acme/ns/prod/sa/shop", Fault::NoIdentity),
        ("spiffe://acme/ns/prod/umbel/bank/node/b", Fault::OtherCluster),
        ("spiffe://acme/ns/test/umbel/shop/node/b", Fault::OtherCluster),
        ("spiffe://acme/ns/prod/umbel/shop/node/c/umbel/shop/node/b", Fault::OtherCluster),
        ("spiffe://other/ns/prod/umbel/shop/node/b", Fault::OtherCluster),
        ("umbel://shop/b", Fault::OtherCluster),
    ] {
        let (issued, address) = (company.issue(&[uri], |_| {}), listener.address());
        let (_, refused) = tokio::join!(
            dial_with(&address, Some((vec![issued.certificate], issued.key))),
            refusing(&mut *listener)
        );
        assert_eq!(refused.fault(), Some(fault), "{refused}");
        assert!(refused.to_string().contains(uri), "{refused}");
    }
    let plain = TcpTransport::new(&company.node("umbel://shop/b"));
    assert_eq!(refused_by_the_dialler(&plain, &node).await, [Fault::OtherCluster; 2]);
    assert_eq!(refused_by_the_dialler(&node, &plain).await, [Fault::OtherCluster; 2]);
}

#[test]
fn a_renewal_with_the_same_names_under_another_path_is_refused() {
    let company = Company::new("acme");
    let node = TcpTransport::new(&company.node(SVID));
    for uri in ["spiffe://acme/ns/test/umbel/shop/node/a", "umbel://shop/a"] {
        let why = node.rotate(&company.node(uri)).unwrap_err().to_string();
        assert!(why.contains(uri) && why.contains(SVID), "{why}");
    }
    node.rotate(&company.node(SVID)).unwrap();
}

#[test]
fn a_node_that_trusts_an_authority_of_another_trust_domain_logs_a_warning() {
    let warnings = Warnings::record();
    let own = Company::with_uris("acme", &["spiffe://acme"]);
    let issued = own.issue(&[SVID], |_| {});
    let trusting = |other: Company| own.credentials(&issued, &[&own, &other]).unwrap();
    let node = TcpTransport::new(&trusting(Company::new("unnamed")));
    assert!(!warnings.text().contains("trust domain"), "{}", warnings.text());

    node.rotate(&trusting(Company::with_uris("partner", &["spiffe://acme-partner"]))).unwrap();
    assert!(warnings.text().contains("spiffe://acme-partner"), "{}", warnings.text());
}
