//! The sandboxes of a node that leaves its cluster, and those of one that has been away.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};
use umbel_isolation::sandboxes::__private::{has_files, has_state_directory};
use umbel_isolation::sandboxes::{SandboxError, SandboxRef, Sandboxes};

use super::record::{PREFIX, Record};
use super::request::Refusal;
use super::{Sandboxing, files, parts_of};
use crate::store::StoreError;

/// Number of sandboxes that are saved at a time.
const SAVES_MAX: usize = 4;

/// Number of kills after which a sandbox counts as used by a transfer, which no kill ends.
const KILLS_MAX: usize = 100;

const CHECK_EVERY: Duration = Duration::from_millis(20);

/// Time for which the mark of a forgotten agent waits for a node that is away.
const MARK_KEPT: Duration = Duration::from_secs(30 * 24 * 3600);

/// The use of this node's sandboxes.
#[derive(Default)]
pub(super) struct Commands {
    /// True if no further command begins.
    is_leaving: bool,
    /// True if the sandboxes end with the agents, although the system goes on.
    is_ending: bool,
    /// Number of running commands, by the owners of their sandboxes.
    running: BTreeMap<String, usize>,
    /// The owners whose commands were killed, so that their files could be saved.
    killed: BTreeSet<String>,
    /// The reason of each save that has failed, by the id of its sandbox.
    unsaved: BTreeMap<String, String>,
}

/// A command that keeps its sandbox from being saved.
pub(super) struct Running<'a>(&'a Sandboxing, &'a str);

impl Running<'_> {
    pub(super) fn was_killed(&self) -> bool {
        self.0.commands.lock().killed.contains(self.1)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let running = &mut self.0.commands.lock().running;
        match running.get_mut(self.1) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = running.remove(self.1),
        }
    }
}

impl Sandboxing {
    pub(super) fn begin_command<'a>(&'a self, owner: &'a str) -> Result<Running<'a>, Refusal> {
        let mut commands = self.commands.lock();
        if commands.is_leaving {
            return Err(Refusal::Moving);
        }
        *commands.running.entry(owner.into()).or_default() += 1;
        Ok(Running(self, owner))
    }

    /// Lets no further command begin, whichever node asks.
    pub(crate) fn refuse_commands(&self) {
        self.commands.lock().is_leaving = true;
    }

    /// Notes that the sandboxes end together with the agents, so that the last node saves them too.
    pub(crate) fn expect_end(&self) {
        self.commands.lock().is_ending = true;
    }

    /// Saves the sandboxes of some kinds for the next node, and ends them. Returns a line for each kind of loss,
    /// also for those of an earlier call.
    ///
    /// The last node keeps those that outlast its agents.
    pub(crate) async fn leave(
        &self,
        sandboxes: &Sandboxes,
        has_kind: impl Fn(&str) -> bool + Sync,
        until: Instant,
    ) -> Vec<String> {
        let is_ending = self.system.is_ending() || self.commands.lock().is_ending;
        let would_be_lost = is_ending && !has_state_directory(sandboxes);
        if self.cluster.as_ref().is_some_and(|it| it.has_peers() || would_be_lost) {
            self.save_all(sandboxes, has_kind, until).await;
        } else {
            // The peers have left since an earlier call, so this node keeps the sandboxes that it still has.
            self.commands.lock().unsaved.retain(|id, _| !has_files(sandboxes, id));
        }
        let Commands { unsaved, killed, .. } = &*self.commands.lock();
        let mut losses = Vec::new();
        if let Some(why) = unsaved.values().next() {
            losses.push(format!("sandboxes whose files were not saved: {}; {why}", unsaved.len()));
        }
        if !killed.is_empty() {
            losses.push(format!("commands that were killed: {}", killed.len()));
        }
        losses
    }

