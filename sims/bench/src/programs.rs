//! The programs of third parties that the benchmarks need.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use umbel_testkit::postgres::{Server, binaries};

/// Starts a PostgreSQL with its default settings, so it syncs each commit. It listens only on a
/// socket in a temporary folder. Dropping it stops the server, and removes the folder.
pub(crate) fn postgres() -> Result<Server> {
    postgres_path()?;
    Ok(Server::start_durable())
}

pub(crate) fn postgres_path() -> Result<PathBuf> {
    let folder =
        binaries().context("PostgreSQL is missing; install it, or set TEST_POSTGRES_BIN")?;
    Ok(folder.join("postgres"))
}

/// Runs a program to its end, and returns its output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {name}; install it"))?;
    let [text, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    ensure!(output.status.success(), "{name} has failed: {text}{errors}");
    Ok(text.trim().into())
}
