//! A test suite that every transport implementation must pass.
//!
//! It uses no tasks and no threads, and uses the clock only for timeouts, so it also runs on a
//! simulated network. It panics if a check fails.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use umbel_cluster::{
    CertificateFault, Connection, Identity, Incoming, Listener, Transport, TransportError,
};

/// The maximum time for one check. A check that hangs has failed.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// The time without progress after which a write counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_millis(300);

/// The maximum number of bytes that an implementation may buffer for a reader that does not read.
/// On Linux, the buffers of a loopback connection grow to about 10 MiB in total.
const BUFFERED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// An implementation under test.
pub trait Subject {
    /// Creates the transport of a node. All transports of one subject share a network.
    fn transport(&self, cluster: &str, node: &str) -> Arc<dyn Transport>;

    /// Returns an address to listen on that the transport completes, such as `127.0.0.1:0`.
    fn any_address(&self) -> String;
}

/// Runs all checks against an implementation.
///
/// # Panics
/// Panics if a check fails. The name of the last check that was started is on standard error.
pub async fn run(subject: &dyn Subject) {
    for (name, check) in CHECKS {
        eprintln!("transport: {name}");
        let finished = timeout(CHECK_TIMEOUT, check(subject)).await;
        assert!(finished.is_ok(), "{name}: timed out");
    }
}

type Check = fn(&dyn Subject) -> LocalBoxFuture<'_, ()>;

const CHECKS: [(&str, Check); 19] = [
    ("each_end_knows_the_other", |s| each_end_knows_the_other(s).boxed_local()),
    ("bytes_keep_their_order", |s| bytes_keep_their_order(s).boxed_local()),
    ("one_direction_can_end_before_the_other", |s| {
        one_direction_can_end_before_the_other(s).boxed_local()
    }),
    ("data_sent_before_the_shutdown_arrives", |s| {
        data_sent_before_the_shutdown_arrives(s).boxed_local()
    }),
    ("both_directions_transfer_much_data_at_once", |s| {
        both_directions_transfer_much_data_at_once(s).boxed_local()
    }),
    ("a_reader_that_does_not_read_blocks_its_writer", |s| {
        a_reader_that_does_not_read_blocks_its_writer(s).boxed_local()
    }),
    ("dropping_one_end_is_an_error_at_the_other", |s| {
        dropping_one_end_is_an_error_at_the_other(s).boxed_local()
    }),
    ("writing_to_a_dropped_end_fails", |s| writing_to_a_dropped_end_fails(s).boxed_local()),
    ("dialling_an_unused_address_fails", |s| dialling_an_unused_address_fails(s).boxed_local()),
    ("listening_on_an_address_in_use_fails", |s| {
        listening_on_an_address_in_use_fails(s).boxed_local()
    }),
    ("a_dropped_listener_frees_its_address", |s| {
        a_dropped_listener_frees_its_address(s).boxed_local()
    }),
    ("connections_outlive_a_dropped_listener", |s| {
        connections_outlive_a_dropped_listener(s).boxed_local()
    }),
    ("dropping_a_listener_fails_waiting_dials", |s| {
        dropping_a_listener_fails_waiting_dials(s).boxed_local()
    }),
    ("many_can_dial_at_once", |s| many_can_dial_at_once(s).boxed_local()),
    ("a_cancelled_accept_loses_no_connection", |s| {
        a_cancelled_accept_loses_no_connection(s).boxed_local()
    }),
    ("one_handshake_does_not_wait_for_another", |s| {
        one_handshake_does_not_wait_for_another(s).boxed_local()
    }),
    ("dropping_an_incoming_connection_fails_its_dial", |s| {
        dropping_an_incoming_connection_fails_its_dial(s).boxed_local()
    }),
    ("cancelling_a_dial_fails_its_handshake", |s| {
        cancelling_a_dial_fails_its_handshake(s).boxed_local()
    }),
    ("another_cluster_is_refused_at_both_ends", |s| {
        another_cluster_is_refused_at_both_ends(s).boxed_local()
    }),
];

async fn listen(transport: &dyn Transport, address: &str) -> Box<dyn Listener> {
    transport.listen(address).await.expect("the address is free")
}

