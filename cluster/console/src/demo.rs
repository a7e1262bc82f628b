//! `umbel demo`: counts words on several nodes, one of which is killed. `accounts` is its other subject.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;

use clap::{Args, Subcommand};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::time::Instant;
use umbel_actors::Signal;
use umbel_cluster::protocol::NodeName;

use crate::demo::cluster::{Answer, Cluster};
use crate::demo::tally::Tally;
use crate::failure::Failure;

mod accounts;
mod cluster;
mod counting;
mod input;
mod live;
mod story;
mod tally;
pub(crate) mod worker;

/// Number of times that umbel's own pages are counted. It makes the demo run for a few seconds.
const PAGES_REPEAT: u64 = 4000;

const COUNTERS: u16 = 2;

const BATCH_LINES: u64 = 4096;

/// The arguments of `umbel demo`.
#[derive(Args, Debug)]
#[command(
    disable_help_subcommand = true,
    subcommand_value_name = "SUBJECT",
    subcommand_help_heading = "Other subjects"
)]
pub(crate) struct DemoArgs {
    #[command(subcommand)]
    subject: Option<OtherSubject>,
    /// Text files to count; `-` is standard input. Without any: umbel's own pages
    files: Vec<PathBuf>,
    /// How many nodes work, each a process of its own: 2 to 9
    #[arg(long, global = true, default_value_t = 3, value_parser = clap::value_parser!(u16).range(2..=9))]
    nodes: u16,
    /// Which node is killed in the middle: `none`, `auto` (one that has work
    /// at that moment), or a node's name, from node-1 on
    #[arg(long, global = true, value_name = "none|auto|NODE", default_value = "auto")]
    kill: String,
    /// Print one JSON object at the end, and nothing else
    #[arg(long, global = true)]
    json: bool,
    /// How many counters each node has: 1 to 16
    #[arg(long, default_value_t = COUNTERS, value_parser = clap::value_parser!(u16).range(1..=16))]
    counters: u16,
    /// How many lines a batch has at most: 1 to 1000000; long lines make it fewer
    #[arg(long, value_name = "N", default_value_t = BATCH_LINES,
          value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    batch_lines: u64,
    /// How often all files are counted: 1 to 1000000 [default: 1; umbel's own pages: 4000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    repeat: Option<u64>,
}

#[derive(Debug, Subcommand)]
enum OtherSubject {
    /// Move money between durable accounts, kill their nodes, and see that the sum stays right
    #[command(after_help = accounts::HELP)]
    Accounts(accounts::AccountsArgs),
}

impl DemoArgs {
    /// Returns whether `--kill` allows this node as the victim.
    fn may_kill(&self, node: &NodeName) -> bool {
        ["auto", node.as_str()].contains(&self.kill.as_str())
    }

    fn check(&self) -> Result<(), Failure> {
        let is_node = |name: &str| (1..=self.nodes).any(|number| name == format!("node-{number}"));
        if !["none", "auto"].contains(&self.kill.as_str()) && !is_node(&self.kill) {
            let message = format!("there is no node {:?} to kill", self.kill);
            let advice = format!("give --kill none, auto, or one of node-1 to node-{}", self.nodes);
            return Err(Failure::new(message, advice));
        }
        let of_words = (self.files.len(), self.repeat, self.counters, self.batch_lines);
        if self.subject.is_some() && of_words != (0, None, COUNTERS, BATCH_LINES) {
            let message = "files, --repeat, --counters and --batch-lines are for the word count";
            return Err(Failure::new(message, "leave them out, or write ./accounts for a file"));
        }
        Ok(())
    }
}

/// The result. `--json` prints the fields that are not skipped.
#[derive(Default, Serialize)]
pub(crate) struct Report {
    files: u64,
    lines: u64,
    words: u64,
    distinct: usize,
    correct: bool,
    nodes: u16,
    killed: Option<NodeName>,
    detected_in_ms: Option<f64>,
    recovered_in_ms: Option<f64>,
    batches_resent: usize,
    seconds: f64,
    #[serde(skip)]
    tally: Tally,
    #[serde(skip)]
    words_by_node: BTreeMap<String, u64>,
}

