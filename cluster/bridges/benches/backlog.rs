//! Measures the mail of healthy keys beside the backlog of one key, on PostgreSQL.
//!
//! Three kinds take turns in one run, each on a server of its own.
//! Their key `busy` has no mail, a short backlog, and a million messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;
use umbel::System;
use umbel::database::sqlx;
use umbel::durable::store::shard_of;
use umbel::durable::{Durable, Durables, Failure, Options, SqlStore, Turn};
use umbel_testkit::postgres::Server;

const KINDS: [(&str, i64); 3] = [("none", 0), ("short", 10_000), ("long", 1_000_000)];
const BUSY: &str = "busy";
const ROUNDS: usize = 5;
const ROUND: Duration = Duration::from_secs(3);

const FILL: &str = "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
    SELECT $1, $2, 0, 2 * it, 0, 0, $3, 'null', 3 FROM generate_series(1, $4 - (SELECT count(*) FROM umbel_mail)) it";

#[derive(Default, Serialize, Deserialize)]
struct Endpoint<const N: usize>;

#[derive(Default)]
struct Progress {
    drained: AtomicU64,
    delivered: Notify,
}

/// The results of one kind.
#[derive(Default)]
struct Figures {
    /// The times from a tell to its turn.
    latencies: Vec<Duration>,
    drained: u64,
}

impl<const N: usize> Durable for Endpoint<N> {
    const KIND: &str = KINDS[N].0;
    type Message = ();
    type Answer = ();

    async fn handle(&mut self, (): (), turn: &mut Turn<Self>) -> Result<(), Failure> {
        let progress = turn.resource::<Arc<Progress>>()?;
        if turn.key() == BUSY {
            progress.drained.fetch_add(1, Ordering::Relaxed);
        } else {
            progress.delivered.notify_one();
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let servers = KINDS.map(|_| Server::start_durable());
    let mut all: [Figures; 3] = Default::default();
    for _ in 0..ROUNDS {
        round::<0>(&servers[0], &mut all[0]).await?;
        round::<1>(&servers[1], &mut all[1]).await?;
        round::<2>(&servers[2], &mut all[2]).await?;
    }
    for ((_, count), Figures { mut latencies, drained }) in KINDS.into_iter().zip(all) {
        latencies.sort_unstable();
        let [median, p99] = [50, 99].map(|it| latencies[latencies.len() * it / 100]);
        let rate = drained / (ROUNDS as u64 * ROUND.as_secs());
        println!(
            "backlog of {count}: other keys {median:.2?}, p99 {p99:.2?}; it drains by {rate} a second"
        );
    }
    Ok(())
}

/// Fills the backlog of a kind, runs it, and tells the other keys in the same shard, one at a time.
async fn round<const N: usize>(server: &Server, figures: &mut Figures) -> Result<(), Failure> {
    let store = SqlStore::open(server.url("postgres").as_str()).await?;
    let (kind, count) = KINDS[N];
    let fill = sqlx::query(FILL).bind(kind).bind(i64::from(shard_of(BUSY))).bind(BUSY).bind(count);
    fill.execute(store.database().pool()).await?;
    sqlx::raw_sql("CHECKPOINT").execute(store.database().pool()).await?;
    let (system, progress) = (System::new("hooks"), Arc::<Progress>::default());
    let durables = Durables::start(&system, store).await?;
    let endpoints =
        durables.run_with::<Endpoint<N>>(Options::new().resource(progress.clone())).await?;
    let keys = (0_u32..).map(|it| it.to_string()).filter(|it| shard_of(it) == shard_of(BUSY));
    let end = Instant::now() + ROUND;
    for key in keys.take_while(|_| Instant::now() < end) {
        let began = Instant::now();
        endpoints.tell(&key, ()).await?;
        progress.delivered.notified().await;
        figures.latencies.push(began.elapsed());
    }
    figures.drained += progress.drained.load(Ordering::Relaxed);
    system.shutdown(Duration::from_secs(10)).await;
    Ok(())
}
