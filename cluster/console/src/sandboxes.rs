//! `umbel sandboxes`: serves sandboxes over HTTP, and checks a host for them.

#[cfg(all(feature = "sandboxes", target_os = "linux"))]
mod serve;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

#[cfg(all(feature = "sandboxes", target_os = "linux"))]
pub(crate) use self::serve::run;
use crate::run::time;

pub(crate) const HELP: &str = "\
Examples:
  umbel sandboxes check                     what this machine lacks, and how to get it
  umbel sandboxes serve --token-file token --dir /var/lib/sandboxes

This command needs the feature `sandboxes`: cargo install --locked --path cluster/console --features sandboxes";

const SERVE_HELP: &str = "\
The routes are below /api/runtime, and GET /api/runtime/openapi.json describes them. Each request needs
the token, which is read from --token-file or UMBEL_SANDBOX_TOKEN. The server has no TLS.

At SIGTERM or Ctrl-C, requests get 5 s to finish. With --dir, all sandboxes are then hibernated, and the
next start has them again. Without it they are terminated. A second signal ends the command at once.

Status: 0 done, 1 a sandbox could not be hibernated, 2 usage or input, 128+N ended by a second signal N.

Examples:
  openssl rand -hex 16 > token
  umbel sandboxes serve --token-file token
  umbel sandboxes serve --token-file token --dir state --idle-hibernate 10m --template small.toml
  curl -H \"Authorization: Bearer $(cat token)\" 127.0.0.1:8080/api/runtime/sandboxes \\
      -d '{\"agent_id\": \"ada\", \"template_name\": \"small\"}'";

const CHECK_HELP: &str = "\
It starts one sandbox of each template, and tries the template's tools there. Run it as the user who
will run the sandboxes.

Status: 0 nothing is missing, 2 usage or input, 3 a level or a template lacks something.

Examples:
  umbel sandboxes check
  umbel sandboxes check --template small.toml";

#[derive(Debug, Subcommand)]
pub(crate) enum SandboxesCommand {
    /// Serve the REST API of sandboxes, until Ctrl-C or SIGTERM
    #[command(after_help = SERVE_HELP)]
    Serve(Box<ServeArgs>),
    /// Print what this machine lacks for each level and template, and how to get it
    #[command(after_help = CHECK_HELP)]
    Check {
        /// Also check the template in this TOML file
        #[arg(long = "template", value_name = "FILE", num_args = 1..)]
        templates: Vec<PathBuf>,
    },
}

#[derive(Debug, Args)]
pub(crate) struct ServeArgs {
    /// The address to listen on
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:8080")]
    listen: std::net::SocketAddr,
    /// A file with the token, of at least 16 characters
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Keep hibernated sandboxes and templates in this directory, across restarts
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Write the audit log to this directory, instead of keeping its end in memory
    #[arg(long, value_name = "DIR")]
    audit: Option<PathBuf>,
    /// Register the template in this TOML file; small.toml gives the name small
    #[arg(long = "template", value_name = "FILE", num_args = 1..)]
    templates: Vec<PathBuf>,
    /// Start a sandbox even if it lacks tools of its template
    #[arg(long)]
    allow_missing_tools: bool,
    /// The most sandboxes, including those that are hibernated or in pools
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    max_sandboxes: u32,
    /// The part of the machine's memory for all sandboxes together
    #[arg(long, value_name = "PERCENT", default_value_t = 80, value_parser = clap::value_parser!(u8).range(1..=100))]
    max_memory_percent: u8,
    /// Answer 504 if a request has no answer after this time
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = time)]
    request_timeout: Duration,
    /// Pause a sandbox that is idle for this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    idle_pause: Option<Duration>,
    /// Hibernate a sandbox that is idle for this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    idle_hibernate: Option<Duration>,
    /// Terminate a sandbox that is idle for this time
    #[arg(long, value_name = "TIME", value_parser = time)]
    idle_terminate: Option<Duration>,
    /// Terminate a sandbox at this age, even during a command
    #[arg(long, value_name = "TIME", value_parser = time)]
    max_age: Option<Duration>,
}

/// Reports how to get a program that has this command.
#[cfg(not(all(feature = "sandboxes", target_os = "linux")))]
pub(crate) async fn run(
    _: SandboxesCommand,
) -> Result<std::process::ExitCode, crate::failure::Failure> {
    Err(crate::failure::Failure::new(
        "this program was built without `sandboxes`, which needs Linux and the feature of that name",
        "in Umbel's repository, install it with:\n  cargo install --locked --path cluster/console --features sandboxes",
    ))
}
