//! The format of the table, and its raise.
//!
//! The checks here only keep a raise from shutting out a node that is needed. Safety rests on the
//! [encoding](crate::log::quorum::format): an older node can read neither the raise nor anything after it.

use std::collections::BTreeSet;
use std::future::pending;
use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, sleep, timeout};
use umbel_derive::DebugAsDisplay;
use umbel_grants::{CommandV2, FORMAT_MAX, Grants};
use umbel_protocol::NodeId;

use crate::holding::shared::Shared;
use crate::table::compat::AUTOMATIC_FORMAT_MAX;
use crate::table::links::Links;
use crate::table::packet::{Answer, Request};
use crate::table::replicated::AnyCommand;
use crate::table::requests::RETRY_INTERVAL;

/// Time in which the first nodes of a new cluster arrive. It is the default of `start_within`.
const SETTLING: Duration = Duration::from_secs(60);

/// Interval at which the leader of a new cluster looks at its nodes.
const RAISE_INTERVAL: Duration = Duration::from_secs(1);

/// The reason why the format of the table was not raised.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FormatError {
    /// This release does not have the format. Nothing was changed.
    #[error("this release has no format {0}: its newest one is {FORMAT_MAX}")]
    NoSuchFormat(u8),
    /// These nodes lack the format. Nothing was changed.
    #[error("the format is missing on {}: upgrade all nodes first", .0.join(", "))]
    OldNodes(Vec<String>),
    /// This node does not hear that one, which votes or has a lease. Nothing was changed.
    #[error(
        "{0} is away, and may lack the format: start it, or remove it from the voters and wait until its lease has ended"
    )]
    Away(String),
    /// This node reaches no leader. Nothing was changed.
    #[error("this node reaches no leader (`umbel status` names the cause)")]
    NoQuorum,
    /// The raise was proposed, and not confirmed. It may still take effect, so start no older node.
    /// Even if the format stays, a voter may have stored the raise. An older release cannot open that journal.
    #[error(
        "the raise was not confirmed, and may still take effect; even if it does not, an older release may no longer open \
         the journals of the voters: repeat it, and start no older node"
    )]
    Unknown,
}

/// Raises the format, and returns when this node's copy of the table has it.
pub(crate) async fn raise(shared: &Shared, format: u8) -> Result<(), FormatError> {
    if !(1..=FORMAT_MAX).contains(&format) {
        return Err(FormatError::NoSuchFormat(format));
    }
    let mut is_proposed = false;
    let attempts = async {
        loop {
            shared.refresh().await.map_err(|_| FormatError::NoQuorum)?;
            if shared.format() >= format {
                return Ok(());
            }
            // Each attempt has a check of its own, because the nodes may have changed meanwhile.
            check(shared, format)?;
            if !std::mem::replace(&mut is_proposed, true) {
                tracing::info!(target: "umbel", format, "this node proposes to raise the format of the ownership table");
            }
            let raise = Request::Propose(AnyCommand::V2(CommandV2::Raise).encode());
            if let Answer::Done(_) = shared.links.ask(raise).await {
                tracing::info!(target: "umbel", format, "the format of the ownership table is raised");
            } else {
                sleep(RETRY_INTERVAL).await;
            }
        }
    };
    let raised =
        timeout(shared.request_timeout(), attempts).await.unwrap_or(Err(FormatError::NoQuorum));
    raised.map_err(|why| if is_proposed { FormatError::Unknown } else { why })
}

/// Raises the format of a new cluster when its first nodes have had the time to arrive. Never returns.
pub(crate) async fn raise_when_settled(shared: &Shared) {
    if shared.links.own().is_new {
        let system = shared.node.system();
        let is_early = system.buggify("ownership.format.early");
        let wait = if is_early { Duration::from_millis(system.random() % 8_000) } else { SETTLING };
        let since = Instant::now();
        // A node that uses a relay may lack the format, and may be restarting at the time of the check.
        let mut unheard = BTreeSet::new();
        while shared.links.own().is_new && since.elapsed() < wait + SETTLING {
            unheard.extend(enrolled(shared));
            unheard.retain(|node| !shared.links.has(node) && !shared.links.has_lost(node));
            if since.elapsed() >= wait && unheard.is_empty() && raise_if_new(shared).await {
                break;
            }
            sleep(RAISE_INTERVAL).await;
        }
        shared.links.update(|status| status.is_new = false);
    }
    pending().await
}

/// Raises the format of a new cluster at once. Returns whether the table has [`AUTOMATIC_FORMAT_MAX`].
pub(crate) async fn raise_if_new(shared: &Shared) -> bool {
    shared.format() >= AUTOMATIC_FORMAT_MAX
        || (shared.links.own().is_new && raise(shared, AUTOMATIC_FORMAT_MAX).await.is_ok())
}

/// Returns the nodes that this one hears, and that lack a format.
pub(crate) fn lacking(shared: &Shared, format: u8) -> Vec<String> {
    let older = shared.links.present().into_iter().filter(|(_, it)| it.format_max < format);
    older.map(|(node, _)| node).chain(shared.links.refused()).map(|it| it.to_string()).collect()
}

/// Returns the format of the cluster's table if this node lacks it.
pub(crate) fn too_new(links: &Links, table: &Grants) -> Option<u8> {
    let format = links.status_of_leader().map_or(0, |it| it.format).max(table.format());
    (format > links.own().format_max).then_some(format)
}

/// Checks that each voter, each node with a session, and each other present node has a format.
fn check(shared: &Shared, format: u8) -> Result<(), FormatError> {
    let older = lacking(shared, format);
    if !older.is_empty() {
        return Err(FormatError::OldNodes(older));
    }
    let voters = shared.links.known_voters(&shared.first_voters);
    let present = shared.links.present();
    let mut needed = voters.into_iter().chain(enrolled(shared).into_iter().map(|node| node.name));
    match needed.find(|node| !present.contains_key(node)) {
        Some(node) => Err(FormatError::Away(node.to_string())),
        None => Ok(()),
    }
}

/// Returns the node of each session.
fn enrolled(shared: &Shared) -> Vec<NodeId> {
    let table = &shared.state.lock().table;
    table
        .sessions()
        .values()
        .filter(|it| !it.is_clerk())
        .map(|it| it.enrolment.node.clone())
        .collect()
}
