//! Measures Umbel beside other libraries, and writes the tables of `docs/reference/benchmarks.md`.
//!
//! The first process only directs. Each contender runs in processes of its own, which take orders
//! on their input. Each workload checks its result, and a wrong one ends the run.

mod load;
mod options;
mod process;
mod programs;
mod scale;
mod table;

use anyhow::{Result, bail};
use tokio::signal::unix::{SignalKind, signal};

use crate::options::{Options, USAGE};

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["--help" | "-h"] => {
            println!("{USAGE}");
            Ok(())
        }
        [process::CHILD, "scale", ref rest @ ..] => scale::child(rest),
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
    for part in &options.parts {
        let tables: Vec<table::Table> = match *part {
            "scale" => scale::run(options).await?,
            _ => bail!("there is no part {part}"),
        };
        for table in &tables {
            println!("{table}");
        }
    }
    Ok(())
}
