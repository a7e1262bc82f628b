//! Measures durable actors beside one `UPDATE` for each message, on a PostgreSQL server of its own and on
//! SQLite. Both sync each commit. Each has 100,000 states of about 100 bytes.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::sync::{Mutex, MutexGuard, Semaphore};
use tokio::time::Instant;
use umbel::System;
use umbel::database::sqlx::{self, AnyConnection, Connection};
use umbel::database::{Database, DatabaseKind};
use umbel::durable::{self, Actors, Durables, Failure, SqlStore, Turn};
use umbel_testkit::harness::{self, Case, Latencies, Options, Sample, Stopwatch};
use umbel_testkit::postgres::Server;

const STATES: u64 = 100_000;

fn main() {
    let options =
        Options::from_args("Measures durable actors beside one UPDATE for each message.", &[]);
    let (server, folder) = (Server::start_durable(), TempDir::new().unwrap());
    let sqlite = format!("sqlite:{}/bench.db", folder.path().display());
    let mut cases = Vec::new();
    for (name, url) in [("postgres", server.url("postgres").into()), ("sqlite", sqlite)] {
        let bench = Rc::new(std::cell::LazyCell::new(move || Bench::new(&url)));
        let mut add = |subject, callers: u64, peers: &[(&'static str, Work, u64)]| {
            for &(peer, work, ops) in peers {
                let (bench, params) =
                    (bench.clone(), json!({ "callers": callers, "database": name }));
                cases.push(Case::new(subject, peer, params, ops, move |ops| {
                    bench.run(work, callers, ops)
                }));
            }
        };
        add("ask", 1, &[("umbel", ask, 2000), ("naive", update, 2000)]);
        add("ask", 64, &[("umbel", ask, 32_000), ("naive", update, 6400)]);
        add("ask", 1000, &[("umbel", ask, 60_000), ("naive", update, 8000)]);
        add("send", 1000, &[("umbel", send, 40_000), ("naive", update_with_outbox, 6000)]);
        add("once", 1000, &[("umbel", once, 30_000), ("ask", ask, 60_000)]);
        add("mail", 1000, &[("umbel", mail, 1000 * HOPS), ("ask", ask, 60_000)]);
        add("hot", 1000, &[("umbel", hot, 100_000), ("impure", hot_impure, 2000)]);
    }
    harness::run(&options, cases);
}

#[derive(Serialize, Deserialize)]
struct Account {
    count: u64,
    note: String,
}

impl Default for Account {
    fn default() -> Self {
        Self { count: 0, note: "x".repeat(80) }
    }
}

#[umbel::actor(durable)]
impl Account {
    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    pub fn add_and_send(&mut self, turn: &mut Turn<Self>) {
        self.count += 1;
        turn.send(turn.to::<Outbox>(turn.key()).take(self.count));
    }

    /// Passes a message on from actor to actor, and reports the last hop.
    pub fn pass(&mut self, at: u64, hops: u64, turn: &mut Turn<Self>) -> Result<(), Failure> {
        self.count += 1;
        let at = (at + 1009) % STATES;
        match hops {
            1 => turn.resource::<Arc<Semaphore>>()?.add_permits(1),
            _ => turn.send(turn.to::<Account>(at.to_string()).pass(at, hops - 1)),
        }
        Ok(())
    }
}

/// A kind that does not run, so that only the insertion of its mail is measured.
#[derive(Default, Serialize, Deserialize)]
struct Outbox;

#[umbel::actor(durable)]
impl Outbox {
    pub fn take(&self, _count: u64) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Impure(Account);

#[umbel::actor(durable)]
impl Impure {
    pub async fn add(&mut self) -> u64 {
        self.0.add()
    }
}

struct Bench {
    peers: Arc<Peers>,
    runtime: Runtime,
}

struct Peers {
    database: Database,
    /// The connections of the naive peer. A pool would add two round trips to each of its statements.
    connections: Vec<Mutex<AnyConnection>>,
    accounts: Actors<Account>,
    impure: Actors<Impure>,
    arrivals: Arc<Semaphore>,
    numbers: AtomicU64,
}

/// One step of a caller, with a number that no other step has. Returns its number of operations.
type Work = for<'a> fn(&'a Peers, u64) -> BoxFuture<'a, u64>;

/// The number of turns in a chain of messages.
const HOPS: u64 = 30;

impl Bench {
    fn new(url: &str) -> Self {
        let runtime = Runtime::new().unwrap();
        let peers = Arc::new(runtime.block_on(Peers::new(url)));
        let bench = Self { peers, runtime };
        bench.run(ask, 1000, STATES);
        bench
    }

    fn run(&self, work: Work, callers: u64, ops: u64) -> Sample {
        self.runtime.block_on(async {
            let empty = sqlx::raw_sql(match self.peers.database.kind() {
                DatabaseKind::Postgres => "TRUNCATE outbox, umbel_mail, umbel_receipt",
                _ => "DELETE FROM outbox; DELETE FROM umbel_mail; DELETE FROM umbel_receipt",
            });
            empty.execute(self.peers.database.pool()).await.unwrap();
            let (stopwatch, share) = (Stopwatch::start(), ops.div_ceil(callers));
            let tasks = (0..callers).map(|_| tokio::spawn(call(self.peers.clone(), work, share)));
            let (mut all, mut ops) = (Latencies::new(), 0);
            for (latencies, done) in join_all(tasks).await.into_iter().map(Result::unwrap) {
                all.add(&latencies);
                ops += done;
            }
            stopwatch.stop().sample(ops, all)
        })
    }
}

async fn call(peers: Arc<Peers>, work: Work, ops: u64) -> (Latencies, u64) {
    let (mut latencies, mut done) = (Latencies::new(), 0);
    while done < ops {
        let began = Instant::now();
        done += work(&peers, peers.numbers.fetch_add(1, Ordering::Relaxed)).await;
        latencies.record(began.elapsed());
    }
    (latencies, done)
}

impl Peers {
    async fn new(url: &str) -> Self {
        let database = Database::open(url).await.unwrap();
        let schema = sqlx::raw_sql(
            "CREATE TABLE naive (key text PRIMARY KEY, state text NOT NULL);
             CREATE TABLE outbox (n bigint PRIMARY KEY, key text NOT NULL, message text NOT NULL);
             WITH RECURSIVE keys (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM keys WHERE n < 99999)
             INSERT INTO naive SELECT CAST(n AS text), '' FROM keys",
        );
        schema.execute(database.pool()).await.unwrap();
        let fill = sqlx::query("UPDATE naive SET state = $1").bind(state(0));
        fill.execute(database.pool()).await.unwrap();
        let mut connections = Vec::new();
        // SQLite has one writer, so further connections would only wait for its lock.
        for _ in 0..if database.kind() == DatabaseKind::Sqlite { 1 } else { 32 } {
            connections.push(Mutex::new(database.acquire().await.unwrap().detach()));
        }
        let store = SqlStore::open(url).await.unwrap();
        let durables = Durables::start(&System::new("bench"), store).await.unwrap();
        let arrivals = Arc::new(Semaphore::new(0));
        let accounts =
            durables.run_with(durable::Options::new().resource(arrivals.clone())).await.unwrap();
        let impure = durables.run().await.unwrap();
        Self { database, connections, accounts, impure, arrivals, numbers: AtomicU64::new(0) }
    }

    async fn connection(&self, number: u64) -> MutexGuard<'_, AnyConnection> {
        self.connections[number as usize % self.connections.len()].lock().await
    }
}

