//! The command line of Umbel: `umbel demo`, `umbel node`, `umbel certs`, and the operators' tools.

mod certs;
mod demo;
mod durable;
mod failure;
mod logging;
mod manual;
mod node;
mod run;
mod sandboxes;
mod screens;
mod voters;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::failure::Failure;

const EXAMPLES: &str = "\
Examples:
  umbel demo                                see three nodes count words, and one of them die
  umbel demo accounts                       kill nodes that hold durable accounts, and lose no money
  umbel status                              is anything wrong with the cluster on this machine?
  umbel why node-3                          the evidence, the consequence and the next step
  umbel top                                 watch it here; umbel dashboard shows it in a browser
  umbel certs new-ca --cluster shop --dir ca
  umbel certs issue --dir ca --node a       certificates for a cluster of one's own
  umbel node --example-config > node.toml   a configuration to begin with
  umbel node --config node.toml             run a node until Ctrl-C or SIGTERM

Logs go to standard error; RUST_LOG says what is logged, as in RUST_LOG=umbel=debug.
Status: 0 done, 1 the demo's result is wrong, 2 usage or input, 3 a check has found something,
4 no node answers, 128+N ended by signal N.";

const DEMO_HELP: &str = "\
What happens:
  In a terminal, the demo shows the cluster live, kills a node after 15 s, and then lets you kill and
  pause nodes until you press q. With files, --repeat or --json, or without a terminal, it ends by itself.

  Each node is a process of its own, linked with the others over mutual TLS on loopback, with
  certificates that are made for this run. The files are read in batches of lines. Counters on the
  nodes, found through the registry, count them in turn. In the middle a node is killed with SIGKILL.
  The batches that it had not answered are sent to other nodes, a new node takes its place, and the
  count goes on. Meanwhile a single thread counts the same text without the cluster. In the end the
  two counts are compared, word by word.

  A word is a maximal run of Unicode alphanumeric characters, in lower case. Bytes that are not
  UTF-8 separate words. Of a word of more than 1 KiB, only the first 1 KiB counts. Lines of more than
  256 KiB are divided, after a space or ASCII punctuation if they have any.

  The size of standard input and pipes is not known, so their middle is the first batch.

What --json prints, as one object:
  files, lines, words, distinct   what was read and counted; a file counted twice is two files
  correct                         whether every word's count is that of the plain count
  nodes, killed                   how many nodes count; the name of the killed one, or null
  detected_in_ms                  from the kill until the registry no longer lists its counters
  recovered_in_ms                 from the kill until the registry has removed its counters, other
                                  nodes have counted its batches, and a new node's counters are listed
  batches_resent                  how many batches were sent again
  seconds                         how long all of it took, the plain count included
Empty input has no middle: then no node is killed, and killed is null.

Status: 0 correct, 1 not correct, 2 usage or input, 128+N ended by signal N.

Examples:
  umbel demo                                umbel's own pages, 4000 times over
  umbel demo --nodes 5 --kill node-2 book.txt
  zcat log.gz | umbel demo --json -
  umbel demo accounts                       the other subject; see umbel demo accounts --help";

const NODE_USAGE: &str = "umbel node --config <FILE> [--json]
       umbel node --example-config";

const NODE_HELP: &str = "\
Examples:
  umbel node --example-config > node.toml
  umbel node --config node.toml
  UMBEL_LISTEN=127.0.0.1:0 umbel node --config node.toml    the environment overrides the file

A cluster on one machine, without certificates of one's own, in two files:
  dev = true                     dev = true
  name = \"a\"                     name = \"b\"
  listen = \"127.0.0.1:7401\"      join = [\"127.0.0.1:7401\"]

Such a node runs none of your actors: it is a member that others can join by. Your own program becomes a
node by the feature `cluster` of the crate umbel, and `umbel status` looks into both.

At SIGHUP a node reads its certificates and the section [certs] again.

All that can be set is in `umbel node --example-config`.";

const CERTS_HELP: &str = "\
Examples:
  umbel certs new-ca --cluster shop --dir ca
  umbel certs issue --dir ca --node a --days 365 --out certs/a
  umbel certs show certs/a/a.pem
  umbel certs revoke --dir ca --node a

A node is admitted if an authority of its cluster has signed its certificate. The certificate contains
the node's name, as in umbel://shop/a. Keys and certificates are never overwritten. The authority's directory
has issued.txt, a record of all certificates, and revoked.pem, the list of those that nodes refuse.";

const VOTERS_HELP: &str = "\
Examples:
  umbel voters                              the voters and spares, their health and their disks
  umbel voters lead b                       before the leader's machine is taken down
  umbel voters replace c d                  the machine of c will not return, and d is a spare
  umbel voters recover /var/lib/shop/voter  only this disk is left, and all voters are stopped

The leader of the voters makes each change, if its program allows `Permission::Voters`. A recovery needs
no running node, and refuses a directory that one uses.";

const DURABLE_HELP: &str = "\
Examples:
  umbel durable                             the kinds, their dead letters, oldest due mail and projections
  umbel durable dead order                  the dead letters of the kind order, with their errors
  umbel durable retry order --all           after the cause of their failure is removed
  umbel durable discard order 7301          this one must never run
  umbel durable inspect order o-17          the state, the reminders and the waiting mail of one actor
  umbel durable pause order o-17            its mail waits until `resume`
  umbel durable purge order o-17            nothing of it stays in the database
  umbel durable skip URL order sales 17:3   the projection sales goes on without the event that fails
  umbel durable retire URL kind order       all rows of a kind that no program runs any more are deleted

