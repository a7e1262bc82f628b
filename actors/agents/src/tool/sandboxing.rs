//! The sandboxes of agents, on whichever node they are.
//!
//! A journal names the sandboxes of an agent. A command goes to the node that has the sandbox. A node that leaves saves
//! the files of its sandboxes among the sessions, and the next command creates a sandbox from them.
//!
//! **Invariant:** the journal names the sandbox of each command. If that is another one than before, and lacks its files,
//! the model and the caller are told.

mod departure;
mod files;
mod record;
mod request;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};
use umbel_actors::System;
use umbel_isolation::sandboxes::{SandboxRef, Sandboxes};

use self::departure::Commands;
use self::record::Record;
pub(crate) use self::request::Found;
use crate::model::output::ToolError;
use crate::store::{SessionStore, StoreError};
use crate::tool::peers::Peers;

/// Time for which a sandbox is searched before it counts as lost. It covers a link that is made again.
const LOST_AFTER: Duration = Duration::from_secs(10);

/// Number of lost sandboxes whose ids an agent's journal keeps.
const LOST_MAX: usize = 16;

const OTHER_SANDBOX: &str = "this command needs another level of isolation than the last one, so it runs in another sandbox, with other files";

const SEARCH_EVERY: Duration = Duration::from_millis(500);

/// The parts of a node that find, move and remove the sandboxes of its agents.
pub(crate) struct Sandboxing {
    system: System,
    store: Arc<dyn SessionStore>,
    cluster: Option<Arc<dyn Peers>>,
    /// The locks of the journals that are in use, by the ids of their agents.
    locks: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    commands: Mutex<Commands>,
    /// The lock of the saves at a leave.
    leaving: tokio::sync::Mutex<()>,
}

/// The sandbox that a command needs.
pub(crate) struct Need<'a> {
    pub(crate) kind: &'a str,
    pub(crate) agent_id: &'a str,
    /// The position of its template in the tool's list.
    pub(crate) at: usize,
    /// True if the session has the result of an earlier command.
    pub(crate) has_run: bool,
}

/// The sandbox for a command.
pub(crate) struct Located {
    pub(crate) found: Found,
    /// The warning that it lacks the agent's earlier files.
    pub(crate) warning: Option<String>,
}

impl Sandboxing {
    pub(crate) fn new(
        system: System,
        store: Arc<dyn SessionStore>,
        cluster: Option<Arc<dyn Peers>>,
    ) -> Self {
        Self {
            system,
            store,
            cluster,
            locks: Mutex::default(),
            commands: Mutex::default(),
            leaving: tokio::sync::Mutex::default(),
        }
    }

    /// Returns the agent's sandbox if it `fits`. Otherwise it records a new one of this node.
    pub(crate) async fn locate(
        &self,
        sandboxes: &Sandboxes,
        need: &Need<'_>,
        fits: impl Fn(&Found) -> bool,
        create: impl Future<Output = Result<SandboxRef, ToolError>>,
    ) -> Result<Located, ToolError> {
        let _lock = self.lock(need.agent_id).await;
        let (owner, since) = (owner(need.agent_id, need.at), Instant::now());
        let mut record = Record::read(&*self.store, need.agent_id).await.map_err(store_failed)?;
        let recorded = record.sandboxes.get(&need.at).cloned();
        let (found, saved) = loop {
            let may_move = recorded.is_some() && self.cluster.is_some();
            // A node that saves a sandbox no longer offers it, so the files are read first.
            let saved = match recorded.as_ref().filter(|id| may_move || sandboxes.get(id).is_none())
            {
                Some(id) => files::find(&*self.store, &owner, id).await.map_err(store_failed)?,
                None => None,
            };
            let found = self.find(sandboxes, &owner, recorded.as_deref()).await?;
            if found.is_some() && saved.is_some() {
                // The sandbox has outlasted its node's leave, and its files are about to change.
                files::remove(&*self.store, &owner, saved.as_ref()).await.map_err(store_failed)?;
                break (found, None);
            }
            if found.is_some() || saved.is_some() || !may_move || since.elapsed() >= LOST_AFTER {
                break (found, saved);
            }
            sleep(SEARCH_EVERY).await;
        };
        let loss: Option<String>;
        let found = match found {
            Some(found) if fits(&found) => {
                loss = recorded
                    .as_ref()
                    .filter(|it| **it != found.id)
                    .map(|_| "it was replaced".into());
                found
            }
            unfit => {
                let _command = self.begin_command(&owner)?;
                let sandbox = create.await?;
                loss = match (&saved, unfit) {
                    (Some(saved), _) => self.restore(sandboxes, &sandbox, &owner, saved).await?,
                    (None, Some(_)) => Some("its template has changed".into()),
                    // A stored session can have run commands without a record of their sandbox.
                    (None, None)
                        if recorded.is_some() || (need.has_run && record.sandboxes.is_empty()) =>
                    {
                        record.lost.extend(recorded.clone());
                        record.lost.drain(..record.lost.len().saturating_sub(LOST_MAX));
                        Some("it has expired, or its node has ended".into())
                    }
                    (None, None) => None,
                };
                // A leave has begun meanwhile. The journal stays as it is, so that saved files need no second save.
                if let Err(why) = self.begin_command(&owner) {
                    let _ = sandbox.terminate().await;
                    return Err(why.into());
                }
                Found::here(sandboxes, sandbox.id())
                    .ok_or_else(|| ToolError::unavailable("the sandbox has ended"))?
            }
        };
        let last = record.last.replace(need.at);
        if recorded.as_ref() != Some(&found.id) || last != Some(need.at) {
            if last.is_some_and(|it| it != need.at) {
                record.losses.entry(need.at).or_insert_with(|| OTHER_SANDBOX.into());
            }
            record.has_strays |= loss.is_some();
            if let Some(why) = &loss {
                tracing::warn!(target: "umbel::agent", kind = need.kind, why, "an agent has lost the files of its sandbox");
                let warning = format!("the earlier files of the sandbox are lost, because {why}");
                record.losses.insert(need.at, warning);
            }
            record.kind = need.kind.into();
            record.sandboxes.insert(need.at, found.id.clone());
            record.write(&*self.store, need.agent_id, None).await.map_err(store_failed)?;
        }
        if let Some(saved) = saved.filter(|_| loss.is_none())
            && let Err(why) = files::remove(&*self.store, &owner, Some(&saved)).await
        {
            tracing::warn!(target: "umbel::agent", %why, "the saved files of a sandbox stay until its agent is forgotten");
        }
        Ok(Located { found, warning: record.losses.remove(&need.at) })
    }

