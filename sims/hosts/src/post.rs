//! The program of each node in the trial of the stop: an `App` with durable actors, entities and an agent.
//!
//! Its work waits until the trial creates the file [`GATE`], so the speed of the machine does not matter.
//!
//! **Invariant:** `sims/hosts/build-old` compiles this module, `event` and `traces` against release 0.1.2. They use only
//! each other, and names that this release has too.

mod desk;
pub(crate) mod inbox;
mod wallet;

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use umbel::{App, System};
use umbel_harness::node;

use crate::Result;
use crate::event::now;
use crate::traces::SpanTraces;

/// The release of Umbel that this build has.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The variable with the node's name.
pub(crate) const NAME: &str = "UMBEL_RUNTIME_CLUSTER__NODE";
/// The file in the working directory that lets all waiting work continue.
pub(crate) const GATE: &str = "open";
/// The deadline of a call and of the shutdown. It has room for a busy machine.
const WITHIN: Duration = Duration::from_secs(30);
/// The pause between two checks of a condition.
const PAUSE: Duration = Duration::from_millis(100);

/// An order to a node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Acts on the inbox with this key.
    Inbox(String, inbox::Action),
    RetryDeadLetters,
    /// Adds a cent to the wallet with this key.
    Deposit(String),
    /// Begins the agent turn.
    Prompt,
    /// Waits for the outcome of the agent turn, and reports it as an effect.
    AwaitOutcome,
    Stop,
}

/// A report of a node. Its line also has the time.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Event {
    /// The application has started, with this release of Umbel.
    Ready(String),
    /// The start has failed with this error.
    Refused(String),
    /// The outcome of an order.
    Obeyed(Result<(), String>),
    /// The agent has called its second tool, which is closed.
    ToolClosed,
    /// A tool has run, or the agent has answered. The text begins with the release.
    Effect(String),
}

/// Runs a node until it is ordered to stop, or until its standard input ends. Its settings are in the environment.
pub(crate) async fn run() -> Result<()> {
    let (sender, mut orders) = mpsc::unbounded_channel();
    node::attach(move |order: Order| _ = sender.send(order))?;
    let name = std::env::var(NAME)?;
    // An application has a tracer of its own only with a collector.
    let post = App::builder("post")
        .with_node(move |it| it.system(System::builder(name).traces(SpanTraces).start()));
    let started = desk::add(wallet::add(inbox::add(post))).start().await;
    let app = started.inspect_err(|why| report(&Event::Refused(why.to_string())))?;
    report(&Event::Ready(RELEASE.to_owned()));
    loop {
        let outcome = match orders.recv().await {
            Some(Order::Inbox(key, action)) => inbox::act(&app, &key, action).await,
            Some(Order::RetryDeadLetters) => inbox::retry_dead_letters(&app).await,
            Some(Order::Deposit(key)) => wallet::deposit(&app, &key).await,
            Some(Order::Prompt) => desk::begin(&app).await,
            Some(Order::AwaitOutcome) => desk::await_outcome(&app).await,
            Some(Order::Stop) | None => break,
        };
        report(&Event::Obeyed(outcome.map_err(|why| why.to_string())));
    }
    eprintln!("has stopped: {}", app.shutdown(WITHIN).await);
    Ok(())
}

fn is_open() -> bool {
    Path::new(GATE).exists()
}

fn report(event: &Event) {
    node::report(&(now(), event));
}