A node that has the database retries and discards if its program allows `Permission::DeadLetters`, and makes
the other changes if it allows `Permission::Durable`. Messages and states can hold the data of users, so they
need `Permission::Messages` and `Permission::States`.";

const APPROVALS_HELP: &str = "\
Examples:
  umbel approvals                           the calls of agents that wait for a person
  umbel approvals desk/ada/5f0c2e9b7a41d6e3 one of them, with all its arguments
  umbel approvals grant ID                  the call runs
  umbel approvals refuse ID --reason 'Offer a voucher instead.'

A node shows and decides the approvals of its agents, if its program allows `Permission::Approvals`. You have
the roles that its agents' setting `console_roles` lists. The audit trail records your user id.";

/// Actors on many machines, over mutual TLS
#[derive(Debug, Parser)]
#[command(name = "umbel", version, after_help = EXAMPLES, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Count words on several nodes, kill one of them in the middle, and still get it right
    #[command(after_help = DEMO_HELP)]
    Demo(demo::DemoArgs),
    #[command(flatten)]
    Tool(screens::Tool),
    #[command(flatten)]
    EntityTool(screens::EntityTool),
    /// List the voters; remove or replace one, hand over the lead, or recover from one disk
    #[command(after_help = VOTERS_HELP)]
    Voters(voters::VotersArgs),
    /// List, inspect, pause and purge durable actors; handle dead letters; copy a store
    #[command(after_help = DURABLE_HELP)]
    Durable(durable::DurableArgs),
    /// List the calls of agents that wait for a person; grant or refuse one
    #[command(after_help = APPROVALS_HELP)]
    Approvals(screens::ApprovalTool),
    /// Run one node until Ctrl-C or SIGTERM
    #[command(override_usage = NODE_USAGE, after_help = NODE_HELP)]
    Node(node::NodeArgs),
    /// Make an authority and certificates for a cluster of one's own
    #[command(subcommand, after_help = CERTS_HELP)]
    Certs(certs::CertsCommand),
    /// Run an untrusted Python, JavaScript or TypeScript script in isolation
    Run(run::RunArgs),
    /// Serve sandboxes for untrusted commands over HTTP, or check this machine for them
    #[command(subcommand, after_help = sandboxes::HELP)]
    Sandboxes(sandboxes::SandboxesCommand),
    /// The name does not resemble `demo`, or it would be suggested for a mistyped `demo`.
    #[command(name = demo::worker::COMMAND, hide = true)]
    DemoWorker(demo::worker::WorkerArgs),
    /// Print a script that completes commands and options in a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the manual pages
    Man {
        /// The directory for them
        dir: PathBuf,
    },
}

fn main() -> ExitCode {
    let cli = parse_with_file_of_accounts().unwrap_or_else(Cli::parse);
    run(cli.command).unwrap_or_else(|failure| ExitCode::from(failure.report()))
}

/// Parses the arguments as if the demo had no subject `accounts`, if a file has that name.
fn parse_with_file_of_accounts() -> Option<Cli> {
    std::fs::metadata("accounts").ok().filter(|it| !it.is_dir())?;
    // clap cannot remove a subcommand, but no argument can contain this name.
    let hide = |demo: clap::Command| demo.mut_subcommand("accounts", |it| it.name("\0"));
    let matches = Cli::command().mut_subcommand("demo", hide).try_get_matches().ok()?;
    Cli::from_arg_matches(&matches).ok()
}

fn run(command: Command) -> Result<ExitCode, Failure> {
    match command {
        // Logging starts once the node's configuration is read.
        Command::Node(_) => {}
        Command::Tool(_)
        | Command::EntityTool(_)
        | Command::Durable(_)
        | Command::Approvals(_)
        | Command::Completions { .. }
        | Command::Man { .. } => {}
        // The demo breaks links on purpose and reports that itself, so warnings would only
        // distract.
        Command::Demo(_) | Command::DemoWorker(_) => logging::start("error", None)?,
        Command::Voters(_) | Command::Certs(_) | Command::Run(_) | Command::Sandboxes(_) => {
            logging::start("warn", None)?
        }
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(Failure::unexpected)?;
    let ended = runtime.block_on(async {
        match command {
            Command::Tool(tool) => {
                Ok(tool.run(umbel_cluster::run_directories()).await.map(done)?)
            }
            Command::EntityTool(tool) => {
                Ok(tool.run(umbel_cluster::run_directories()).await.map(done)?)
            }
            Command::Durable(args) => durable::run(args).await.map(done),
            Command::Approvals(tool) => {
                Ok(tool.run(umbel_cluster::run_directories()).await.map(done)?)
            }
            Command::Voters(args) => voters::run(args).await.map(done),
            Command::Completions { shell } => manual::completions(shell, Cli::command()).map(done),
            Command::Man { dir } => manual::pages(&dir, Cli::command()).map(done),
            Command::Demo(args) => demo::run(args).await,
            Command::DemoWorker(args) => demo::worker::run(args).await.map(done),
            Command::Node(args) => node::run(args).await.map(done),
            Command::Certs(command) => certs::run(command).map(done),
            Command::Run(args) => run::run(args).await,
            Command::Sandboxes(command) => sandboxes::run(command).await,
        }
    });
    // Do not wait for a thread that is reading from a slow file.
    runtime.shutdown_background();
    ended
}

fn done((): ()) -> ExitCode {
    ExitCode::SUCCESS
}
