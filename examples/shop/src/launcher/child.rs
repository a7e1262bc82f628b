//! One process of the shop, as the launcher sees it.

use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;
use std::{env, fmt, io};

use tokio::process::{self, ChildStdin, Command};
use tokio::time::{sleep, timeout};

use super::report::Report;
use crate::Error;
use crate::layout::Part;
use crate::process::SHUTDOWN_TIMEOUT;

/// Maximum time for a process to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A process that keeps its settings and its addresses across restarts.
pub(super) struct Child {
    pub(super) part: Part,
    pub(super) http: SocketAddr,
    pub(super) admin: Option<SocketAddr>,
    command: Command,
    process: Option<process::Child>,
    /// The standard input of the process, which shuts down when this is dropped.
    input: Option<ChildStdin>,
}

impl Child {
    pub(super) fn new(part: Part, http: SocketAddr, database: &str) -> io::Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.arg("internal-process").stdin(Stdio::piped()).kill_on_drop(true);
        command.env("SHOP_DATABASE", database);
        // The environment's own values come last, so they win.
        let own = |name| env::var(name).unwrap_or_default();
        let attributes = format!("service.name=shop-{0},umbel.node={0}", part.name);
        command
            .env("OTEL_RESOURCE_ATTRIBUTES", attributes + "," + &own("OTEL_RESOURCE_ATTRIBUTES"));
        command.env("RUST_LOG", format!("warn,{}", own("RUST_LOG")));
        command.env_remove("DATABASE_URL").env_remove("PORT");
        // With a process group of its own, Ctrl-C in a terminal reaches only the launcher.
        #[cfg(unix)]
        command.process_group(0);
        Ok(Self { part, http, admin: None, command, process: None, input: None })
    }

    /// Sets a key of the application's configuration, as a variable.
    pub(super) fn set(&mut self, key: &str, value: impl fmt::Display) {
        let variable = format!("UMBEL_RUNTIME_{}", key.to_uppercase().replace('.', "__"));
        self.command.env(variable, value.to_string());
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref()?.id()
    }

    /// Starts the process, and waits until its `/readyz` succeeds.
    pub(super) async fn start(&mut self) -> Result<(), Error> {
        let process = self.process.insert(self.command.spawn()?);
        self.input = process.stdin.take();
        let (client, url) = (reqwest::Client::new(), format!("http://{}/readyz", self.http));
        let ready = async {
            while !client.get(&url).send().await.is_ok_and(|it| it.status().is_success()) {
                sleep(Duration::from_millis(50)).await;
            }
        };
        let why = tokio::select! {
            () = ready => return Ok(()),
            status = process.wait() => status?.to_string(),
            () = sleep(START_TIMEOUT) => format!("it is not ready after {START_TIMEOUT:?}"),
        };
        Err(format!("process {} did not start: {why}", self.part.name).into())
    }

    /// Starts the process again, `delay` after each of its ends.
    pub(super) async fn keep_running(
        &mut self,
        delay: Duration,
        report: &Report,
    ) -> Result<(), Error> {
        while let Some(process) = &mut self.process {
            report.ended(&self.part, &process.wait().await?);
            sleep(delay).await;
            self.start().await?;
            report.up(self);
        }
        Ok(())
    }

    /// Lets the process shut down, and kills it if that takes too long.
    pub(super) async fn stop(self) {
        drop(self.input);
        if let Some(mut process) = self.process {
            let _ = timeout(2 * SHUTDOWN_TIMEOUT, process.wait()).await;
        }
    }
}