/// Runs a dial and the matching handshake.
async fn meet(
    dialler: &dyn Transport,
    listener: &mut dyn Listener,
) -> (Result<Connection, TransportError>, Result<Connection, TransportError>) {
    let address = listener.address();
    let accept = async {
        let incoming = listener.accept().await.expect("a peer dials");
        incoming.handshake().await
    };
    tokio::join!(dialler.dial(&address), accept)
}

/// Returns a connection from `a` to `b` (the ends in this order) and the listener of `b`.
async fn connected(subject: &dyn Subject) -> (Connection, Connection, Box<dyn Listener>) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let (dialled, accepted) = meet(&*a, &mut *listener).await;
    (dialled.expect("b accepts a"), accepted.expect("a accepts b"), listener)
}

/// Waits until the dial reaches the listener. The dial remains in progress.
async fn accept_dial(
    listener: &mut dyn Listener,
    dial: &mut (impl Future<Output = Result<Connection, TransportError>> + Unpin),
) -> Incoming {
    tokio::select! {
        biased;
        _ = dial => panic!("the dial ended before it was accepted"),
        incoming = listener.accept() => incoming.expect("a peer dials"),
    }
}

fn pattern(length: usize, seed: usize) -> Vec<u8> {
    // 251 is a prime, so no block with a power of two as its size repeats.
    (0..length).map(|i| ((i * 7 + seed) % 251) as u8).collect()
}

async fn each_end_knows_the_other(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    assert_eq!(*a.identity(), Identity::new("shop".parse().unwrap(), "a".parse().unwrap()));
    let mut listener = listen(&*b, &subject.any_address()).await;
    assert_ne!(listener.address(), subject.any_address(), "the actual address is returned");
    let address = listener.address();
    let accept = async {
        let incoming = listener.accept().await.expect("a dials");
        let from = incoming.from().to_owned();
        (from, incoming.handshake().await.expect("a is of our cluster"))
    };
    let (dialled, (from, accepted)) = tokio::join!(a.dial(&address), accept);
    let dialled = dialled.expect("b is of our cluster");
    assert_eq!(dialled.peer, *b.identity());
    assert_eq!(accepted.peer, *a.identity());
    assert_eq!(dialled.address, address);
    assert_eq!(accepted.address, from);
    assert_ne!(from, "");
}

async fn bytes_keep_their_order(subject: &dyn Subject) {
    let (mut a, mut b, _listener) = connected(subject).await;
    let sent = pattern(10_000, 1);
    for chunk in sent.chunks(7) {
        a.stream.write_all(chunk).await.unwrap();
    }
    a.stream.flush().await.unwrap();
    let mut received = vec![0; sent.len()];
    b.stream.read_exact(&mut received).await.unwrap();
    assert!(received == sent, "bytes were changed in transit");
}

async fn one_direction_can_end_before_the_other(subject: &dyn Subject) {
    let (mut a, mut b, _listener) = connected(subject).await;
    a.stream.write_all(b"question").await.unwrap();
    a.stream.shutdown().await.unwrap();
    let mut question = Vec::new();
    b.stream.read_to_end(&mut question).await.expect("an orderly end");
    assert_eq!(question, b"question");
    assert_eq!(b.stream.read(&mut [0; 8]).await.expect("the end is still the end"), 0);

    b.stream.write_all(b"answer").await.expect("the other direction is open");
    b.stream.shutdown().await.unwrap();
    let mut answer = Vec::new();
    a.stream.read_to_end(&mut answer).await.expect("an orderly end");
    assert_eq!(answer, b"answer");
    assert!(a.stream.write_all(b"more").await.is_err(), "nothing can be written after the end");
}

async fn data_sent_before_the_shutdown_arrives(subject: &dyn Subject) {
    let (mut a, mut b, _listener) = connected(subject).await;
    let sent = pattern(50_000, 2);
    a.stream.write_all(&sent).await.unwrap();
    a.stream.shutdown().await.unwrap();
    drop(a);
    let mut received = Vec::new();
    b.stream.read_to_end(&mut received).await.expect("an orderly end");
    assert!(received == sent, "bytes were lost at the end");
}

