//! The counter as a virtual object of Restate, whose server calls it in a second process.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use restate_sdk::prelude::{
    ContextReadState, ContextWriteState, Endpoint, HttpServer, Json, ObjectContext,
    SharedObjectContext, TerminalError,
};
use tokio::net::TcpListener;

use super::{app, client, start_loopback};
use crate::process::answer;
use crate::programs::output;

/// The variable with the path of the server's program.
pub(super) const VARIABLE: &str = "RESTATE_SERVER";

const ADMIN: &str = "127.0.0.1:9070";
const SERVICE: &str = "127.0.0.1:9080";

/// The whole environment of the server. By default it would report its use to its makers, and
/// listen on all interfaces. Its client for AWS must not ask the cloud for a region or credentials.
const ENVIRONMENT: [(&str, &str); 6] = [
    ("RESTATE_DISABLE_TELEMETRY", "true"),
    ("DO_NOT_TRACK", "1"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
    ("AWS_REGION", "none"),
    ("RESTATE_BIND_IP", "127.0.0.1"),
    ("RESTATE_ADVERTISED_HOST", "127.0.0.1"),
];

const STATE: &str = "state";

struct Counter;

#[restate_sdk::object]
impl Counter {
    #[handler]
    async fn add(&self, context: ObjectContext<'_>) -> Result<u64, TerminalError> {
        let stored = context.get::<Json<app::Counter>>(STATE).await?;
        let mut counter = stored.map(Json::into_inner).unwrap_or_default();
        let count = counter.add(1);
        context.set(STATE, Json(counter));
        Ok(count)
    }

    #[handler]
    async fn read(&self, context: SharedObjectContext<'_>) -> Result<u64, TerminalError> {
        let stored = context.get::<Json<app::Counter>>(STATE).await?;
        Ok(stored.map_or(0, |it| it.into_inner().read()))
    }
}

#[tokio::main]
pub(super) async fn service() -> Result<()> {
    let endpoint = Endpoint::builder().bind(Counter).build();
    HttpServer::new(endpoint).serve(TcpListener::bind(SERVICE).await?).await;
    Ok(())
}

/// Registers the service with the server. Repeating this does no harm.
pub(super) async fn register() -> Result<()> {
    let deployment = format!(r#"{{"uri": "http://{SERVICE}"}}"#);
    let header = "Content-Type: application/json\r\n";
    client::post(ADMIN, "/deployments", header, &deployment).await.map(drop)
}

pub(super) fn report_version() -> Result<()> {
    start_loopback()?;
    answer(output(server()?.arg("--version"))?.replace("restate-server", "Restate"));
    Ok(())
}

/// Returns the command for the server. Fails if this process has any network but loopback.
pub(super) fn server() -> Result<Command> {
    ensure_only_loopback(&output(Command::new("ip").args(["-brief", "link", "show", "up"]))?)?;
    let mut command = Command::new(path()?);
    command.env_clear().envs(ENVIRONMENT).env("HOME", std::env::current_dir()?);
    Ok(command)
}

fn ensure_only_loopback(links: &str) -> Result<()> {
    let names: Vec<_> = links.lines().filter_map(|it| it.split_whitespace().next()).collect();
    ensure!(
        names == ["lo"],
        "Restate may run only in a network namespace with only loopback, and this one has {names:?}"
    );
    Ok(())
}

/// Returns the absolute path of the server's program.
pub(super) fn path() -> Result<PathBuf> {
    let path = std::env::var_os(VARIABLE).and_then(|it| std::fs::canonicalize(it).ok());
    path.context("Restate is missing; run `make restate`, or set RESTATE_SERVER to its server")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn with_any_network_but_loopback_restate_is_refused() {
        let loopback = "lo  UNKNOWN  00:00:00:00:00:00 <LOOPBACK,UP,LOWER_UP>";
        assert!(ensure_only_loopback(loopback).is_ok());
        assert!(ensure_only_loopback(&format!("{loopback}\neth0  UP  02:00:00:00:00:01")).is_err());
        assert!(ensure_only_loopback("").is_err());
    }
}