    async fn save_all(
        &self,
        sandboxes: &Sandboxes,
        has_kind: impl Fn(&str) -> bool + Sync,
        until: Instant,
    ) {
        self.refuse_commands();
        // A second save would replace files that the next node is reading.
        let _alone = timeout_at(until, self.leaving.lock()).await;
        let kill_at = until - until.saturating_duration_since(Instant::now()) / 3;
        let (has_kind, slots) = (&has_kind, &Semaphore::new(SAVES_MAX));
        let saves = owned(sandboxes).into_iter().map(|(owner, sandbox)| async move {
            let save = self.save(&owner, &sandbox, has_kind, slots, kill_at);
            let saved = timeout_at(until, save).await;
            match saved.unwrap_or_else(|_| Err("the time was too short".into())) {
                Ok(is_saved) => {
                    self.commands.lock().unsaved.remove(sandbox.id());
                    if is_saved && let Ok(Err(why)) = timeout_at(until, sandbox.terminate()).await {
                        tracing::warn!(target: "umbel::agent", %why, "a sandbox stays on this node, although its files are saved");
                    }
                }
                Err(why) => {
                    self.commands.lock().unsaved.insert(sandbox.id().into(), why.to_string());
                }
            }
        });
        join_all(saves).await;
    }

    /// Saves a sandbox once it is not in use. From `kill_at` on, it kills the processes that use it.
    ///
    /// Returns `false` if the sandbox is not the current one of an agent of these kinds.
    async fn save(
        &self,
        owner: &str,
        sandbox: &SandboxRef,
        has_kind: &(impl Fn(&str) -> bool + Sync),
        slots: &Semaphore,
        kill_at: Instant,
    ) -> Result<bool, Box<dyn std::error::Error + Send + Sync>> {
        let (agent_id, at) = parts_of(owner).expect("only such owners are listed");
        let record = {
            // This waits for the unpacking of saved files, which no kill may interrupt.
            let _lock = self.lock(agent_id).await;
            let _slot = slots.acquire().await?;
            Record::read(&*self.store, agent_id).await?
        };
        let is_current = record.sandboxes.get(&at).is_some_and(|id| id == sandbox.id());
        if !is_current || !has_kind(&record.kind) {
            return Ok(false);
        }
        let mut kills = 0;
        loop {
            if !self.commands.lock().running.contains_key(owner) {
                let _slot = slots.acquire().await?;
                match files::save(&*self.store, owner, sandbox).await {
                    Ok(()) => return Ok(true),
                    // The command of a cancelled turn goes on.
                    Err(why)
                        if matches!(why.downcast_ref(), Some(SandboxError::InUse))
                            && kills < KILLS_MAX => {}
                    Err(why) => return Err(why),
                }
            }
            if Instant::now() >= kill_at {
                self.commands.lock().killed.insert(owner.into());
                sandbox.kill_processes().await?;
                kills += 1;
            }
            sleep(CHECK_EVERY).await;
        }
    }

    /// Ends the sandboxes that were forgotten or replaced while this node was away, and removes old marks.
    pub(crate) async fn sweep(&self, sandboxes: &Sandboxes) -> Result<(), StoreError> {
        for (owner, sandbox) in owned(sandboxes) {
            let (agent_id, _) = parts_of(&owner).expect("only such owners are listed");
            let record = self.read(agent_id).await?;
            if record.is_forgotten || record.lost.iter().any(|id| id == sandbox.id()) {
                sandbox.terminate().await.map_err(|why| StoreError::Failed(why.to_string()))?;
            }
        }
        let until_ms = self.now_ms().saturating_sub(MARK_KEPT.as_millis() as u64);
        for (name, _) in self.store.dated(until_ms).await? {
            if name.starts_with(PREFIX) {
                self.store.remove(&name).await?;
            }
        }
        Ok(())
    }

    async fn read(&self, agent_id: &str) -> Result<Record, StoreError> {
        let _lock = self.lock(agent_id).await;
        Record::read(&*self.store, agent_id).await
    }
}

/// Returns the sandboxes that have files and may belong to agents, with their owners.
fn owned(sandboxes: &Sandboxes) -> Vec<(String, SandboxRef)> {
    let views = sandboxes.list().into_iter().filter(|it| has_files(sandboxes, &it.id));
    let all = views.filter_map(|view| Some((view.agent_id?, sandboxes.get(&view.id)?)));
    all.filter(|(owner, _)| parts_of(owner).is_some()).collect()
}