async fn both_directions_transfer_much_data_at_once(subject: &dyn Subject) {
    const BYTES: usize = 8 * 1024 * 1024;
    let (a, b, _listener) = connected(subject).await;
    let exchange = |connection: Connection, ours: usize, theirs: usize| async move {
        let (mut reader, mut writer) = tokio::io::split(connection.stream);
        let sending = async {
            writer.write_all(&pattern(BYTES, ours)).await.unwrap();
            writer.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        let receiving = async { reader.read_to_end(&mut received).await.unwrap() };
        tokio::join!(sending, receiving);
        assert!(received == pattern(BYTES, theirs), "bytes were lost or changed");
    };
    tokio::join!(exchange(a, 3, 4), exchange(b, 4, 3));
}

async fn a_reader_that_does_not_read_blocks_its_writer(subject: &dyn Subject) {
    let (mut a, mut b, _listener) = connected(subject).await;
    let chunk = pattern(64 * 1024, 5);
    let mut written = 0;
    while let Ok(progress) = timeout(BLOCKED_AFTER, a.stream.write(&chunk)).await {
        written += progress.unwrap();
        assert!(written <= BUFFERED_BYTES_MAX, "{written} unread bytes are buffered");
    }
    // The writer continues once the other end reads, and no data was lost or duplicated meanwhile.
    let sending = async {
        a.stream.write_all(&chunk).await.unwrap();
        a.stream.shutdown().await.unwrap();
    };
    let mut received = Vec::new();
    let receiving = async { b.stream.read_to_end(&mut received).await.unwrap() };
    tokio::join!(sending, receiving);
    assert_eq!(received.len(), written + chunk.len());
}

async fn dropping_one_end_is_an_error_at_the_other(subject: &dyn Subject) {
    let (mut a, b, _listener) = connected(subject).await;
    drop(b);
    assert!(a.stream.read(&mut [0; 8]).await.is_err(), "a cut is not an orderly end");

    let (a, mut b, _listener) = connected(subject).await;
    drop(a);
    let error = b.stream.read(&mut [0; 8]).await.expect_err("a cut is not an orderly end");
    let error = TransportError::from_io(&b.address, error);
    assert!(matches!(error, TransportError::Lost { .. }), "{error:?}");
}

async fn writing_to_a_dropped_end_fails(subject: &dyn Subject) {
    let (mut a, b, _listener) = connected(subject).await;
    drop(b);
    let chunk = pattern(64 * 1024, 6);
    let mut written = 0;
    while a.stream.write_all(&chunk).await.is_ok() {
        written += chunk.len();
        assert!(written <= BUFFERED_BYTES_MAX, "writes to a dropped end keep succeeding");
    }
}

async fn dialling_an_unused_address_fails(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let address = listen(&*b, &subject.any_address()).await.address();
    let error = a.dial(&address).await.expect_err("nothing listens there any more");
    assert!(
        matches!(&error, TransportError::Unreachable { address: told, .. } if *told == address),
        "{error:?}"
    );
}

async fn listening_on_an_address_in_use_fails(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let listener = listen(&*a, &subject.any_address()).await;
    let error = b.listen(&listener.address()).await.err().expect("a listens there");
    assert!(matches!(error, TransportError::Listen { .. }), "{error:?}");
}

async fn a_dropped_listener_frees_its_address(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let address = listener.address();
    // Make and close a connection first, because a real system remembers closed connections.
    drop(meet(&*a, &mut *listener).await);
    drop(listener);
    let mut listener = listen(&*b, &address).await;
    assert_eq!(listener.address(), address);
    let (dialled, accepted) = meet(&*a, &mut *listener).await;
    assert!(dialled.is_ok() && accepted.is_ok());
}

async fn connections_outlive_a_dropped_listener(subject: &dyn Subject) {
    let (mut a, mut b, listener) = connected(subject).await;
    drop(listener);
    a.stream.write_all(b"still").await.unwrap();
    a.stream.flush().await.unwrap();
    let mut received = [0; 5];
    b.stream.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"still");
}

