//! The writing of notes and labels into a table of format 1.

use umbel_grants::{Command, Kind, Refusal, SessionId, Setting, Signature};

use crate::quorum::Recovery;
use crate::quorum::format::encode;
use crate::replicated::Replicated;
use crate::shared::Shared;
use crate::signature::NotOffered;

impl Shared {
    /// Makes one attempt to create or erase the note of a flag.
    pub(crate) async fn change_note(&self, setting: &Setting) -> Result<(), Refusal> {
        let (name, value) = setting.note();
        let Some(value) = value else {
            let erasure = self.state.lock().table.erasure(&name).ok_or(Refusal::Outdated)?;
            return self.links.decide(erasure).await.map(drop);
        };
        let session = SessionId(self.links.decide(Command::enrol_clerk()).await?);
        let write = async {
            for command in Command::write_note(session, &name, &value)? {
                self.links.decide(command).await?;
            }
            Ok(())
        };
        let written = write.await;
        // A refusal means that the session has ended.
        let _ = self.links.decide(Command::Close { session }).await;
        written
    }

    /// Publishes the types of a kind, and checks that no earlier label has others.
    pub(crate) async fn label(
        &self,
        session: SessionId,
        kind: &Kind,
        own: &Signature,
    ) -> Result<(), NotOffered> {
        let labelling = self.state.lock().table.labelling(session, kind, own);
        if let Some(labelling) = labelling {
            self.catch_up(self.links.decide(labelling).await?).await;
            self.agree(kind, own).await?;
        }
        Ok(())
    }
}

/// Replaces a note in the table of a stopped voter, if that has room.
pub(crate) fn put_note(recovery: &mut Recovery<Replicated>, setting: &Setting) {
    let (name, value) = setting.note();
    let erasure = recovery.table().grants.erasure(&name);
    for command in erasure.into_iter().chain([Command::enrol_clerk()]) {
        recovery.execute(&encode(&command));
    }
    let session = SessionId(recovery.index());
    let commands = value.and_then(|value| Command::write_note(session, &name, &value).ok());
    for command in commands.into_iter().flatten().chain([Command::Close { session }]) {
        recovery.execute(&encode(&command));
    }
}
