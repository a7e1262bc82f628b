//! `umbel node`: runs one node until a signal stops it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use umbel_actors::{Signal, Signals};
use umbel_cluster::Node;
use umbel_hosting::Probes;
use umbel_protocol::{NodeId, PeerState};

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

/// Default time for a node to leave the cluster.
const LEAVE_DEADLINE: Duration = Duration::from_secs(10);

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
    let (name, builder) = config.builder(file)?;
    logging::start_as(config.log_format, config.log()?, Some(name))?;
    let mut signals = Signals::new()?;
    let probes = match &config.observe.listen {
        Some(address) => Probes::listen(address).await?,
        None => Probes::default(),
    };
    let node = builder.start().await?;
    let observer = node.observer();
    let leave_deadline = config.bounds.leave_deadline.map_or(LEAVE_DEADLINE, |span| span.0);
    let mut certificates = Certificates::of(&node, config, file, &events)?;
    let outcome = tokio::select! {
        signal = until_stopped(&mut signals, certificates.as_mut()) => signal.map(|it| it.to_string()),
        failure = follow(&node, &events, &probes) => match observer {
            Some(observer) if observer.is_asked_to_leave() => Ok("asked by an operator".to_owned()),
            _ => Err(failure),
        },
        never = probes.follow(&node) => match never {},
    };
    probes.leaving();
    let left = tokio::select! {
        report = node.leave(leave_deadline) => {
            if report.is_clean() { Ok(()) } else {
                let message = format!("the node lost work while it stopped within {leave_deadline:?}: {report}");
                Err(Failure::new(message, "if it ran out of time, allow more with `bounds.leave_deadline`"))
            }
        }
        signal = signals.next() => Err(Failure::Ended(signal.exit_status())),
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

/// Waits for a signal that stops the node. In the meantime, reloads its certificates when they
/// change.
async fn until_stopped(
    signals: &mut Signals,
    mut certificates: Option<&mut Certificates<'_>>,
) -> Result<Signal, Failure> {
    loop {
        let look = async {
            match &mut certificates {
                Some(certificates) => certificates.due().await,
                None => std::future::pending().await,
            }
        };
        let signal = tokio::select! {
            signal = signals.next() => Some(signal),
            () = look => None,
        };
        match (signal, &mut certificates) {
            (None, None) => {}
            (None, Some(certificates)) => certificates.reread(false).await?,
            (Some(Signal::Hangup), Some(certificates)) => certificates.reread(true).await?,
            (Some(signal), _) => return Ok(signal),
        }
    }
}

/// Prints the links of the node as they change. Returns if the node's actor system stops, or if the
/// output cannot be written.
async fn follow(node: &Node, events: &Events, probes: &Probes) -> Failure {
    let printing = async {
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
    };
    tokio::select! {
        result = printing => match result {
            Err(why) => why,
            Ok(never) => never,
        },
        () = node.system().stopped() => Failure::new(
            "the node has stopped by itself",
            "see why with RUST_LOG=debug",
        ),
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
