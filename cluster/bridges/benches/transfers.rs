//! A trial with real processes: transfers between accounts, while a node or PostgreSQL is killed every 10 s.
//!
//! `cargo bench -p umbel-bridges --bench transfers -- TRANSFERS MINUTES [voters]`
//!
//! Four nodes hold the accounts, over TLS. Three are killed in turn. The fourth is this process, which makes
//! all transfers under ids, and so knows what each account must have in the end. The ownership has a shared
//! log in the same database, or the three nodes as its voters.

use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, sleep_until};
use umbel::Node;
use umbel::actors::storage::DirStorage;
use umbel::cluster::{Authority, IssueOptions};
use umbel::database::{Database, sqlx};
use umbel::durable::{Actors, Durables, Failure, Options, SqlStore, StoreLog, Turn};
use umbel::ownership::{Entities, Ownership};
use umbel_testkit::postgres::Server;

const VOTERS: [&str; 3] = ["a", "b", "c"];
const ACCOUNTS: usize = 10_000;
const KILL_INTERVAL: Duration = Duration::from_secs(10);
const REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// The time for which a step is repeated. A slow machine does not reach it.
const TIMEOUT: Duration = Duration::from_secs(300);

/// With its defaults, a server that runs for 40 s would never vacuum and never make a checkpoint. A crash
/// resets its counts of dead rows, and loses the list of free index pages unless a checkpoint has written it.
const SHORT_LIVED: [&str; 5] = [
    "ALTER SYSTEM SET autovacuum_naptime = 5",
    "ALTER SYSTEM SET autovacuum_vacuum_scale_factor = 0.02",
    "ALTER SYSTEM SET checkpoint_timeout = 30",
    "ALTER SYSTEM SET checkpoint_completion_target = 0",
    "SELECT pg_reload_conf()",
];

/// Maximum number of transfers that wait for their answers.
const CALLERS_MAX: usize = 2048;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Account {
    cents: i64,
    /// The sum of the squares of the numbers of its transfers. A lost one and a doubled one do not cancel.
    proof: u64,
}

#[umbel::actor(durable)]
impl Account {
    pub fn transfer(&mut self, number: u64, to: usize, cents: i64, turn: &mut Turn<Self>) {
        self.book(number, -cents);
        turn.send(turn.to::<Account>(to.to_string()).book(number, cents));
    }

    pub fn ping(&self) {}

    pub fn book(&mut self, number: u64, cents: i64) {
        self.cents += cents;
        self.proof = self.proof.wrapping_add(number.wrapping_mul(number));
    }
}

/// The peer for the time of a failover: an entity, which has no database.
#[derive(Default)]
struct Peer;

#[umbel::actor(entity(key = usize))]
impl Peer {
    pub fn ping(&self) {}
}

/// The place of the cluster.
struct Site {
    folder: PathBuf,
    url: String,
    has_voters: bool,
}

/// A node in a process of its own, which ends when this is dropped or the trial dies.
struct Process(Child);

#[tokio::main]
async fn main() -> Result<(), Failure> {
    let logs = tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr);
    logs.with_env_filter(tracing_subscriber::EnvFilter::from_default_env()).init();
    let mut arguments: Vec<_> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    let has_voters = arguments.pop_if(|it| it == "voters").is_some();
    match &arguments[..] {
        [] => trial(20_000, Duration::from_secs(60), has_voters).await,
        [transfers, minutes] => {
            trial(transfers.parse()?, Duration::from_mins(minutes.parse()?), has_voters).await
        }
        [name, folder, url, seed] => {
            std::thread::spawn(|| std::process::exit(std::io::stdin().lines().count() as i32));
            let site = Site { folder: folder.into(), url: url.clone(), has_voters };
            let node = site.node(name, Some(seed)).await?;
            let _accounts = site.accounts(&node).await?;
            std::future::pending().await
        }
        _ => Err("expected the number of transfers, and the minutes for them".into()),
    }
}

