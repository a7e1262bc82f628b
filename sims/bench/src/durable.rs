//! Durable actors beside plain SQL. Both sync each commit, and convert the same state by serde.

mod account;
mod actors;
mod plain;

use std::time::Duration;

use anyhow::{Result, bail};
use tempfile::TempDir;

use self::account::{LARGE, Operation, SMALL, Size};
use self::actors::Accounts;
use self::plain::Plain;
use crate::comparison::Comparison;
use crate::load::{Load, Sample};
use crate::options::Options;
use crate::process::{Process, answer, orders};
use crate::programs::postgres;
use crate::table::Figure;

const CONTENDERS: [&str; 2] = ["Umbel", "plain SQL"];

const ROWS: [(&str, Operation, Size); 5] = [
    ("write 100 B", Operation::Write, SMALL),
    ("write 100 B with an id", Operation::WriteOnce, SMALL),
    ("read 100 B", Operation::Read, SMALL),
    ("write 100 KB", Operation::Write, LARGE),
    ("read 100 KB", Operation::Read, LARGE),
];

pub(crate) async fn run(options: &Options) -> Result<Vec<Comparison<'_>>> {
    let server = postgres()?;
    let url = server.url("postgres");
    let folder = TempDir::new()?;
    let milliseconds = options.duration().as_millis();
    let mut comparisons = Vec::new();
    let columns = ["beside 4 writers of 100 KB", "alone"];
    let mut reads = Comparison::new("reads", "Umbel's read of 100 B", &columns, options);
    for (database, tables, urls) in [
        (
            "SQLite",
            [("sqlite-writes", "writes to SQLite"), ("sqlite-reads", "reads from SQLite")],
            ["sqlite:umbel.db", "sqlite:plain.db"],
        ),
        (
            "PostgreSQL",
            [
                ("postgres-writes", "writes to PostgreSQL"),
                ("postgres-reads", "reads from PostgreSQL"),
            ],
            [url.as_str(); 2],
        ),
    ] {
        let mut processes = Vec::new();
        for (contender, url) in CONTENDERS.into_iter().zip(urls) {
            let mut process = Process::start(folder.path(), &["durable", contender, url])?;
            process.answer::<()>().await?;
            processes.push(process);
        }
        let mut tables =
            tables.map(|(name, title)| Comparison::new(name, title, &CONTENDERS, options));
        for (index, (row, operation, _)) in ROWS.iter().enumerate() {
            let calls = &mut tables[usize::from(matches!(operation, Operation::Read))];
            for (callers, count) in [("1 caller", 1), ("64 callers", 64)] {
                let order = format!("row {index} {count} {milliseconds}");
                let turn = async |it: usize| {
                    Ok(Figure::PerSecond(processes[it].order::<Sample>(&order).await?.per_s()))
                };
                calls.measure(&format!("{row}, {callers}"), turn).await?;
            }
        }
        let turn = async |it: usize| {
            let order = format!("read {} {milliseconds}", ["beside", "alone"][it]);
            Ok(Figure::Seconds(processes[0].order::<Sample>(&order).await?.median_s))
        };
        reads.measure(database, turn).await?;
        processes[0].order::<()>("end").await?;
        comparisons.extend(tables);
    }
    comparisons.push(reads);
    Ok(comparisons)
}

#[tokio::main]
pub(crate) async fn child(contender: &str, url: &str) -> Result<()> {
    if contender == CONTENDERS[0] {
        let accounts = Accounts::open(url).await?;
        serve(&|operation, size| accounts.load(operation, size)).await?;
        accounts.check(url).await?;
    } else {
        let plain = Plain::open(url).await?;
        serve(&|operation, size| plain.load(operation, size)).await?;
    }
    answer(());
    Ok(())
}

/// Answers each order with a sample, until the order `end`.
async fn serve(load: &dyn Fn(Operation, Size) -> Load) -> Result<()> {
    let mut orders = orders();
    // Prepares the statements on all connections.
    for (_, operation, size) in ROWS {
        load(operation, size).run_each(64, 64).await?;
    }
    answer(());
    let duration = |milliseconds: &str| milliseconds.parse().map(Duration::from_millis);
    let reads = load(Operation::Read, SMALL);
    let writes = load(Operation::Write, LARGE);
    while let Some(order) = orders.recv().await {
        answer(match order.split(' ').collect::<Vec<_>>()[..] {
            ["row", index, callers, time] => {
                let (_, operation, size) = ROWS[index.parse::<usize>()?];
                load(operation, size).run_for(callers.parse()?, duration(time)?).await?
            }
            ["read", "alone", time] => reads.run_for(1, duration(time)?).await?,
            ["read", "beside", time] => {
                let time = duration(time)?;
                tokio::try_join!(writes.run_for(4, time), reads.run_for(1, time))?.1
            }
            ["end"] => break,
            _ => bail!("there is no order `{order}`"),
        });
    }
    Ok(())
}
