//! The part that the programs of all nodes share: their identity, their orders and their reports.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};
use umbel::Node;
use umbel::actors::storage::DirStorage;
use umbel::cluster::NodeBuilder;
use umbel_harness::node;

use crate::Result;
use crate::event::{Host, now};
use crate::nodes::{DISK, POLL};

/// A part of the warning of a lost lease. Polling `has_lease` could miss a short loss. A trial that
/// cuts a node off fails if this text has changed.
pub(crate) const LEASE_LOST: &str = "lost its lease";

/// The arguments that each node gets from its trial.
#[derive(Args)]
pub(crate) struct Identity {
    #[arg(long)]
    host: u8,
    /// A number that no other process of the trial has.
    #[arg(long)]
    pub(crate) process: u32,
    /// The directory with the host's certificate and its disk.
    #[arg(long)]
    home: PathBuf,
}

impl Identity {
    pub(crate) fn host(&self) -> Host {
        Host(self.host)
    }

    /// Returns a builder with the host's certificate.
    pub(crate) fn node(&self) -> Result<NodeBuilder> {
        Ok(Node::builder().credentials(node::credentials(&self.host().to_string(), &self.home)?))
    }

    pub(crate) async fn disk(&self) -> Result<DirStorage> {
        Ok(DirStorage::open(self.home.join(DISK)).await?)
    }
}

/// Sends the node's log to its trial, and passes the trial's orders to `obey`.
pub(crate) fn attach<O: DeserializeOwned>(obey: impl FnMut(O) + Send + 'static) -> io::Result<()> {
    let logs = tracing_subscriber::fmt().with_ansi(false).without_time().with_target(false);
    logs.with_writer(io::stderr).with_env_filter("warn,umbel=info,openraft=off").init();
    node::attach(obey)
}

/// Sends an event to the trial, with the time.
pub(crate) fn report(event: &impl Serialize) {
    node::report(&(now(), event));
}

/// Measures how long the process waits for a processor, which is a fault that no trial has planned.
/// Reports each new maximum as `event`.
pub(crate) async fn watch_lag<E: Serialize>(event: fn(Duration) -> E) {
    let mut longest = Duration::ZERO;
    loop {
        let due = Instant::now() + POLL;
        sleep_until(due).await;
        if due.elapsed() > longest {
            longest = due.elapsed();
            report(&event(longest));
        }
    }
}
