//! Measures Umbel beside other libraries, and writes the tables of `docs/reference/benchmarks.md`.
//!
//! The first process only directs. Each contender runs in processes of its own, which take orders
//! on their input. Each workload checks its result, and a wrong one ends the run.

mod cluster;
mod comparison;
mod durable;
mod erlang;
mod failover;
mod http;
mod load;
mod local;
mod options;
mod pages;
mod process;
mod programs;
mod scale;
mod table;

use anyhow::{Result, bail, ensure};
use tokio::signal::unix::{SignalKind, signal};

use crate::comparison::Comparison;
use crate::options::{Options, USAGE};
use crate::pages::Pages;
use crate::process::CHILD;

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["--help" | "-h"] => {
            println!("{USAGE}");
            Ok(())
        }
        [CHILD, "http", ref rest @ ..] => http::child(rest),
        [CHILD, "local", contender] => local::child(contender),
        [CHILD, "node", name, ref seeds @ ..] => cluster::node::child(name, seeds),
        [CHILD, "ractor-server"] => cluster::ractor_node::server(),
        [CHILD, "ractor-client", address] => cluster::ractor_node::client(address),
        [CHILD, "durable", contender, url] => durable::child(contender, url),
        [CHILD, "failover", name, table, ref seeds @ ..] => failover::child(name, table, seeds),
        [CHILD, "scale", ref rest @ ..] => scale::child(rest),
        _ => direct(&Options::parse(&arguments)?),
    }
}

/// Runs the parts. A signal drops them, which ends their processes and removes their files.
#[tokio::main]
async fn direct(options: &Options) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        result = measure(options) => return result,
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
        _ = hangup.recv() => {}
    }
    bail!("a signal has ended the run")
}

async fn measure(options: &Options) -> Result<()> {
    ensure!(cfg!(target_os = "linux"), "the benchmarks need Linux");
    let pages = if options.is_whole { Some(Pages::prepare(options).await?) } else { None };
    let mut summary = pages::summary();
    let mut tables = Vec::new();
    for part in &options.parts {
        let mut tabulate = |comparisons: Vec<Comparison>| {
            for comparison in comparisons.iter().filter(|it| pages::SUMMARIZED.contains(&it.name)) {
                comparison.summarize(&mut summary);
            }
            comparisons.iter().map(Comparison::table).collect()
        };
        let measured: Vec<_> = match *part {
            "http" => tabulate(http::run(options).await?),
            "local" => tabulate(local::run(options).await?),
            "cluster" => tabulate(cluster::run(options).await?),
            "durable" => tabulate(durable::run(options).await?),
            "failover" => tabulate(failover::run(options).await?),
            "scale" => scale::run(options).await?,
            _ => bail!("there is no part {part}"),
        };
        for table in measured.into_iter().filter(|it| !it.rows.is_empty()) {
            println!("\n{table}");
            tables.push(table);
        }
    }
    ensure!(!tables.is_empty(), "the name of no row contains the text of --only");
    if !summary.rows.is_empty() {
        println!(
            "{summary}\nA ratio is Umbel's cost divided by the peer's. Above 1, Umbel is worse."
        );
    }
    pages.map_or(Ok(()), |pages| pages.write(tables, summary))
}