async fn trial(transfers: u64, time: Duration, has_voters: bool) -> Result<(), Failure> {
    let (mut server, folder) = (Server::start_durable(), TempDir::new()?);
    let site =
        Site { folder: folder.path().into(), url: server.url("postgres").into(), has_voters };
    Authority::load_or_create(site.folder.join("authority"), "bank".parse()?)?;
    let node = site.node("trial", None).await?;
    let seed = node.address().ok_or("the node does not listen")?;
    let mut voters = VOTERS.map(|name| site.spawn(name, &seed));
    let (accounts, peers) = site.accounts(&node).await?;
    let (database, mut failovers) = (retry(|| Database::open(&site.url)).await?, Vec::new());
    for statement in SHORT_LIVED {
        sqlx::raw_sql(statement).execute(database.pool()).await?;
    }

    let (began, mut kills) = (Instant::now(), 0);
    let mut load = tokio::spawn(load(accounts.clone(), transfers, time));
    let every = |period| interval_at(began + period, period);
    let (mut faults, mut reports) = (every(KILL_INTERVAL), every(REPORT_INTERVAL));
    // On a slow machine a kill waits for the previous failover, and later ones do not catch up.
    faults.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (expected, repeated) = loop {
        tokio::select! {
            biased;
            ended = &mut load => break ended?,
            _ = reports.tick() => report(&database, began).await?,
            _ = faults.tick() => {
                check_sum(&database).await?;
                if let Some(voter) = voters.get_mut(kills % 4) {
                    voter.end()?;
                    *voter = site.spawn(VOTERS[kills % 4], &seed);
                    failovers.push(failover(&accounts, &peers).await);
                } else {
                    block_in_place(|| server.crash());
                }
                kills += 1;
            }
        }
    };
    let ended = Instant::now();
    while number(&database, "SELECT count(*) FROM umbel_mail").await? > 0 {
        if ended.elapsed() > TIMEOUT {
            return Err("mail is left long after the last transfer".into());
        }
        sleep(Duration::from_millis(100)).await;
    }
    report(&database, began).await?;
    report_failovers(&failovers);
    let wrong = wrong_accounts(&database, expected).await?;
    println!(
        "{transfers} transfers acknowledged, {kills} kills, {repeated} calls repeated by the trial, \
         {wrong} wrong accounts"
    );
    if wrong > 0 { Err("a transfer was lost or doubled".into()) } else { Ok(()) }
}

/// Makes the transfers at an even rate. Returns the accounts that follow, and the number of failed calls.
async fn load(accounts: Actors<Account>, transfers: u64, time: Duration) -> (Vec<Account>, u64) {
    let (began, mut expected) = (Instant::now(), vec![Account::default(); ACCOUNTS]);
    let (mut callers, mut repeated) = (JoinSet::new(), 0);
    for number in 1..=transfers {
        sleep_until(began + time.mul_f64(number as f64 / transfers as f64)).await;
        while let Some(failures) = match callers.len() {
            CALLERS_MAX.. => callers.join_next().await,
            _ => callers.try_join_next(),
        } {
            repeated += failures.expect("no caller panics");
        }
        let random =
            number.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29).wrapping_mul(number | 1);
        let [from, to] = [16, 40].map(|bits| (random >> bits) as usize % ACCOUNTS);
        let (cents, account) = ((number % 1000).cast_signed(), accounts.get(from.to_string()));
        expected[from].book(number, -cents);
        expected[to].book(number, cents);
        callers.spawn(async move {
            let (mut failures, mut doubts) = (0, 0);
            while let Err(why) = account.transfer(number, to, cents).once(number).await {
                failures += 1;
                // The receipt's time runs only from a try that may have taken effect.
                doubts += u32::from(doubts > 0 || !why.was_not_handled());
                assert!(doubts < 8, "transfer {number} outlasts its receipt: {why}");
            }
            failures
        });
    }
    (expected, repeated + callers.join_all().await.into_iter().sum::<u64>())
}

/// Returns the seconds until 256 accounts have answered, and the same for as many entities.
async fn failover(accounts: &Actors<Account>, peers: &Entities<Peer>) -> [f64; 2] {
    async fn all<E, F: Future<Output = Result<(), E>>>(ping: impl Fn(usize) -> F) -> f64 {
        let (began, ping) = (Instant::now(), &ping);
        join_all((0..256).map(|key| retry(move || ping(key)))).await;
        began.elapsed().as_secs_f64()
    }
    let durable = all(|key| async move { accounts.get(key.to_string()).ping().await });
    let entity = all(|key| async move { PeerRef::entity(peers, key).ping().await });
    tokio::join!(durable, entity).into()
}

fn report_failovers(failovers: &[[f64; 2]]) {
    for (which, name) in ["durable actors", "entities"].into_iter().enumerate() {
        let mut times: Vec<_> = failovers.iter().map(|both| both[which]).collect();
        times.sort_by(f64::total_cmp);
        if let (Some(median), Some(worst)) = (times.get(times.len() / 2), times.last()) {
            println!(
                "after a node's kill, all {name} answer in {median:.2} s, at worst {worst:.2} s"
            );
        }
    }
}

