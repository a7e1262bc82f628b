//! `umbel-hosts`: five real nodes in network namespaces, under faults of the kernel's network.
//!
//! `trial` has the faults, `network` and `cluster` carry them out, and `node` is the program on each
//! host. `history` collects what the nodes report, and `verdict` judges it.
//!
//! `moves` has the trials of restarts and scaling, which need no namespaces. Neither does `stop`, the trial
//! of the upgrade from release 0.1.2, whose program is `post`. The other modules serve several kinds of trial.

mod cluster;
mod event;
mod history;
mod moves;
mod network;
mod node;
mod nodes;
mod post;
mod reporting;
mod stop;
mod table;
mod traces;
mod trial;
mod verdict;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use umbel::Signal;

use crate::event::{Host, now};
use crate::network::Network;
use crate::table::{Row, TIMELINE_MAX, print_timeline, run_each};
use crate::trial::{Run, Settings, Trial};
use crate::verdict::Verdict;

type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

/// Runs five nodes in network namespaces, under faults of the kernel's network
///
/// It needs root, iproute2 and nftables, and the command `umbel` beside this program.
/// Status: 0 all held, 1 something did not, 2 the trials cannot run, 130 ended by a signal.
#[derive(Parser)]
#[command(name = "umbel-hosts", args_conflicts_with_subcommands = true)]
#[command(disable_help_subcommand = true)]
struct Arguments {
    /// The trials to run. Without any, all run
    trials: Vec<Trial>,
    /// How long a lasting fault lasts
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u64).range(8..=3600))]
    seconds: u64,
    /// The number of cuts in `blip`
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    cuts: u16,
    /// The duration of each cut in `blip`
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u64).range(1..=60_000))]
    cut_ms: u64,
    /// Print the whole timeline of every trial, and not only the start of a failed one's
    #[arg(long)]
    timeline: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Subcommand)]
enum Command {
    Moves(moves::Arguments),
    Stop(stop::Arguments),
    #[command(hide = true)]
    Node(node::NodeArguments),
    #[command(hide = true)]
    Bank(moves::BankArguments),
    #[command(hide = true)]
    Post,
}

// A build of the whole workspace has tokio's `test-util`, with which a `current_thread` runtime gets no control thread.
#[tokio::main(worker_threads = 1)]
async fn main() -> ExitCode {
    let mut arguments = Arguments::parse();
    let ended = match arguments.command.take() {
        Some(Command::Node(node)) => node::run(node).await.map(|()| ExitCode::SUCCESS),
        Some(Command::Bank(bank)) => moves::run_bank(bank).await.map(|()| ExitCode::SUCCESS),
        Some(Command::Post) => post::run().await.map(|()| ExitCode::SUCCESS),
        Some(Command::Stop(stop)) => until_interrupted(stop::run(&stop)).await,
        Some(Command::Moves(moves)) => until_interrupted(moves::run_all(&moves)).await,
        None => until_interrupted(run_all(&arguments)).await,
    };
    ended.unwrap_or_else(|why| {
        eprintln!("umbel-hosts: {why}");
        ExitCode::from(2)
    })
}

/// Runs trials until a signal arrives. Dropping a trial kills its processes and removes its files.
async fn until_interrupted(trials: impl Future<Output = Result<ExitCode>>) -> Result<ExitCode> {
    tokio::select! {
        biased;
        signal = Signal::next() => Ok(signal.map(|_| ExitCode::from(130))?),
        ended = trials => ended,
    }
}

async fn run_all(arguments: &Arguments) -> Result<ExitCode> {
    Network::check().await?;
    let settings = Settings {
        umbel: umbel_command()?,
        fault: Duration::from_secs(arguments.seconds),
        cuts: arguments.cuts.into(),
        cut: Duration::from_millis(arguments.cut_ms),
    };
    let mut trials = arguments.trials.clone();
    if trials.is_empty() {
        trials.extend(Trial::value_variants());
    }
    run_each(trials, COLUMNS, async |trial| run(trial, &settings, arguments).await).await
}

/// Returns the path of the command `umbel` beside this program.
fn umbel_command() -> Result<PathBuf> {
    let file = std::env::current_exe()?.with_file_name("umbel");
    if !file.is_file() {
        return Err(format!("{} is missing: build it first", file.display()).into());
    }
    Ok(file)
}

async fn run(trial: Trial, settings: &Settings, arguments: &Arguments) -> Result<Row<8>> {
    let created = now();
    let mut run = Run::create(settings).await?;
    let carried_out = run.carry_out(trial).await;
    let period = run.began.unwrap_or(created)..now();
    let mut history = run.cluster.nodes.end().await;
    let mut verdict = Verdict::of(&history, &run.leeway, &period);
    verdict.violations.splice(..0, carried_out.err().map(|why| why.to_string()));

    if arguments.timeline || !verdict.violations.is_empty() {
        history.timeline.retain(|(at, ..)| period.contains(at));
        history.timeline.sort_by_key(|(at, ..)| *at);
        if !arguments.timeline {
            history.timeline.truncate(TIMELINE_MAX);
        }
        print_timeline(&history.timeline, period.start);
    }
    Ok(Row { cells: cells(&verdict, run.recovery), violations: verdict.violations })
}

const COLUMNS: [&str; 8] = [
    "works again",
    "answered",
    "failed",
    "publications lost",
    "down",
    "renewed",
    "lost lease",
    "lag",
];

fn cells(verdict: &Verdict, recovery: Option<Duration>) -> [String; 8] {
    let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
    let hosts = |hosts: &BTreeSet<Host>| {
        let names: Vec<_> = hosts.iter().map(Host::to_string).collect();
        if names.is_empty() { "-".to_owned() } else { names.join(",") }
    };
    [
        recovery.map_or("-".to_owned(), seconds),
        verdict.acknowledged.to_string(),
        verdict.failed.to_string(),
        verdict.publications_lost.to_string(),
        hosts(&verdict.down),
        hosts(&verdict.renewed),
        hosts(&verdict.lost_lease),
        seconds(verdict.lag),
    ]
}