    /// Notes that a command has reported the loss. After a failure, the next command reports it again.
    pub(crate) async fn reported(&self, need: &Need<'_>) -> Result<(), StoreError> {
        let _lock = self.lock(need.agent_id).await;
        let mut record = Record::read(&*self.store, need.agent_id).await?;
        match record.losses.remove(&need.at) {
            Some(_) => record.write(&*self.store, need.agent_id, None).await,
            None => Ok(()),
        }
    }

    /// Fills a new sandbox with saved files. Returns the reason if they are lost.
    async fn restore(
        &self,
        sandboxes: &Sandboxes,
        sandbox: &SandboxRef,
        owner: &str,
        saved: &files::Saved,
    ) -> Result<Option<String>, ToolError> {
        match files::restore(&*self.store, owner, saved, sandboxes, sandbox).await {
            Ok(Ok(())) => Ok(None),
            Ok(Err(why)) => Ok(Some(format!(
                "its saved files cannot be unpacked, so some or all are missing: {why}"
            ))),
            Err(why) => {
                // No journal names this sandbox, and the next attempt creates another one.
                let _ = sandbox.terminate().await;
                Err(store_failed(why))
            }
        }
    }

    /// Removes an agent's sandboxes from all linked nodes, and their files from the store.
    ///
    /// A node that is away may have one too. The journal then stays, with a mark for that node.
    pub(crate) async fn forget(
        &self,
        sandboxes: Option<&Sandboxes>,
        agent_id: &str,
    ) -> Result<(), String> {
        let _lock = self.lock(agent_id).await;
        let mut record = match Record::read(&*self.store, agent_id).await {
            Ok(record) => record,
            // Only a cluster saves files, so a damaged journal of a single node names none.
            Err(_) if self.cluster.is_none() => Record::default(),
            Err(why) => return Err(why.to_string()),
        };
        let removed = self.terminate_everywhere(sandboxes, agent_id).await?;
        for (at, id) in &record.sandboxes {
            let owner = owner(agent_id, *at);
            let saved =
                files::find(&*self.store, &owner, id).await.map_err(|why| why.to_string())?;
            files::remove(&*self.store, &owner, saved.as_ref())
                .await
                .map_err(|why| why.to_string())?;
            record.has_strays |= saved.is_none() && !removed.contains(id);
        }
        let done = if record.has_strays && self.cluster.is_some() {
            let mark = Record { is_forgotten: true, has_strays: true, ..Record::default() };
            mark.write(&*self.store, agent_id, Some(self.now_ms())).await
        } else {
            Record::remove(&*self.store, agent_id).await
        };
        done.map_err(|why| why.to_string())
    }

    async fn lock(&self, agent_id: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(agent_id).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(agent_id.into(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }

    fn now_ms(&self) -> u64 {
        self.system.clock().now().as_millis() as u64
    }
}

/// Returns the name under which the sandboxes know an agent and the position of a template.
pub(crate) fn owner(agent_id: &str, at: usize) -> String {
    format!("{agent_id}-{at}")
}

/// Returns the parts of an [`owner`].
fn parts_of(owner: &str) -> Option<(&str, usize)> {
    let (agent_id, at) = owner.rsplit_once('-')?;
    Some((agent_id, at.parse().ok()?))
}

fn store_failed(why: StoreError) -> ToolError {
    ToolError::unavailable(format!("the store of sessions has failed: {why}"))
}