impl Site {
    async fn node(&self, name: &str, seed: Option<&String>) -> Result<Node, Failure> {
        let credentials = Authority::load(self.folder.join("authority"))?
            .issue(&name.parse()?, &IssueOptions::new())?;
        Ok(Node::builder()
            .credentials(credentials)
            .listen("127.0.0.1:0")
            .join(seed)
            .start()
            .await?)
    }

    async fn accounts(&self, node: &Node) -> Result<(Actors<Account>, Entities<Peer>), Failure> {
        let (name, mut builder) = (node.id().name, Ownership::builder(node));
        builder = match self.has_voters {
            true => builder.voters(VOTERS),
            false => builder.shared_log(StoreLog::new(retry(|| SqlStore::open(&self.url)).await?)),
        };
        if self.has_voters && VOTERS.contains(&name.as_str()) {
            let disk = self.folder.join(name.as_str());
            std::fs::create_dir_all(&disk)?;
            builder = builder.storage(Arc::new(DirStorage::open(disk).await?));
        }
        let owned = builder.start_within(TIMEOUT).start().await?;
        let durables = Durables::start(&owned, retry(|| SqlStore::open(&self.url)).await?).await?;
        let options = || Options::new().keep_answers(Duration::from_secs(300));
        let accounts = retry(|| durables.run_with(options())).await?;
        Ok((accounts, retry(|| owned.entities("peers")).await?))
    }

    fn spawn(&self, name: &str, seed: &str) -> Process {
        let mut command = Command::new(std::env::current_exe().expect("the trial has a path"));
        command.arg(name).arg(&self.folder).args([&self.url, seed]);
        command.args(self.has_voters.then_some("voters")).stdin(Stdio::piped());
        Process(command.spawn().expect("the trial can start itself"))
    }
}

impl Process {
    /// Kills the node. Fails if it had ended by itself.
    fn end(&mut self) -> Result<(), Failure> {
        if let Some(status) = self.0.try_wait()? {
            return Err(format!("a node has ended by itself, with {status}").into());
        }
        Ok(self.0.kill().and_then(|()| self.0.wait()).map(drop)?)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// Repeats a step, because the database or the voters may just have been killed.
async fn retry<T, E, F: Future<Output = Result<T, E>>>(step: impl Fn() -> F) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match step().await {
            Err(_) if began.elapsed() < TIMEOUT => sleep(Duration::from_millis(200)).await,
            result => return result,
        }
    }
}

async fn number(database: &Database, query: &'static str) -> Result<i64, Failure> {
    Ok(retry(|| sqlx::query_scalar(query).fetch_one(database.pool())).await?)
}

/// Checks in one snapshot that the accounts and the mail between them add up to nothing.
async fn check_sum(database: &Database) -> Result<(), Failure> {
    let query = "SELECT coalesce(sum(cents::bigint), 0)::bigint FROM (SELECT state->>'cents' FROM umbel_state
                 WHERE kind = 'Account' UNION ALL SELECT message->'book'->>'cents' FROM umbel_mail) AS each (cents)";
    match number(database, query).await? {
        0 => Ok(()),
        sum => Err(format!("the sum has changed by {sum}").into()),
    }
}

async fn wrong_accounts(database: &Database, expected: Vec<Account>) -> Result<usize, Failure> {
    let mut stored = vec![Account::default(); ACCOUNTS];
    let query = "SELECT key, state::text FROM umbel_state WHERE kind = 'Account'";
    let rows = || sqlx::query_as::<_, (String, String)>(query).fetch_all(database.pool());
    for (key, state) in retry(rows).await? {
        stored[key.parse::<usize>()?] = serde_json::from_str(&state)?;
    }
    Ok(stored.iter().zip(&expected).filter(|(stored, expected)| stored != expected).count())
}

/// Prints the memory of the node that is never killed, and the rows and the sizes of the tables.
async fn report(database: &Database, began: Instant) -> Result<(), Failure> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let memory =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default().trim();
    let query = "SELECT string_agg(format('%s: %s rows, heap %s kB, indexes %s kB', name, live,
            pg_table_size(name) / 1024, pg_indexes_size(name) / 1024), '; ')
        FROM (SELECT 'umbel_mail'::regclass, count(*) FROM umbel_mail
            UNION ALL SELECT 'umbel_receipt'::regclass, count(*) FROM umbel_receipt
            UNION ALL SELECT 'umbel_shard'::regclass, count(*) FROM umbel_shard
            UNION ALL SELECT 'umbel_state'::regclass, count(*) FROM umbel_state) AS each (name, live)";
    let tables: String = retry(|| sqlx::query_scalar(query).fetch_one(database.pool())).await?;
    println!("{:4} s: memory {memory}; {tables}", began.elapsed().as_secs());
    Ok(())
}
