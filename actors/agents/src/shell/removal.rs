//! The removal of an agent's data.

use std::collections::BTreeSet;

use umbel_actors::simple::Context;

use super::Shell;
use crate::runtime::mail::Request;
use crate::trail::Entry;
use crate::{Action, AgentRef, OWN_SPACE, State, StoreError};

/// The beginning of the record that is a copy of an agent's random id.
const ID_FORMAT: &str = "umbel-agent-id 1\n";

impl Shell {
    pub(super) async fn forget(&mut self, context: &mut Context<Self>) -> Result<(), StoreError> {
        // A session that cannot be read must be removable, too.
        let mut entry = Entry::new("forget", "", "done");
        match self.load().await {
            Ok(work) => {
                work.abandon().await;
                work.join().await;
                entry = work.session.entry("forget", "", "done");
            }
            Err(StoreError::Fenced) => return Err(StoreError::Fenced),
            Err(_) => {}
        }
        self.enter(State::Terminating);
        let runtime = self.agent.runtime.clone();
        if let Some(memory) = &self.agent.setup.memory {
            memory.forget(self.agent.name()).await?;
        }
        self.terminate(Request::Forget, context).await?;
        let recorded = async { runtime.trail().append(entry).and(runtime.trail().sync().await) };
        recorded.await.map_err(|why| StoreError::Failed(why.to_string()))
    }

    /// Deletes the notes of a guest that has only its own space. No later request has its key, so none could read them.
    pub(super) async fn forget_notes_of_guest(&mut self) {
        let agent = &self.agent;
        let has_only_own_notes = agent.kind.agent.reached(Action::Remember).eq([OWN_SPACE]);
        if let Some(memory) = &agent.setup.memory
            && agent.is_guest()
            && has_only_own_notes
            && let Err(why) = memory.forget(agent.name()).await
        {
            tracing::warn!(target: "umbel::agent", agent = agent.name(), %why, "the notes of a guest were not deleted");
        }
    }

    pub(super) async fn expire(&mut self, context: &mut Context<Self>) -> Result<(), StoreError> {
        let session = &self.load().await?.session;
        let entry = session.dated_ms.map(|_| session.entry("expire", "", "done"));
        self.enter(State::Terminating);
        self.terminate(Request::Discard, context).await?;
        let recorded = entry.map(|it| self.agent.runtime.trail().append(it)).transpose();
        recorded.map(drop).map_err(|why| StoreError::Failed(why.to_string()))
    }

    /// Removes the session last, so that a failed attempt can be repeated.
    pub(super) async fn terminate(
        &mut self,
        for_delegates: Request,
        context: &mut Context<Self>,
    ) -> Result<(), StoreError> {
        for delegate in self.agent.delegates() {
            delegate
                .request(for_delegates.clone())
                .await
                .map_err(|why| StoreError::Failed(why.to_string()))?;
        }
        let copy = copy_of(&self.agent);
        let mut ids = BTreeSet::from_iter(self.work.take().map(|it| it.session.id.clone()));
        let copies = self.agent.open_journal(&copy).await.map(|it| it.1);
        for record in copies.iter().flatten() {
            ids.extend(record.strip_prefix(ID_FORMAT).map(String::from));
        }
        let has_copies = copies != Ok(Vec::new());
        for id in &ids {
            #[cfg(all(feature = "sandboxes", target_os = "linux"))]
            if has_copies {
                let (runtime, sandboxes) =
                    (&self.agent.runtime, self.agent.setup.sandboxes.as_ref());
                runtime.sandboxing.forget(sandboxes, id).await.map_err(StoreError::Failed)?;
            }
            for source in &self.agent.kind.shared {
                source.forget(id).await.map_err(StoreError::Failed)?;
            }
        }
        if has_copies {
            self.agent.remove_journal(&copy).await?;
        }
        self.agent.remove_journal(self.agent.name()).await?;
        self.enter(State::Terminated);
        context.stop();
        Ok(())
    }
}

/// Stores the id that names an agent's sandboxes in a journal of its own, so that it outlives damage to the session.
pub(super) async fn keep_id(agent: &AgentRef, id: &str) -> Result<(), StoreError> {
    let (mut log, records) = agent.open_journal(&copy_of(agent)).await?;
    let record = format!("{ID_FORMAT}{id}");
    if !records.contains(&record) {
        log.append(vec![record]).await?;
        log.rest(None).await?;
    }
    Ok(())
}

fn copy_of(agent: &AgentRef) -> String {
    format!("~id/{}", agent.name())
}