/// Returns the key of a step. Successive steps have keys that are far apart.
fn key(number: u64) -> String {
    (number * 7919 % STATES).to_string()
}

fn state(count: u64) -> String {
    serde_json::to_string(&Account { count, ..Account::default() }).unwrap()
}

fn one<'a, T, E: std::fmt::Debug>(
    step: impl Future<Output = Result<T, E>> + Send + 'a,
) -> BoxFuture<'a, u64> {
    Box::pin(async { step.await.map(|_| 1).unwrap() })
}

fn ask(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    one(async move { peers.accounts.get(key(number)).add().await })
}

fn send(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    one(async move { peers.accounts.get(key(number)).add_and_send().await })
}

fn once(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    one(async move { peers.accounts.get(key(number)).add().once(number).await })
}

fn hot(peers: &Peers, _: u64) -> BoxFuture<'_, u64> {
    one(async { peers.accounts.get("hot").add().await })
}

fn hot_impure(peers: &Peers, _: u64) -> BoxFuture<'_, u64> {
    one(async { peers.impure.get("hot").add().await })
}

fn mail(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    Box::pin(async move {
        peers.accounts.get(key(number)).pass(number * 7919, HOPS).tell().await.unwrap();
        peers.arrivals.acquire().await.unwrap().forget();
        HOPS
    })
}

const UPDATE: &str = "UPDATE naive SET state = $1 WHERE key = $2";

fn update(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    one(async move {
        let mut connection = peers.connection(number).await;
        sqlx::query(UPDATE).bind(state(number)).bind(key(number)).execute(&mut *connection).await
    })
}

fn update_with_outbox(peers: &Peers, number: u64) -> BoxFuture<'_, u64> {
    let (n, message) = (number.cast_signed(), format!(r#"{{"take":{{"count":{number}}}}}"#));
    one(async move {
        let mut connection = peers.connection(number).await;
        if peers.database.kind() == DatabaseKind::Postgres {
            let both = "WITH changed AS (UPDATE naive SET state = $1 WHERE key = $2)
                        INSERT INTO outbox VALUES ($3, $2, $4)";
            let both = sqlx::query(both).bind(state(number)).bind(key(number));
            return both.bind(n).bind(message).execute(&mut *connection).await.map(drop);
        }
        let mut transaction = connection.begin().await?;
        let update = sqlx::query(UPDATE).bind(state(number)).bind(key(number));
        update.execute(&mut *transaction).await?;
        let insert = sqlx::query("INSERT INTO outbox VALUES ($1, $2, $3)");
        insert.bind(n).bind(key(number)).bind(message).execute(&mut *transaction).await?;
        transaction.commit().await
    })
}
