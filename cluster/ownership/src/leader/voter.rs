//! The part of a node that has a disk: it forms the quorum, votes, and leads when it is elected.

use std::collections::BTreeSet;
use std::future::pending;
use std::iter::once;
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;
use tokio::time::sleep;
use umbel_actors::storage::{DirStorage, JournalError, Storage, StorageError};
use umbel_cluster::protocol::NodeName;

use crate::error::StartError;
use crate::holding::shared::Shared;
use crate::leader::listening::Listening;
use crate::leader::{self, Log};
use crate::log::quorum::{self, Quorum, VoterOptions};
use crate::log::voter_file;
use crate::probe::Safeguard;
use crate::table::packet::LeaderEpoch;
use crate::table::replicated::Replicated;
use crate::voters::is_caught_up;

const SURVEY_INTERVAL: Duration = Duration::from_millis(250);
const FORM_INTERVAL: Duration = Duration::from_millis(50);
const RESTART_INTERVAL: Duration = Duration::from_secs(1);

/// A node's member of the quorum. It stands by until the leader makes it a voter.
pub(crate) struct Voter {
    quorum: Arc<Quorum<Replicated>>,
    storage: Arc<dyn Storage>,
    /// The time for which an empty disk listens before it may form a group. `None` for never.
    pub(crate) forms_after: Option<Listening>,
    _directory: Option<TempDir>,
}

impl Voter {
    pub(crate) async fn start(
        shared: &Shared,
        storage: Arc<dyn Storage>,
        forms_after: Option<Listening>,
    ) -> Result<Self, StartError> {
        let quorum = announce(shared, start_quorum(shared, &storage).await?);
        Ok(Self { quorum, storage, forms_after, _directory: None })
    }

