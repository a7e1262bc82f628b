//! `umbel node`: runs one node until a signal stops it.

use std::convert::Infallible;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use futures_util::future::OptionFuture;
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::timeout;
use umbel_cluster::Node;
use umbel_cluster::hosting::__private::{Cause, Process};
use umbel_cluster::hosting::Probes;
use umbel_cluster::protocol::{NodeId, PeerState};

use crate::failure::Failure;
use crate::logging::{self, LogFormat};
use crate::node::certificates::Certificates;
use crate::node::config::Config;
use crate::node::events::Events;

mod certificates;
mod config;
mod events;

/// The example configuration.
pub(crate) const EXAMPLE: &str = include_str!("node/example.toml");

/// The arguments of `umbel node`.
#[derive(Args, Debug)]
pub(crate) struct NodeArgs {
    /// The configuration, in TOML or YAML
    #[arg(long, value_name = "FILE", required_unless_present = "example_config")]
    config: Option<PathBuf>,
    /// Print what happens as one JSON object a line
    #[arg(long)]
    json: bool,
    /// Print a configuration to begin with, with all that can be set, and end
    #[arg(long, exclusive = true)]
    example_config: bool,
}

/// Runs the node until a signal stops it. A second signal ends it without waiting.
///
/// On SIGHUP, a node with certificates reads them again. A development node has none, so the signal
/// stops it.
pub(crate) async fn run(args: NodeArgs) -> Result<(), Failure> {
    let Some(file) = args.config.filter(|_| !args.example_config) else {
        return Ok(io::stdout().write_all(EXAMPLE.as_bytes())?);
    };
    let config = Config::read(&file)?;
    match serve(&config, &file, Events::new(args.json)).await {
        Err(Failure::Problem(problem)) if config.log_format == LogFormat::Json => {
            let _ = writeln!(io::stderr(), "{}", logging::error_line(&problem.to_string()));
            Err(Failure::Ended(2))
        }
        outcome => outcome,
    }
}

async fn serve(config: &Config, file: &Path, events: Events) -> Result<(), Failure> {
    let (name, host) = config.host(file)?;
    logging::start_as(config.log_format, config.log()?, Some(name))?;
    let (mut process, renewal) = Process::start(host).await?;
    let node = process.node.clone();
    let probes = process.probes.clone();
    let certificates =
        renewal.map(|renewal| Certificates { node: &node, config, file, events: &events, renewal });
    let rereading = Mutex::new(());
    let renewing = OptionFuture::from(certificates.map(|it| it.follow(&rereading)));
    let mut work = Box::pin(async {
        tokio::select! {
            Some(Err(why)) = renewing => why,
            Err(why) = follow(&node, &events, &probes) => why,
            never = probes.follow(&node) => match never {},
        }
    });
    let mut cause = process.run(&mut work).await;
    if matches!(cause, Cause::Signal(_)) {
        // A running reread may revoke a peer, so it ends before the leave, unless its volume hangs.
        tokio::select! {
            biased;
            _ = timeout(process.leave_within, rereading.lock()) => {}
            why = &mut work => cause = Cause::Failed(why),
        }
    }
    drop(work);
    let left = match process.leave(&cause).await {
        Ok(report) if report.is_clean() => Ok(()),
        Ok(report) => Err(Failure::new(
            format!(
                "the node lost work while it stopped within {:?}: {report}",
                process.leave_within
            ),
            "if it ran out of time, allow more with `bounds.leave_deadline`",
        )),
        Err(signal) => Err(Failure::Ended(signal.exit_status())),
    };
    let outcome = match cause {
        Cause::Signal(signal) => Ok(signal.to_string()),
        Cause::Operator => Ok("asked by an operator".to_owned()),
        Cause::Failed(why) => Err(why),
        Cause::Stopped => {
            Err(Failure::new("the node has stopped by itself", "see why with RUST_LOG=debug"))
        }
    };
    let reason = match &outcome {
        Ok(reason) => reason.clone(),
        Err(why) => why.line(),
    };
    let (id, clean) = (node.id(), left.is_ok());
    events.print(
        &format!("{id} has left the cluster: {reason}"),
        json!({"event": "stopped", "node": id.name.as_str(), "incarnation": id.incarnation.0,
            "reason": reason, "clean": clean}),
    )?;
    outcome.map(drop).and(left)
}

/// Prints the links of the node as they change. Returns only if the output cannot be written.
async fn follow(node: &Node, events: &Events, probes: &Probes) -> Result<Infallible, Failure> {
    started(node, events)?;
    if let Some(address) = probes.address() {
        let sentence = format!("probes and metrics are at http://{address}");
        events.print(&sentence, json!({"event": "probes", "address": address}))?;
    }
    let mut known: Vec<NodeId> = Vec::new();
    loop {
        let linked = node.links_changed(&known).await;
        for peer in linked.iter().filter(|peer| !known.contains(peer)) {
            let event = json!({"event": "linked", "node": peer.name.as_str(),
                "incarnation": peer.incarnation.0});
            events.print(&format!("linked with {peer}"), event)?;
        }
        for peer in known.iter().filter(|peer| !linked.contains(peer)) {
            let reason = reason(node, peer).await;
            let event = json!({"event": "unlinked", "node": peer.name.as_str(),
                "incarnation": peer.incarnation.0, "reason": reason});
            events.print(&format!("no longer linked with {peer}: {reason}"), event)?;
        }
        known = linked;
    }
}

fn started(node: &Node, events: &Events) -> Result<(), Failure> {
    let (id, address) = (node.id(), node.address());
    let sentence = match &address {
        Some(address) => format!("{id} listens on {address}"),
        None => format!("{id} does not listen, it only dials"),
    };
    let (name, incarnation) = (id.name.as_str(), id.incarnation.0);
    let event =
        json!({"event": "started", "node": name, "incarnation": incarnation, "address": address});
    Ok(events.print(&sentence, event)?)
}

/// Returns the reason why the link with a peer has ended.
async fn reason(node: &Node, peer: &NodeId) -> String {
    let peers = node.peers().await.map(|view| view.peers).unwrap_or_default();
    match peers.into_iter().find(|view| view.name == peer.name) {
        Some(view) if matches!(view.state, PeerState::Left { .. }) => {
            "it left the cluster".to_owned()
        }
        Some(view) => match view.last_error {
            Some(why) => why.to_string(),
            None => "it is linked again".to_owned(),
        },
        None => "it is no longer a member".to_owned(),
    }
}
