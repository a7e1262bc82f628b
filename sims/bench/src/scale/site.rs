//! A PostgreSQL with stored counters, and the nodes that use it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use umbel::database::Database;
use umbel::database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, Row};
use umbel::durable::SqlStore;
use umbel_testkit::postgres::Server;

use super::counter::{KINDS, STATE};
use super::node::{Calls, Order};
use crate::load::Sample;
use crate::options::Options;
use crate::process::Process;
use crate::programs::postgres;
use crate::table::Figure;

/// The figures of one trial, each with the name of its row.
pub(super) type Column = Vec<(&'static str, Figure)>;

pub(super) struct Site {
    pub(super) members: Vec<Member>,
    /// The number of writes that the database must have.
    pub(super) writes: u64,
    pub(super) admin: AnyConnection,
    pub(super) server: Server,
    kinds: usize,
    keys: u64,
    folder: TempDir,
}

pub(super) struct Member {
    pub(super) name: String,
    pub(super) process: Process,
    id: i64,
}

/// The processor time of all nodes and of the server, and the server's transactions.
pub(super) struct Usage {
    pub(super) nodes_s: f64,
    pub(super) server_s: f64,
    transactions: f64,
}

impl Site {
    /// Starts a server, and stores this number of keys of each kind.
    pub(super) async fn new(kinds: usize, keys: u64) -> Result<Self> {
        let server = postgres()?;
        let store = SqlStore::open(server.url("postgres").as_str()).await?;
        let mut admin = connect(store.database()).await?;
        store.database().close().await?;
        for kind in &KINDS[..kinds] {
            let fill = format!(
                "INSERT INTO umbel_state (kind, key, format, state)
                SELECT '{kind}', lpad(generate_series(0, {keys} - 1)::text, 8, '0'), 1, '{STATE}'"
            );
            admin.execute(AssertSqlSafe(fill)).await?;
        }
        Ok(Self {
            members: Vec::new(),
            writes: 0,
            admin,
            server,
            kinds,
            keys,
            folder: TempDir::new()?,
        })
    }

    pub(super) fn url(&self) -> String {
        self.server.url("postgres").into()
    }

    /// Starts nodes at once, and returns the time until each shard has answered.
    pub(super) async fn start(&mut self, nodes: u64, url: &str) -> Result<Figure> {
        let began = Instant::now();
        let kinds = self.kinds.to_string();
        let mut seed = None::<String>;
        for number in 0..nodes {
            let name = format!("n{number}");
            let mut arguments = vec!["scale", &name, url, &kinds];
            arguments.extend(seed.as_deref());
            let mut process = Process::start(self.folder.path(), &arguments)?;
            let (address, id) = process.answer().await?;
            seed.get_or_insert(address);
            self.members.push(Member { name, process, id });
        }
        for member in &mut self.members {
            member.process.answer::<()>().await?;
        }
        self.write_each_shard("start").await?;
        Ok(since(began))
    }

    pub(super) async fn write_each_shard(&mut self, id: &str) -> Result<()> {
        let order = serde_json::to_string(&Order::EachShard(id.into()))?;
        self.writes += self.members[0].process.order::<Sample>(&order).await?.calls;
        Ok(())
    }

    /// Has all nodes carry out an order at once.
    pub(super) async fn order<T: DeserializeOwned>(&mut self, order: Order) -> Result<Vec<T>> {
        for member in &mut self.members {
            member.process.send(&serde_json::to_string(&order)?).await?;
        }
        self.answers().await
    }

    /// Runs a load on each node, on successive ranges of actors. Returns the sum of the calls, and the worst times.
    pub(super) async fn call(&mut self, mut calls: Calls) -> Result<Sample> {
        for member in &mut self.members {
            let order = Order::Call(calls, self.kinds as u64 * self.keys);
            member.process.send(&serde_json::to_string(&order)?).await?;
            calls.first += calls.actors;
        }
        let sum = self.answers::<Sample>().await?.into_iter().reduce(|sum, it| Sample {
            calls: sum.calls + it.calls,
            elapsed_s: sum.elapsed_s.max(it.elapsed_s),
            median_s: sum.median_s.max(it.median_s),
            p99_s: sum.p99_s.max(it.p99_s),
        });
        let sum = sum.context("no node runs")?;
        self.writes += sum.calls * calls.step;
        Ok(sum)
    }

    async fn answers<T: DeserializeOwned>(&mut self) -> Result<Vec<T>> {
        let mut answers = Vec::new();
        for member in &mut self.members {
            answers.push(member.process.answer().await?);
        }
        Ok(answers)
    }

    /// Returns the result of a query of one `bigint`.
    pub(super) async fn number(&mut self, sql: &str) -> Result<i64> {
        Ok(self.admin.fetch_one(AssertSqlSafe(sql)).await?.try_get(0)?)
    }

    pub(super) async fn usage(&mut self) -> Result<Usage> {
        let transactions =
            self.number("SELECT sum(xact_commit)::bigint FROM pg_stat_database").await? as f64;
        let ids = "SELECT pid::bigint FROM pg_stat_activity
            UNION SELECT split_part(pg_read_file('postmaster.pid'), chr(10), 1)::bigint";
        let ids: Vec<i64> = sqlx::query_scalar(ids).fetch_all(&mut self.admin).await?;
        Ok(Usage {
            nodes_s: self.members.iter().map(|it| processor_s(it.id)).sum(),
            server_s: ids.into_iter().map(processor_s).sum(),
            transactions,
        })
    }

    /// Measures the cost of nodes that have no work.
    pub(super) async fn idle(&mut self, options: &Options) -> Result<Column> {
        // The server publishes its counts up to 10 s late.
        sleep(Duration::from_secs(options.size(0, 10))).await;
        let before = self.usage().await?;
        let seconds = options.size(0.2, 5.0);
        sleep(Duration::from_secs_f64(seconds)).await;
        let after = self.usage().await?;
        let share = |used_s: f64| Figure::Number(100.0 * used_s / seconds);
        Ok(vec![
            (
                "idle: transactions",
                Figure::PerSecond((after.transactions - before.transactions) / seconds),
            ),
            ("idle: PostgreSQL, % of a core", share(after.server_s - before.server_s)),
            (
                "idle: each node, % of a core",
                share((after.nodes_s - before.nodes_s) / self.members.len() as f64),
            ),
        ])
    }

    /// Checks that the database has each confirmed write once.
    pub(super) async fn check(mut self) -> Result<()> {
        self.members.clear();
        let sum = format!(
            "SELECT sum((state->>'count')::int) FROM umbel_state WHERE state::text <> '{STATE}'"
        );
        let stored = self.number(&sum).await?.unsigned_abs();
        ensure!(
            stored == self.writes,
            "{} writes were confirmed, and {stored} are stored",
            self.writes
        );
        Ok(())
    }
}

/// Returns a connection that no pool checks or closes.
pub(super) async fn connect(database: &Database) -> Result<AnyConnection> {
    Ok(database.acquire().await?.detach())
}

pub(super) fn since(began: Instant) -> Figure {
    Figure::Seconds(began.elapsed().as_secs_f64())
}

/// Waits for a condition, for at most two minutes.
pub(super) async fn until(aim: &str, mut holds: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !holds().await? {
        ensure!(began.elapsed() < Duration::from_secs(120), "the wait for {aim} has timed out");
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

/// Returns the processor time of a process and of its ended children. Linux counts hundredths of a second.
fn processor_s(id: i64) -> f64 {
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).unwrap_or_default();
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).take(4).filter_map(|it| it.parse::<f64>().ok()).sum::<f64>() / 100.0
}
