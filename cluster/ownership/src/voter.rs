//! The part of a node that has a disk: it forms the quorum, votes, and leads when it is elected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::{Instant, sleep};
use umbel_actors::storage::{DirStorage, JournalError, Storage};
use umbel_protocol::NodeName;

use crate::error::StartError;
use crate::leader;
use crate::quorum::{self, Quorum, VoterOptions};
use crate::replicated::Replicated;
use crate::shared::Shared;

/// The name of a voter's file in its storage.
const FILE: &str = "ownership.journal";

/// Time for which a development node looks for a leader before it forms a quorum by itself.
const SEARCH: Duration = Duration::from_secs(2);

const FORM_INTERVAL: Duration = Duration::from_millis(50);
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// A node's member of the quorum. It stands by until the leader makes it a voter.
pub(crate) struct Voter {
    quorum: Arc<Quorum<Replicated>>,
    storage: Arc<dyn Storage>,
    _directory: Option<TempDir>,
}

impl Voter {
    pub(crate) async fn start(
        shared: &Shared,
        storage: Arc<dyn Storage>,
    ) -> Result<Self, StartError> {
        Ok(Self { quorum: open(shared, &storage).await?, storage, _directory: None })
    }

    /// Starts a voter whose disk ends with it.
    pub(crate) async fn temporary(shared: &Shared) -> Result<Self, StartError> {
        let directory = TempDir::with_prefix("umbel-ownership-").map_err(StartError::storage)?;
        let storage = DirStorage::open(directory.path()).await.map_err(StartError::storage)?;
        Ok(Self { _directory: Some(directory), ..Self::start(shared, Arc::new(storage)).await? })
    }

    /// Serves for ever. After a fault of the disk, tries it again once a second.
    pub(crate) async fn run(&mut self, shared: &Shared) {
        loop {
            let mut leadership = self.quorum.leadership();
            let fault = async {
                leadership
                    .wait_for(|it| it.fault.is_some())
                    .await
                    .ok()
                    .and_then(|it| it.fault.clone())
            };
            let fault = tokio::select! {
                biased;
                fault = fault => fault,
                () = self.serve(shared) => None,
            };
            tracing::error!(target: "umbel", fault, "this node stops voting until its disk works again");
            shared.links.update(|status| status.disk = None);
            self.stop().await;
            self.quorum = loop {
                sleep(RESTART_INTERVAL).await;
                match open(shared, &self.storage).await {
                    Ok(quorum) => break quorum,
                    Err(why) => tracing::debug!(target: "umbel", %why, "the voter did not start"),
                }
            };
        }
    }

    pub(crate) async fn stop(&self) {
        self.quorum.stop().await;
    }

    async fn serve(&self, shared: &Shared) {
        self.form(shared).await;
        let mut leadership = self.quorum.leadership();
        while let Ok(term) = leadership.wait_for(|it| it.is_here).await.map(|it| it.term) {
            shared.probe_voter();
            tokio::select! {
                biased;
                _ = leadership.wait_for(|it| !it.is_here || it.term != term) => {}
                () = leader::run(shared, &self.quorum) => {}
            }
            sleep(FORM_INTERVAL).await;
        }
    }

    /// Returns when this node belongs to a group. Forms one if that is its task.
    async fn form(&self, shared: &Shared) {
        let since = Instant::now();
        while self.quorum.voters().is_empty() {
            if shared.links.own().group.is_some() {
                return;
            }
            let founders = if shared.is_dev() { alone(shared, since) } else { all_named(shared) };
            if let Some(founders) = founders {
                // The loop sees the outcome.
                let _ = self.quorum.form(founders).await;
            }
            sleep(FORM_INTERVAL).await;
        }
        shared.links.update(|status| status.has_log = true);
    }
}

async fn open(
    shared: &Shared,
    storage: &Arc<dyn Storage>,
) -> Result<Arc<Quorum<Replicated>>, StartError> {
    let Shared { node, links, .. } = shared;
    let is_short = node.system().buggify("ownership.voter.short-log");
    let (log_bytes_max, entries_kept) = if is_short { (1 << 10, 2) } else { (8 << 20, 1000) };
    let options = VoterOptions {
        storage: storage.clone(),
        path: FILE.parse().expect("the name of the file is valid"),
        cluster: node.cluster().to_string(),
        node: links.me.to_string(),
        lease: shared.lease,
        log_bytes_max,
        entries_kept,
    };
    let quorum = Quorum::start(node.system(), options, Replicated::default(), links.clone());
    let quorum = Arc::new(quorum.await.map_err(|why| match why {
        // The journal's own text advises a backup, with which a voter would forget its promises.
        quorum::StartError::Journal(JournalError::Damaged { at_bytes, .. }) => {
            StartError::Damaged { at_bytes }
        }
        why => StartError::storage(why),
    })?);
    links.receivers.write().voter = Arc::downgrade(&quorum);
    shared.probe_voter();
    let (disk, has_log) = (Some(quorum.id()), !quorum.voters().is_empty());
    links.update(|status| (status.disk, status.has_log) = (disk, has_log));
    Ok(quorum)
}

/// Returns the first voters if this node is the first of them, all are present, and no node knows a
/// group.
fn all_named(shared: &Shared) -> Option<BTreeSet<quorum::Voter>> {
    let is_due = shared.first_voters.first() == Some(&shared.links.me)
        && shared.links.present().values().all(|it| !it.has_log && it.group.is_none());
    is_due.then(|| shared.first_voters.iter().map(|node| founder(shared, node)).collect())?
}

/// Returns this node alone if it has found no leader, and is the first of the nodes without a group.
fn alone(shared: &Shared, since: Instant) -> Option<BTreeSet<quorum::Voter>> {
    let links = &shared.links;
    let (first, _) = links.present().into_iter().find(|(_, status)| status.group.is_none())?;
    let is_due = first == links.me && since.elapsed() >= SEARCH && links.leader.borrow().is_none();
    founder(shared, &first).filter(|_| is_due).map(|me| [me].into())
}

fn founder(shared: &Shared, node: &NodeName) -> Option<quorum::Voter> {
    Some(quorum::Voter { id: shared.links.status(node)?.disk?, node: node.to_string() })
}
