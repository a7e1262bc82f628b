use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex, join, repeat, sink};
use tokio::sync::Semaphore;
use tokio::time::{Instant, advance};

use super::*;

/// Returns a connection whose request was refused before its body had arrived.
fn refused<S>(stream: S) -> Stream<S> {
    let phases = Arc::new(Phases::default());
    phases.set_unread(true);
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
    Stream::new(stream, phases, &HttpOptions::default(), permit)
}

/// Shuts down a connection whose client sends `pieces` pieces, one per second. Returns the time
/// that it took.
async fn shut_down(pieces: usize) -> Duration {
    let (mut client, server) = duplex(1024);
    let sending = tokio::spawn(async move {
        for _ in 0..pieces {
            sleep(Duration::from_secs(1)).await;
            if client.write_all(&[0; 1000]).await.is_err() {
                return;
            }
        }
        // Wait for the server to close the connection.
        while client.read(&mut [0; 100]).await.is_ok_and(|bytes| bytes > 0) {}
        sleep(Duration::from_secs(3600)).await;
    });
    let begun = Instant::now();
    refused(server).shutdown().await.unwrap();
    sending.abort();
    begun.elapsed()
}

#[tokio::test(start_paused = true)]
async fn a_refused_body_is_read_for_at_most_30_s_and_5_s_after_its_last_byte() {
    let near = |took: Duration, seconds| took.as_secs_f64().round() as u64 == seconds;
    let took = [shut_down(0).await, shut_down(20).await, shut_down(1000).await];
    assert!(near(took[0], 5) && near(took[1], 25) && near(took[2], 30), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn at_most_one_gibibyte_of_a_refused_body_is_read() {
    let mut endless = refused(join(repeat(0), sink()));
    endless.shutdown().await.unwrap();
    assert!((LINGER_BYTES_MAX..LINGER_BYTES_MAX + (16 << 10)).contains(&endless.refused_bytes));
}

#[tokio::test(start_paused = true)]
async fn a_half_closed_client_counts_as_disconnected_5_s_after_the_last_write() {
    let (client, server) = duplex(1024);
    let (mut reading, mut writing) = tokio::io::split(client);
    writing.shutdown().await.unwrap();
    let mut server = refused(server);
    server.phases.set_unread(false);
    server.phases.begin();
    let begun = Instant::now();
    advance(Duration::from_secs(4)).await;
    server.write_all(b"more").await.unwrap();
    reading.read_exact(&mut [0; 4]).await.unwrap();
    assert_eq!(server.read(&mut [0; 8]).await.unwrap(), 0);
    assert!(begun.elapsed() >= Duration::from_secs(9), "{:?}", begun.elapsed());
}
