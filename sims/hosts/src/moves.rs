//! The trials of planned operations: nodes leave and join under load, and nothing may be lost.
//!
//! `trial` has the operations, `fleet` carries them out, and `bank` is the program of each node, with
//! its `accounts`, its `durables` and a slow `disk`. `ledger` counts what the nodes report.
//! `mail` writes and checks the stored messages of the `recipients`.

mod accounts;
mod bank;
mod disk;
mod durables;
mod event;
mod fleet;
mod ledger;
mod mail;
mod overload;
mod recipients;
mod trial;

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, ValueEnum};

pub(crate) use self::bank::{BankArguments, run as run_bank};
use self::fleet::{Fleet, Load};
use self::ledger::Balance;
use self::trial::Trial;
use crate::Result;
use crate::event::now;
use crate::table::{Row, TIMELINE_MAX, print_timeline, run_each};

/// Restarts, adds and removes nodes under load, and counts what is lost
///
/// It needs Linux, but no root.
/// Status: 0 nothing was lost, 1 something was, 2 the trials cannot run, 130 ended by a signal.
#[derive(Args)]
pub(crate) struct Arguments {
    /// The trials to run. Without any, all but `mail` run
    trials: Vec<Trial>,
    /// How often `restarts` restarts every node
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The number of nodes in `restarts`
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(3..=10))]
    nodes: u8,
    /// The duration of `overload`
    #[arg(long, default_value_t = 300)]
    seconds: u16,
    /// The number of callers on each node
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..))]
    callers: u16,
    /// The time that is added to each sync of a disk
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(..=10_000))]
    sync_ms: u64,
    /// An empty database, for the durable actors of one trial: `faults` or `mail`
    #[arg(long, value_name = "URL", required_if_eq("trials", "mail"))]
    postgres: Option<String>,
    /// Let that database take the place of the voters
    #[arg(long, requires = "postgres")]
    shared_log: bool,
    /// Print the whole timeline of every trial, and not only a part of a failed one's
    #[arg(long)]
    timeline: bool,
}

const COLUMNS: [&str; 9] = [
    "acknowledged",
    "failed",
    "states moved",
    "states lost",
    "messages lost",
    "doubled",
    "leases lost",
    "longest ask",
    "lag",
];

pub(crate) async fn run_all(arguments: &Arguments) -> Result<ExitCode> {
    let mut trials = arguments.trials.clone();
    if trials.is_empty() {
        trials.extend(Trial::value_variants().iter().filter(|trial| **trial != Trial::Mail));
    }
    run_each(trials, COLUMNS, async |trial| run(trial, arguments).await).await
}

async fn run(trial: Trial, arguments: &Arguments) -> Result<Row<9>> {
    let is_durable = matches!(trial, Trial::Faults | Trial::Mail);
    let load = Load {
        callers: arguments.callers,
        sync_ms: arguments.sync_ms,
        // A killed node does not report the open asks of its accounts, so the ledger would count them as doubled.
        transfers: !matches!(trial, Trial::Upgrade | Trial::Faults),
        postgres: arguments.postgres.clone().filter(|_| is_durable),
        shared_log: arguments.shared_log && is_durable,
        mail: trial == Trial::Mail,
        processor: (trial == Trial::Overload).then(first_processor).transpose()?,
    };
    let mut fleet = Fleet::create(load)?;
    let began = now();
    let carried_out = match trial {
        Trial::Restarts => trial::restarts(&mut fleet, arguments.nodes, arguments.rounds).await,
        Trial::Scaling => trial::scaling(&mut fleet).await,
        Trial::Overload => {
            trial::overload(&mut fleet, Duration::from_secs(arguments.seconds.into())).await
        }
        Trial::Faults => trial::faults(&mut fleet).await,
        Trial::Upgrade => trial::upgrade(&mut fleet).await,
        Trial::Mail => trial::mail(&mut fleet).await,
    };
    let mut ledger = fleet.end().await;
    let mut balance = ledger.balance();
    balance.violations.splice(..0, carried_out.err().map(|why| why.to_string()));

    if arguments.timeline || !balance.violations.is_empty() {
        ledger.timeline.sort_by_key(|(at, ..)| *at);
        let mut lines = &ledger.timeline[..];
        if !arguments.timeline {
            // The cause of the first harm is shortly before it.
            let harm = lines.partition_point(|(at, ..)| ledger.harmed.is_none_or(|it| *at < it));
            lines = &lines[harm.saturating_sub(TIMELINE_MAX / 2)..];
            lines = &lines[..lines.len().min(TIMELINE_MAX)];
        }
        print_timeline(lines, began);
    }
    Ok(Row { cells: cells(&balance), violations: balance.violations })
}

/// Returns a processor on which this process may run.
fn first_processor() -> Result<u32> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
    let first = list.and_then(|list| list.trim().split(['-', ',']).next());
    Ok(first.ok_or("the kernel lists no processor")?.parse()?)
}

fn cells(balance: &Balance) -> [String; 9] {
    [
        balance.acknowledged.to_string(),
        balance.failed.to_string(),
        balance.states_moved.to_string(),
        balance.states_lost.to_string(),
        balance.messages_lost.to_string(),
        balance.doubled.to_string(),
        balance.leases_lost.to_string(),
        format!("{:.1} s", balance.longest_ask.as_secs_f64()),
        format!("{:.1} s", balance.lag.as_secs_f64()),
    ]
}
