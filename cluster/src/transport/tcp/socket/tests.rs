use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::*;

/// Returns the two ends of a connection. With `busy_poll`, both ends always poll.
async fn pair(busy_poll: bool) -> (Socket, Socket) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let dialled = tokio::net::TcpStream::connect(listener.local_addr().unwrap());
    let (dialled, accepted) = tokio::join!(dialled, listener.accept());
    let end = |stream| {
        let mut socket = Socket::new(stream, &Sensor::default());
        socket.polling = busy_poll.then(|| Polling {
            busy_poll: BusyPoll::always(),
            bursts: Arc::new(BurstTracker::new()),
        });
        socket
    };
    (end(dialled.unwrap()), end(accepted.unwrap().0))
}

async fn within<F: Future>(work: F) -> F::Output {
    timeout(Duration::from_secs(60), work).await.expect("the test hangs")
}

/// Reads without success until the stream reaches a certain state.
async fn wait_until(socket: &mut Socket, is_reached: impl Fn(&Stream) -> bool) {
    let waiting = std::future::poll_fn(|cx| {
        let (mut byte, mut socket) = ([0], Pin::new(&mut *socket));
        assert!(socket.as_mut().poll_read(cx, &mut ReadBuf::new(&mut byte)).is_pending());
        if is_reached(&socket.stream) { Poll::Ready(()) } else { Poll::Pending }
    });
    within(waiting).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_arrive_with_and_without_busy_polling() {
    for busy_poll in [false, true] {
        let (mut here, mut there) = pair(busy_poll).await;
        let echo = tokio::spawn(async move {
            let mut bytes = [0; 8];
            while there.read_exact(&mut bytes).await.is_ok() {
                there.write_all(&bytes).await.unwrap();
            }
            there
        });
        within(async {
            for number in 0..1000_u64 {
                here.write_all(&number.to_le_bytes()).await.unwrap();
                assert_eq!(here.read_u64_le().await.unwrap(), number);
            }
        })
        .await;
        assert_eq!(matches!(here.stream, Stream::Polled(_)), busy_poll);
        here.shutdown().await.unwrap();
        let mut there = within(echo).await.unwrap();
        there.shutdown().await.unwrap();
        assert_eq!(within(here.read(&mut [0])).await.unwrap(), 0, "the stream ends");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_beyond_the_socket_buffer_arrives_in_order() {
    const BYTES: usize = 16 << 20;
    for busy_poll in [false, true] {
        let (here, mut there) = pair(busy_poll).await;
        let sent: Vec<u8> = (0..BYTES).map(|place| (place % 251) as u8).collect();
        let (mut reading, mut writing) = tokio::io::split(here);
        let writes = tokio::spawn({
            let sent = sent.clone();
            async move {
                writing.write_all(&sent).await.unwrap();
                writing
            }
        });
        // A task that reads next to the writer waits all the time, and must not unregister the
        // socket.
        let reads = tokio::spawn(async move {
            reading.read_u8().await.unwrap();
            reading
        });
        let mut came = vec![0; BYTES];
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        within(there.read_exact(&mut came)).await.unwrap();
        assert!(came == sent, "bytes were lost or reordered");
        there.write_u8(1).await.unwrap();
        within(async { (writes.await.unwrap(), reads.await.unwrap()) }).await;
    }
}

#[tokio::test]
async fn dropping_an_end_with_unread_data_is_an_error_at_the_other() {
    for busy_poll in [false, true] {
        let (mut here, mut there) = pair(busy_poll).await;
        there.write_all(b"first").await.unwrap();
        within(here.read_exact(&mut [0; 5])).await.unwrap();
        here.write_all(b"read, unread").await.unwrap();
        within(there.read_exact(&mut [0; 4])).await.unwrap();
        drop(there);
        let why = within(here.read(&mut [0])).await.unwrap_err();
        assert_eq!(matches!(here.stream, Stream::Polled(_)), busy_poll);
        assert_eq!(why.kind(), ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn a_polling_reader_lets_other_tasks_run_on_its_thread() {
    let (mut here, mut there) = pair(true).await;
    // Everything runs on one thread, so the task with the answer must get its turn.
    let answer = tokio::spawn(async move {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        there.write_u8(7).await.unwrap();
        there
    });
    assert_eq!(within(here.read_u8()).await.unwrap(), 7);
    within(answer).await.unwrap();
}

#[tokio::test]
async fn during_a_burst_a_polling_reader_sleeps_and_is_woken_by_new_data() {
    let (mut here, mut there) = pair(true).await;
    let bursts = here.polling.as_ref().unwrap().bursts.clone();
    wait_until(&mut here, |stream| matches!(stream, Stream::Polled(_))).await;
    bursts.record(1 << 20, Instant::now);
    wait_until(&mut here, |stream| matches!(stream, Stream::Registered(_))).await;
    there.write_u8(7).await.unwrap();
    assert_eq!(within(here.read_u8()).await.unwrap(), 7);
}

#[test]
fn a_polled_socket_can_move_to_another_runtime() {
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let first = runtime();
    let (mut here, mut there) = first.block_on(pair(true));
    first.block_on(wait_until(&mut here, |stream| matches!(stream, Stream::Polled(_))));
    drop(first);
    runtime().block_on(async {
        here.polling = None;
        wait_until(&mut here, |stream| matches!(stream, Stream::Registered(_))).await;
        there.stream.unregister().unwrap();
        there.write_u8(7).await.unwrap();
        assert_eq!(within(here.read_u8()).await.unwrap(), 7);
    });
}
