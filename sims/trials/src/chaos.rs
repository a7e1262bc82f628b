//! The application of actors on real processes, under SIGKILL and SIGSTOP, and with connections
//! that are cut, held, black-holed and reset.
//!
//! Each node is a process of this same program, and uses TCP with mutual TLS on loopback. Between
//! every two nodes there is a proxy for each direction of dialling, in the process of the run. The
//! nodes report over pipes, and the same invariants as in a simulated world judge the reports.
//! These runs cannot be replayed: a seed determines the faults and their times, but not the
//! behaviour of the machine.

mod bounds;
mod carrier;
mod events;
mod faults;
mod machine;
mod node;
mod owned;
mod processes;
mod proxies;
mod recovery;
mod run;
mod screen;
mod tally;
mod transport;
mod way;

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use thiserror::Error;
use tokio::runtime::Builder;
use umbel_actors::{Clock, Signal, Signals, WallClock};

use self::bounds::SETTLES_WITHIN_SECONDS;
pub use self::node::{NODE_COMMAND, NodeArgs};
use self::processes::ProcessError;
use self::run::{Plan, Run};
use self::screen::Screen;
use self::tally::Tally;
use crate::scenarios::ownership::VOTERS;

/// The name of the run in reports.
const NAME: &str = "chaos";

/// The number of threads that forward the nodes' data. The run itself has its own thread.
const WORKERS: usize = 2;

/// The text below the options in `umbel-sim chaos --help`.
pub const HELP: &str = "\
What happens:
  Each node is a process of its own, linked with the others over TCP and mutual TLS on loopback, with
  certificates that are made for this run. Their connections pass through proxies. Processes are killed,
  stopped and asked to leave; connections are cut, held, delayed, swallowed and reset, and new ones never
  answered. Every 20 to 30 seconds the faults pause, and the cluster must recover in time: all nodes agree
  on members, links, registry and topics, and each is answered by every player on every node. The
  invariants of the simulation are checked throughout the run.

  The same seed draws the same faults at the same times, but their effects depend on the machine, so
  a run cannot be replayed.

What --json prints, as one object:
  scenario, seed, ok, nodes, seconds   as they were
  faults                               how many of each kind
  recoveries_seconds                   for each pause, how long the cluster took to recover
  processes, connections, records      how many there were
  sent, received, heard                messages, and publications by subscribers
  asked, answered, wrong, failed       questions, those that failed by reason
  renewed, restarted                   nodes that began a new incarnation; restarts by supervisors
  owned                                with --owned, the events of owned actors that were judged
  violations                           what did not hold; the run ends with the first

Status: 0 all held, 1 something did not, 2 usage, 128+N ended by signal N.

Examples:
  umbel-sim chaos --minutes 10
  umbel-sim chaos --minutes 30 --owned
  umbel-sim chaos --seconds 30 --nodes 5 --seed 7 --json
  RUST_LOG=umbel=debug umbel-sim chaos   with the nodes' logs among the last lines of a failure";

/// The arguments of `umbel-sim chaos`.
#[derive(Args, Clone, Debug)]
pub struct ChaosArgs {
    /// Duration of the faults in minutes: 1 to 1440 [default: 10]
    #[arg(long, value_name = "M", value_parser = clap::value_parser!(u64).range(1..=1440))]
    minutes: Option<u64>,
    /// Duration of the faults in seconds: 1 to 86400
    #[arg(long, value_name = "S", conflicts_with = "minutes",
          value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: Option<u64>,
    /// Number of nodes, each a process of its own: 2 to 9
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(2..=9))]
    nodes: u16,
    /// Also run a singleton, a unique name and entities, on three nodes or more
    #[arg(long)]
    owned: bool,
    /// Seed of the faults [default: another one each time]
    #[arg(long, value_name = "K")]
    seed: Option<u64>,
    /// Seconds after the faults within which all must be healthy: 0 to 3600
    #[arg(long, value_name = "S", default_value_t = SETTLES_WITHIN_SECONDS,
          value_parser = clap::value_parser!(u64).range(0..=3600))]
    settles_within: u64,
    /// Print one JSON object at the end, and nothing else
    #[arg(long)]
    json: bool,
    /// Panic after this many milliseconds, to see that nothing is left behind
    #[arg(long, hide = true)]
    panic_after: Option<u64>,
}