/// Prints events with the time since the start.
pub(crate) struct Screen {
    began: Instant,
    quiet: bool,
}

impl Screen {
    fn say(&self, what: impl Display) -> io::Result<()> {
        if self.quiet {
            return Ok(());
        }
        writeln!(io::stdout(), "{:>8.3} s  {what}", self.began.elapsed().as_secs_f64())
    }
}

impl Report {
    fn add(&mut self, (tally, node, failures): Answer) {
        *self.words_by_node.entry(node).or_default() += tally.total();
        self.batches_resent += failures;
        self.tally.merge(tally);
    }

    /// Returns the most frequent words, the number of words that each node has counted, and totals.
    fn text(&self) -> String {
        let mut text = String::from("\n");
        for (word, count) in self.tally.top_ten() {
            text += &format!("{word:>20.20} {count:>12}\n");
        }
        text += "\n";
        for (node, words) in &self.words_by_node {
            text += &format!("{node:>20} {words:>12} words\n");
        }
        let Self { files, lines, words, distinct, batches_resent, .. } = self;
        text += &format!("\nfiles: {files}, lines: {lines}, words: {words}, distinct: {distinct}");
        text += &format!("\nbatches sent again: {batches_resent}\n");
        text + match self.correct {
            true => "all counts match those of a plain single-threaded count",
            false => "the counts do NOT match those of a plain single-threaded count",
        }
    }
}

/// Runs the demo. The exit status is 1 if its result is wrong.
pub(crate) async fn run(args: DemoArgs) -> Result<ExitCode, Failure> {
    args.check()?;
    let subject = async {
        match &args.subject {
            Some(OtherSubject::Accounts(own)) => accounts::run(&args, own).await,
            None => count_twice(&args).await,
        }
    };
    tokio::select! {
        // This drops the other future, and with it the processes of all nodes.
        signal = Signal::next() => Err(Failure::Ended(signal?.exit_status())),
        ended = subject => ended,
    }
}

/// Counts the files on a cluster and, at the same time, in a single thread.
async fn count_twice(args: &DemoArgs) -> Result<ExitCode, Failure> {
    let began = Instant::now();
    if args.files.is_empty()
        && args.repeat.is_none()
        && !args.json
        && crate::screens::has_terminal()
    {
        return conclude(counting::run(args, &Screen { began, quiet: true }).await?, args, began);
    }
    let bytes = input::size(&args.files)?;
    let (files, once) = match args.files.len() {
        0 => (input::PAGES.len(), PAGES_REPEAT),
        files => (files, 1),
    };
    let repeat = args.repeat.unwrap_or(once);
    let screen = Screen { began, quiet: args.json };
    let cluster = Cluster::start(args, &screen).await?;

    let (sender, batches) = mpsc::channel(1);
    let (paths, batch_lines) = (args.files.clone(), args.batch_lines);
    let plain = tokio::task::spawn_blocking(move || {
        let mut tally = Tally::default();
        // Repeat each batch instead of the files, because standard input can be read only once.
        let read = input::read(&paths, batch_lines, |text| {
            let text: Arc<str> = text.into();
            for _ in 0..repeat {
                tally.add(&text);
                // An error means that the demo is ending.
                let _ = sender.blocking_send(text.clone());
            }
        });
        read.map(|()| tally)
    });
    let mut report = cluster.count(bytes.saturating_mul(repeat), batches).await?;
    report.correct = report.tally == plain.await.map_err(Failure::unexpected)??;
    report.files = files as u64 * repeat;
    conclude(report, args, began)
}

/// Completes the report, and prints it.
fn conclude(mut report: Report, args: &DemoArgs, began: Instant) -> Result<ExitCode, Failure> {
    report.lines = report.tally.lines;
    report.words = report.tally.total();
    report.distinct = report.tally.words.len();
    report.nodes = args.nodes;
    report.seconds = began.elapsed().as_millis() as f64 / 1e3;
    let json = serde_json::to_string(&report).map_err(Failure::unexpected)?;
    writeln!(io::stdout(), "{}", if args.json { json } else { report.text() })?;
    Ok(ExitCode::from(u8::from(!report.correct)))
}
