//! One node whose database is behind a slow relay, beside plain SQL.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;
use umbel::database::Database;
use umbel::database::sqlx::{self, AnyConnection, Connection, Executor};

use super::counter::{STATE, key};
use super::node::Calls;
use super::site::{Column, Site, connect};
use crate::load::{Load, scatter};
use crate::options::Options;
use crate::table::Figure::{PerSecond, Seconds};

pub(super) const DELAY: Duration = Duration::from_millis(2);

const SOCKET: &str = ".s.PGSQL.5432";

pub(super) async fn measure(options: &Options, delay: Option<Duration>) -> Result<Column> {
    let folder = TempDir::new()?;
    let mut relays = JoinSet::new();
    let actors = options.size(1000, 10_000);
    let mut site = Site::new(1, actors).await?;
    let plain = "CREATE TABLE plain AS SELECT key, state FROM umbel_state;
        ALTER TABLE plain ADD PRIMARY KEY (key); ANALYZE plain";
    site.admin.execute(plain).await?;
    let mut url = site.url();
    if let Some(delay) = delay {
        let (start, host) = url.split_once("host=").context("the server has no socket")?;
        let listener = UnixListener::bind(folder.path().join(SOCKET))?;
        relays.spawn(relay(listener, Path::new(host).join(SOCKET), delay));
        url = format!("{start}host={}", folder.path().display());
    }
    site.start(1, &url).await?;
    let duration = 2 * options.duration();
    let mut column = measure_plain(&url, actors, duration).await?;
    let cold = Calls { step: 1, callers: 1, first: 0, actors: actors / 50, duration: None };
    column.push((
        "write to an actor that is not in memory",
        Seconds(site.call(cold).await?.median_s),
    ));
    site.call(Calls { callers: 64, actors, ..cold }).await?;
    let warm = Calls { actors, duration: Some(duration), ..cold };
    column.extend([
        ("write", Seconds(site.call(warm).await?.median_s)),
        ("read", Seconds(site.call(Calls { step: 0, ..warm }).await?.median_s)),
        ("writes, 64 callers", PerSecond(site.call(Calls { callers: 64, ..warm }).await?.per_s())),
        (
            "writes, 1,000 callers",
            PerSecond(site.call(Calls { callers: 1000, ..warm }).await?.per_s()),
        ),
    ]);
    site.check().await?;
    Ok(column)
}

/// Measures one `UPDATE` for each write. Each caller has its own connection.
async fn measure_plain(url: &str, rows: u64, duration: Duration) -> Result<Column> {
    let database = Database::open(url).await?;
    let mut connections = Vec::new();
    for _ in 0..64 {
        connections.push(Mutex::new(connect(&database).await?));
    }
    let connections: Arc<[Mutex<AnyConnection>]> = connections.into();
    let ping =
        Load::new(&connections, |all, _| async move { Ok(all[0].lock().await.ping().await?) });
    let write = async |callers: u64| {
        let load = Load::new(&connections, move |all, number| async move {
            let mut connection = all[(number % callers) as usize].lock().await;
            let update = sqlx::query("UPDATE plain SET state = $1::json WHERE key = $2");
            let update = update.bind(STATE).bind(key(scatter(number, rows)));
            ensure!(update.execute(&mut *connection).await?.rows_affected() == 1);
            Ok(())
        });
        // The first call of a connection prepares the statement.
        load.run_each(callers, callers).await?;
        load.run_for(callers, duration).await
    };
    Ok(vec![
        ("round trip", Seconds(ping.run_each(1, 100).await?.median_s)),
        ("plain SQL: write", Seconds(write(1).await?.median_s)),
        ("plain SQL: writes, 64 connections", PerSecond(write(64).await?.per_s())),
    ])
}

/// Passes connections on to a server, and delays its answers. It uses threads, because tokio's timers round up to milliseconds.
async fn relay(listener: UnixListener, server: PathBuf, delay: Duration) -> Result<()> {
    loop {
        let mut client = listener.accept().await?.0.into_std()?;
        client.set_nonblocking(false)?;
        let mut server = UnixStream::connect(&server)?;
        delay_answers(server.try_clone()?, client.try_clone()?, delay);
        thread::spawn(move || {
            let mut buffer = [0; 1 << 16];
            while let Ok(length @ 1..) = client.read(&mut buffer) {
                server.write_all(&buffer[..length])?;
            }
            server.shutdown(Shutdown::Both)
        });
    }
}

fn delay_answers(mut server: UnixStream, mut client: UnixStream, delay: Duration) {
    let (sender, chunks) = mpsc::sync_channel(1024);
    thread::spawn(move || {
        let mut buffer = [0; 1 << 16];
        while let Ok(length @ 1..) = server.read(&mut buffer) {
            if sender.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
                break;
            }
        }
    });
    thread::spawn(move || {
        for (due, chunk) in chunks {
            #[expect(clippy::disallowed_methods, reason = "the delay is the relay's purpose")]
            thread::sleep(due - Instant::now());
            client.write_all(&chunk)?;
        }
        client.shutdown(Shutdown::Both)
    });
}
