//! The writing of notes: facts about the whole cluster that the table keeps.

use umbel_grants::{Command, Refusal, SessionId};

use crate::packet::Request;
use crate::shared::Shared;

impl Shared {
    /// Writes a note, and returns when this node's copy has it. The caller limits the time.
    ///
    /// A note with another value is erased first, so it is absent for a moment.
    pub(crate) async fn write_note(&self, name: &str, value: &[u8]) -> Result<(), Refusal> {
        loop {
            self.refresh().await?;
            let erasure = {
                let table = &self.state.lock().table;
                if table.note(name) == Some(value) {
                    return Ok(());
                }
                table.erasure(name)
            };
            let outcome = match erasure {
                Some(erasure) => self.links.decide(erasure).await.map(drop),
                None => self.write_by_clerk(name, value).await,
            };
            // These refusals mean that another writer was faster, or that the clerk has expired.
            if let Err(why @ (Refusal::Full | Refusal::Invalid)) = outcome {
                return Err(why);
            }
        }
    }

    /// Erases a note, and returns when this node's copy lacks it. The caller limits the time.
    pub(crate) async fn erase_note(&self, name: &str) -> Result<(), Refusal> {
        loop {
            self.refresh().await?;
            let Some(erasure) = self.state.lock().table.erasure(name) else { return Ok(()) };
            // A refusal means that another writer was faster.
            let _ = self.links.decide(erasure).await;
        }
    }

    /// Waits until the copy of the table has all commands that were committed before this call.
    pub(crate) async fn refresh(&self) -> Result<(), Refusal> {
        self.catch_up(self.links.insist(|| Request::Index).await?).await;
        Ok(())
    }

    async fn write_by_clerk(&self, name: &str, value: &[u8]) -> Result<(), Refusal> {
        let session = SessionId(self.links.decide(Command::enrol_clerk()).await?);
        let write = async {
            for command in Command::write_note(session, name, value)? {
                self.links.decide(command).await?;
            }
            Ok(())
        };
        let written = write.await;
        // A refusal means that the clerk has expired.
        let _ = self.links.decide(Command::Close { session }).await;
        written
    }
}
