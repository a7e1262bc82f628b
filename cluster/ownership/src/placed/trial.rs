//! The trial of a spawned actor's [arguments](super::arguments) on a node that offers its kind.
//!
//! Only arguments that are too large for both forms need it.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use umbel_actors::codec::{EncodeError, Reader};
use umbel_cluster::protocol::NodeId;

use crate::error::OwnershipError;
use crate::grants::{Kind, Name, Refusal};
use crate::holding::shared::Shared;
use crate::table::packet::{Answer, Packet, Path, Trial};
use crate::table::requests::RETRY_INTERVAL;

/// Maximum number of nodes that are asked at once.
const ASKED_MAX: usize = 3;

/// Maximum number of trials that wait on one node. The senders of further ones try again.
const WAITING_MAX: usize = 1024;

/// Time after which a trial is repeated.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// Time after which a spawn goes on without an answer. Plain arguments need none, so it must not fail.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the reader of a kind's arguments, if this node offers it.
pub(crate) fn reader(shared: &Shared, kind: &Kind) -> Option<Reader> {
    shared.state.lock().runners.offered.get(kind)?.arguments()
}

/// Returns the form that the nodes with the kind read. If none answers, that is `plain`.
pub(crate) async fn choose(
    shared: &Shared,
    name: &Name,
    kind: &Kind,
    plain: Vec<u8>,
    named: Result<Vec<u8>, EncodeError>,
) -> Result<Vec<u8>, OwnershipError> {
    // This node's copy may lack a recent offer. An even later one must not get arguments without a trial.
    if offering(shared, kind).is_empty() {
        shared.refresh().await.map_err(|why| OwnershipError::refused(name, why))?;
        if offering(shared, kind).is_empty() {
            return Err(OwnershipError::refused(name, Refusal::NotOffered));
        }
    }
    let trial = needs_names(shared, kind, &plain, named.as_deref().unwrap_or_default());
    match timeout(TRIAL_TIMEOUT, trial).await {
        Ok(Some(true)) => named.map_err(|why| OwnershipError::invalid("arguments", why)),
        Ok(Some(false)) => Ok(plain),
        Ok(None) | Err(_) => {
            tracing::warn!(
                target: "umbel", actor = %name,
                "no node with the kind has checked the arguments: if they need names, spawn the actor again"
            );
            Ok(plain)
        }
    }
}

/// Returns `None` if all nodes with the kind are lost.
async fn needs_names(shared: &Shared, kind: &Kind, plain: &[u8], named: &[u8]) -> Option<bool> {
    let links = &shared.links;
    let ask = |node: NodeId| {
        links.requests.call(move |id| {
            let trial = Trial { id, kind: kind.clone(), plain: plain.into(), named: named.into() };
            links.send(&Path::direct(node.name), Packet::Trial(trial)).is_ok()
        })
    };
    loop {
        let mut nodes = offering(shared, kind);
        nodes.retain(|it| !links.has_lost(it));
        if nodes.is_empty() {
            return None;
        }
        nodes.retain(|it| links.has(it));
        let mut answers: FuturesUnordered<_> = nodes.into_iter().take(ASKED_MAX).map(ask).collect();
        while let Ok(Some(answer)) = timeout(ANSWER_TIMEOUT, answers.next()).await {
            match answer {
                Some(Answer::Done(_)) => return Some(false),
                Some(Answer::Refused(_)) => return Some(true),
                Some(Answer::NotExecuted | Answer::Unknown) | None => {}
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

fn offering(shared: &Shared, kind: &Kind) -> Vec<NodeId> {
    let table = &shared.state.lock().table;
    let sessions = table.sessions().values().filter(|it| it.kinds.contains(kind));
    sessions.map(|it| it.enrolment.node.clone()).collect()
}

/// Answers the trials of other nodes, for ever.
pub(crate) async fn serve(shared: &Shared) {
    let (sender, mut trials) = mpsc::channel(WAITING_MAX);
    shared.links.receivers.write().trials = Some(sender);
    while let Some((from, Trial { id, kind, plain, named })) = trials.recv().await {
        let answer = match reader(shared, &kind) {
            Some(reader) if reader.needs_names(&plain, &named) => Answer::Refused(Refusal::Invalid),
            Some(_) => Answer::Done(shared.index()),
            None => Answer::NotExecuted,
        };
        // The sender repeats a trial that has no answer.
        let _ = shared.links.send(&from, Packet::Answer { id, answer });
    }
}