/// The reason why a run did not start or did not finish.
#[derive(Debug, Error)]
enum ChaosError {
    #[error(transparent)]
    Processes(#[from] ProcessError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("ended by {0}")]
    Signal(Signal),
}

impl ChaosArgs {
    /// Runs the command. The exit status is 0 if all invariants held, and 1 if one was violated or
    /// the run failed. After a signal it is 128 plus the signal's number. When this function
    /// returns, no process and no directory is left.
    ///
    /// Call it on a thread that lives as long as the process: the kernel kills the nodes when that
    /// thread ends.
    pub fn run(self) -> ExitCode {
        if self.owned && usize::from(self.nodes) < VOTERS.len() {
            let _ =
                writeln!(io::stderr(), "error: --owned has three voters: use --nodes 3 or more");
            return ExitCode::from(2);
        }
        let runtime = Builder::new_multi_thread().worker_threads(WORKERS).enable_all().build();
        let done =
            runtime.map_err(ChaosError::from).and_then(|runtime| runtime.block_on(self.endure()));
        match done {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => ExitCode::FAILURE,
            Err(ChaosError::Signal(signal)) => ExitCode::from(signal.exit_status()),
            Err(why) => {
                // If standard error is closed as well, the status is enough.
                let _ = writeln!(io::stderr(), "error: {why}");
                ExitCode::FAILURE
            }
        }
    }

    fn plan(&self) -> Plan {
        let minutes = self.minutes.unwrap_or(10);
        Plan {
            nodes: usize::from(self.nodes),
            owned: self.owned,
            seed: self.seed.unwrap_or_else(|| WallClock.now().as_micros() as u64),
            lasts: Duration::from_secs(self.seconds.unwrap_or(minutes * 60)),
            settles_within: Duration::from_secs(self.settles_within),
        }
    }

    async fn endure(&self) -> Result<bool, ChaosError> {
        let mut signals = Signals::new()?;
        let plan = self.plan();
        let screen = Screen { is_silent: self.json };
        screen.say(Duration::ZERO, &format!("{} nodes, seed {}", plan.nodes, plan.seed))?;
        let mut run = Run::new(plan, screen).await?;
        let panic = async {
            match self.panic_after {
                Some(millis) => tokio::time::sleep(Duration::from_millis(millis)).await,
                None => std::future::pending().await,
            }
        };
        let done = tokio::select! {
            biased;
            signal = signals.next() => Err(ChaosError::Signal(signal)),
            () = panic => panic!("as was asked for"),
            done = run.run() => done.map_err(ChaosError::from),
        };
        run.dismiss().await;
        done?;
        let last = run.last_lines();
        let tally = run.finish();
        if !tally.ok {
            write!(io::stderr(), "{}", failure(&tally, &last))?;
        }
        let told = if self.json {
            serde_json::to_string(&tally).expect("a tally has names for keys")
        } else {
            tally.to_string()
        };
        writeln!(io::stdout(), "{told}")?;
        Ok(tally.ok)
    }
}

/// Returns the violations, and the last report of each node.
fn failure(tally: &Tally, last: &[String]) -> String {
    let mut told = String::new();
    for violation in &tally.violations {
        let (invariant, at, what) = (&violation.invariant, violation.at_seconds, &violation.what);
        let seed = tally.seed;
        let _ =
            writeln!(told, "FAIL {NAME} seed={seed} invariant={invariant} at={at:.3}s\n  {what}");
    }
    for line in last {
        let _ = writeln!(told, "  {line}");
    }
    told
}