async fn dropping_a_listener_fails_waiting_dials(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let (mut first, mut second) = (a.dial(&listener.address()), a.dial(&listener.address()));
    let incoming = accept_dial(&mut *listener, &mut first).await;
    // The second dial is in progress or waits to be accepted. In both cases it must end.
    assert!((&mut second).now_or_never().is_none());
    drop(incoming);
    drop(listener);
    let (first, second) = tokio::join!(first, second);
    assert!(first.is_err() && second.is_err());
}

async fn many_can_dial_at_once(subject: &dyn Subject) {
    const DIALLERS: u8 = 40;
    let server = subject.transport("shop", "server");
    let mut listener = listen(&*server, &subject.any_address()).await;
    let address = listener.address();
    let dials = (0..DIALLERS).map(|number| {
        let dialler = subject.transport("shop", &format!("dialler-{number}"));
        let address = address.clone();
        async move {
            let mut connection = dialler.dial(&address).await.unwrap();
            connection.stream.write_all(&[number]).await.unwrap();
            connection.stream.shutdown().await.unwrap();
            let mut echo = Vec::new();
            connection.stream.read_to_end(&mut echo).await.unwrap();
            assert_eq!(echo, [number]);
        }
    });
    let serving = async {
        let mut incoming = Vec::new();
        while incoming.len() < usize::from(DIALLERS) {
            incoming.push(listener.accept().await.unwrap());
        }
        join_all(incoming.into_iter().map(|incoming| async {
            let mut connection = incoming.handshake().await.unwrap();
            let mut said = Vec::new();
            connection.stream.read_to_end(&mut said).await.unwrap();
            assert_eq!(connection.peer.node.as_str(), format!("dialler-{}", said[0]));
            connection.stream.write_all(&said).await.unwrap();
            connection.stream.shutdown().await.unwrap();
        }))
        .await
    };
    tokio::join!(join_all(dials), serving);
}

async fn a_cancelled_accept_loses_no_connection(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    assert!(listener.accept().now_or_never().is_none());
    let (dialled, accepted) = meet(&*a, &mut *listener).await;
    assert!(dialled.is_ok() && accepted.is_ok());
}

async fn one_handshake_does_not_wait_for_another(subject: &dyn Subject) {
    let (silent, b) = (subject.transport("shop", "silent"), subject.transport("shop", "b"));
    let a = subject.transport("shop", "a");
    let mut listener = listen(&*b, &subject.any_address()).await;
    let mut waiting = silent.dial(&listener.address());
    let unanswered = accept_dial(&mut *listener, &mut waiting).await;
    let (dialled, accepted) = meet(&*a, &mut *listener).await;
    assert_eq!(accepted.unwrap().peer, *a.identity());
    assert!(dialled.is_ok());
    let (waiting, answered) = tokio::join!(waiting, unanswered.handshake());
    assert!(waiting.is_ok());
    assert_eq!(answered.unwrap().peer, *silent.identity());
}

async fn dropping_an_incoming_connection_fails_its_dial(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let mut dial = a.dial(&listener.address());
    drop(accept_dial(&mut *listener, &mut dial).await);
    let error = dial.await.expect_err("b closed the connection");
    assert!(matches!(error, TransportError::Lost { .. }), "{error:?}");
}

async fn cancelling_a_dial_fails_its_handshake(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("shop", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let mut dial = a.dial(&listener.address());
    let incoming = accept_dial(&mut *listener, &mut dial).await;
    drop(dial);
    let error = incoming.handshake().await.expect_err("a cancelled its dial");
    assert!(matches!(error, TransportError::Lost { .. }), "{error:?}");
}

async fn another_cluster_is_refused_at_both_ends(subject: &dyn Subject) {
    let (a, b) = (subject.transport("shop", "a"), subject.transport("bank", "b"));
    let mut listener = listen(&*b, &subject.any_address()).await;
    let (dialled, accepted) = meet(&*a, &mut *listener).await;
    for refusal in [dialled.err(), accepted.err()] {
        let fault = refusal.as_ref().and_then(TransportError::fault);
        let of_another =
            [CertificateFault::OtherCluster, CertificateFault::ForeignAuthority].map(Some);
        assert!(of_another.contains(&fault), "{refusal:?}");
    }
}