    /// Starts a voter whose disk ends with it.
    pub(crate) async fn temporary(
        shared: &Shared,
        forms_after: Option<Listening>,
    ) -> Result<Self, StartError> {
        let directory = TempDir::with_prefix("umbel-ownership-").map_err(StartError::storage)?;
        let storage = DirStorage::open(directory.path()).await.map_err(StartError::storage)?;
        let voter = Self::start(shared, Arc::new(storage), forms_after).await?;
        Ok(Self { _directory: Some(directory), ..voter })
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
            let is_outdated = tokio::select! {
                biased;
                fault = fault => {
                    tracing::error!(target: "umbel", fault, "this node stops voting until its disk works again");
                    false
                }
                () = self.survey(shared) => true,
                () = self.serve(shared) => false,
            };
            shared.links.update(|status| status.disk = None);
            self.stop().await;
            if is_outdated {
                tracing::warn!(target: "umbel", "the quorum was recovered from another disk: this node joins anew");
                self.set_file_aside().await;
            }
            self.quorum = loop {
                sleep(RESTART_INTERVAL).await;
                match reopen(shared, &self.storage).await {
                    Ok(quorum) => break quorum,
                    Err(why) => tracing::debug!(target: "umbel", %why, "the voter did not start"),
                }
            };
        }
    }

    pub(crate) async fn stop(&self) {
        self.quorum.stop().await;
    }

    /// Announces the state of the disk. Returns if the group was recovered from another disk since this
    /// one was written: its log may then conflict with the group's, and it could revive the old group.
    async fn survey(&self, shared: &Shared) {
        loop {
            let voters = self.quorum.voters().into_iter().filter_map(|it| it.node.parse().ok());
            let voters: Vec<NodeName> = voters.collect::<BTreeSet<_>>().into_iter().collect();
            let (floor, group) = {
                let table = &shared.state.lock().table;
                (table.settings().floor, table.group())
            };
            let predates = |disk: &Replicated| {
                disk.grants.settings().floor < floor
                    && disk.grants.group().is_none_or(|own| Some(own) == group)
            };
            // The leader sends nothing to a disk before this check, so it is made only once.
            let is_checked = shared.links.own().floor == floor;
            if !is_checked && !voters.is_empty() && self.quorum.read(predates) {
                return;
            }
            let (is_caught_up, last) = (is_caught_up(shared), self.quorum.progress().last);
            let recovery = self.quorum.read(|disk| {
                let number = Some(disk.grants.settings().floor).filter(|floor| *floor > 0)?;
                Some(LeaderEpoch { group: disk.grants.group()?, number })
            });
            shared.links.update(|status| {
                status.recovery = recovery;
                status.has_log = !voters.is_empty();
                (status.is_caught_up, status.floor) = (is_caught_up, floor);
                if status.voters_on_disk.1 != voters {
                    self.advise(shared, &voters);
                    status.voters_on_disk = (last.unwrap_or(0), voters);
                }
            });
            sleep(SURVEY_INTERVAL).await;
        }
    }

    /// Warns a sole first voter whose group can now go on without its disk.
    fn advise(&self, shared: &Shared, voters: &[NodeName]) {
        let me = &shared.links.me;
        let founds_alone = shared.first_voters.iter().eq([me]) && self.forms_after.is_some();
        if founds_alone && voters.iter().any(|voter| voter != me) {
            tracing::warn!(
                target: "umbel",
                "the quorum has outgrown its only named voter, which could form a second one with an \
                 empty disk: name three voters, or use `join_only`"
            );
        }
    }

    /// Renames the file of a stopped voter, which then has an empty disk. No earlier file is replaced.
    pub(crate) async fn set_file_aside(&self) {
        let renamed = async {
            let file = voter_file();
            let taken = self.storage.list(&file.parent()).await?;
            let numbered = (2_u64..).map(|number| format!(".outdated-{number}"));
            let aside = once(".outdated".to_owned())
                .chain(numbered)
                .map(|suffix| file.with_suffix(&suffix).expect("the name of the file is valid"))
                .find(|aside| taken.iter().all(|it| it.name != aside.as_str()))
                .expect("a directory is finite");
            self.storage.rename(&file, &aside).await?;
            self.storage.sync_directory(&file.parent()).await?;
            Ok::<_, StorageError>(aside)
        };
        match renamed.await {
            Ok(aside) => {
                tracing::warn!(target: "umbel", %aside, "this node has set its file aside")
            }
            Err(why) => {
                tracing::error!(target: "umbel", %why, "cannot set the outdated `ownership.journal` aside");
            }
        }
    }

    async fn serve(&self, shared: &Shared) {
        self.form(shared).await;
        let (mut leadership, log) = (self.quorum.leadership(), Log::Voters(self.quorum.clone()));
        while let Ok(term) = leadership.wait_for(|it| it.is_here).await.map(|it| it.term) {
            shared.probe_voter();
            tokio::select! {
                biased;
                _ = leadership.wait_for(|it| !it.is_here || it.term != term) => {}
                () = leader::run(shared, &log) => {}
            }
            sleep(FORM_INTERVAL).await;
        }
    }

    /// Returns when this node belongs to a group. Forms one if that is its task.
    async fn form(&self, shared: &Shared) {
        let mut leadership = self.quorum.leadership();
        let joined = async {
            while self.quorum.voters().is_empty() {
                if shared.links.own().group.is_some() {
                    return;
                }
                tokio::select! {
                    biased;
                    Ok(()) = leadership.changed() => {}
                    () = sleep(FORM_INTERVAL) => {}
                }
            }
            shared.links.update(|status| status.has_log = true);
        };
        let found = async {
            let Some(listening) = self.forms_after else { return pending().await };
            if !shared.omits(Safeguard::Listening) {
                listening.wait(&shared.node).await;
            }
            loop {
                let founders = if shared.is_dev() { alone(shared) } else { all_named(shared) };
                if let Some(founders) = founders
                    && self.quorum.form(founders).await.is_ok()
                {
                    return pending().await;
                }
                sleep(FORM_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = joined => {}
            () = found => {}
        }
    }
}

/// Starts a voter again, if its disk works. A full disk can be opened, so the voter would otherwise count until its next entry.
async fn reopen(
    shared: &Shared,
    storage: &Arc<dyn Storage>,
) -> Result<Arc<Quorum<Replicated>>, StartError> {
    let quorum = start_quorum(shared, storage).await?;
    if let Err(why) = quorum.probe_disk().await {
        quorum.stop().await;
        return Err(StartError::storage(why));
    }
    Ok(announce(shared, quorum))
}

async fn start_quorum(
    shared: &Shared,
    storage: &Arc<dyn Storage>,
) -> Result<Quorum<Replicated>, StartError> {
    let Shared { node, links, .. } = shared;
    let is_short = node.system().buggify("ownership.voter.short-log");
    let (log_bytes_max, entries_kept) = if is_short { (1 << 10, 2) } else { (8 << 20, 1000) };
    let options = VoterOptions {
        storage: storage.clone(),
        path: voter_file(),
        cluster: node.cluster().to_string(),
        node: links.me.to_string(),
        lease: shared.lease,
        log_bytes_max,
        entries_kept,
    };
    let quorum = Quorum::start(node.system(), options, Replicated::default(), links.clone());
    quorum.await.map_err(|why| match why {
        // The journal's own text advises a backup, with which a voter would forget its promises.
        quorum::StartError::Journal(JournalError::Damaged { at_bytes, .. }) => {
            StartError::Damaged { at_bytes }
        }
        why => StartError::storage(why),
    })
}

/// Lets a voter receive packets, and tells the other nodes that its disk works.
fn announce(shared: &Shared, quorum: Quorum<Replicated>) -> Arc<Quorum<Replicated>> {
    let (links, quorum) = (&shared.links, Arc::new(quorum));
    links.receivers.write().voter = Arc::downgrade(&quorum);
    shared.probe_voter();
    let (disk, has_log) = (Some(quorum.id()), !quorum.voters().is_empty());
    // The leader of another group would make this disk its voter, and overwrite it.
    let group = quorum.read(|table| table.grants.group());
    links.update(|status| {
        (status.disk, status.has_log) = (disk, has_log);
        status.group = status.group.or(group);
    });
    quorum
}

/// Returns the first voters if this node is the first of them, all are present, and no node knows a
/// group.
fn all_named(shared: &Shared) -> Option<BTreeSet<quorum::Voter>> {
    let is_due = shared.first_voters.first() == Some(&shared.links.me)
        && shared.links.present().values().all(|it| !it.has_log && it.group.is_none());
    is_due.then(|| shared.first_voters.iter().map(|node| founder(shared, node)).collect())?
}

/// Returns this node alone if it has found no leader, and is the first of the nodes without a group.
fn alone(shared: &Shared) -> Option<BTreeSet<quorum::Voter>> {
    let links = &shared.links;
    let (first, _) = links.present().into_iter().find(|(_, status)| status.group.is_none())?;
    let is_due = first == links.me && links.leader.borrow().is_none();
    founder(shared, &first).filter(|_| is_due).map(|me| [me].into())
}

fn founder(shared: &Shared, node: &NodeName) -> Option<quorum::Voter> {
    Some(quorum::Voter { id: shared.links.status(node)?.disk?, node: node.to_string() })
}
