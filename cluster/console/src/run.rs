//! `umbel run`: runs a script that nobody trusts.

#[cfg(all(feature = "run", target_os = "linux"))]
mod script;

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::de::value::{Error, StrDeserializer};

#[cfg(all(feature = "run", target_os = "linux"))]
pub(crate) use self::script::run;

const HELP: &str = "\
The script has no network and none of your files or environment variables. It gets the standard input
and --input, but no arguments. Its argument of return_val(), if any, is printed last.

Status: the script's own, 1 exception or syntax error, 2 usage or input, 124 time limit,
137 memory limit, 153 output limit, 128+N ended by signal N.

Examples:
  umbel run script.py
  umbel run --timeout 2s --memory 64M script.ts
  echo 'print(6 * 7)' | umbel run --language py -
  umbel run --serve 127.0.0.1:8000          answer POST /run_code; UMBEL_FAAS_TOKEN sets a token

This command needs the feature `run`: cargo install --locked --path cluster/console --features run";

#[derive(Debug, Args)]
#[command(after_help = HELP)]
pub(crate) struct RunArgs {
    /// The script (.py, .js or .ts), or - for standard input
    #[cfg_attr(feature = "run", arg(required_unless_present = "serve"))]
    file: Option<PathBuf>,
    /// The language, if the file's name does not show it: py, js or ts
    #[arg(long, short)]
    language: Option<String>,
    /// Stop the script after this time
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = time)]
    timeout: Duration,
    /// Stop the script if it needs more memory
    #[arg(long, value_name = "SIZE", default_value = "256M", value_parser = size)]
    memory: u64,
    /// Stop the script if it prints more; the files of --files count too
    #[arg(long, value_name = "SIZE", default_value = "2M", value_parser = size)]
    max_output: u64,
    /// The value of the script's variable input_data
    #[arg(long, value_name = "JSON", value_parser = str::parse::<serde_json::Value>)]
    input: Option<serde_json::Value>,
    /// Save the files and charts of the script in this new or empty directory
    #[arg(long, value_name = "DIRECTORY", conflicts_with_all = ["check", "serve"])]
    files: Option<PathBuf>,
    /// Only check the syntax
    #[arg(long)]
    check: bool,
    /// Print the output, the outcome and the isolation as one JSON object
    #[arg(long)]
    json: bool,
    /// Run the code of HTTP requests instead of a script, until Ctrl-C or SIGTERM
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = ["file", "language", "input", "check", "json"])]
    serve: Option<String>,
    /// With --serve: need no token, and serve only peers with private addresses
    #[arg(long, requires = "serve", conflicts_with = "file")]
    private_network: bool,
    /// With --serve: the most runs at a time [default: 32]
    #[arg(long, value_name = "N", requires = "serve", conflicts_with = "file")]
    runs_max: Option<usize>,
    /// With --serve: the most runs that wait [default: 1000]
    #[arg(long, value_name = "N", requires = "serve", conflicts_with = "file")]
    queue: Option<usize>,
    /// With --serve: the workers that wait for a run, for each language [default: 2]
    #[arg(long, value_name = "N", requires = "serve", conflicts_with = "file")]
    warm: Option<usize>,
}

/// Reports how to get a program that has this command.
#[cfg(not(all(feature = "run", target_os = "linux")))]
pub(crate) async fn run(_: RunArgs) -> Result<std::process::ExitCode, crate::failure::Failure> {
    Err(crate::failure::Failure::new(
        "this program was built without `run`, which needs Linux and the feature of that name",
        "in Umbel's repository, install it with:\n  cargo install --locked --path cluster/console --features run",
    ))
}

/// Parses a duration. A plain number means seconds, as for the program `timeout`.
pub(crate) fn time(text: &str) -> Result<Duration, &'static str> {
    let time = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => umbel_config::duration(StrDeserializer::<Error>::new(text)).ok(),
    };
    time.filter(|time| !time.is_zero()).ok_or("write a time above zero, such as 2s or 500ms")
}

/// Parses a number of bytes. All units are powers of 1,024.
fn size(text: &str) -> Result<u64, &'static str> {
    const ADVICE: &str = "write a size such as 512K, 64M or 1.5G";
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kb" | "kib" => 1 << 10,
        "m" | "mb" | "mib" => 1 << 20,
        "g" | "gb" | "gib" => 1 << 30,
        _ => return Err(ADVICE),
    };
    let number = number.trim().parse::<f64>().ok().filter(|number| *number >= 0.0).ok_or(ADVICE)?;
    Ok((number * f64::from(factor)) as u64)
}
