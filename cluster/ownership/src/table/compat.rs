//! The limit that keeps a rollback possible, and the writing of notes into a table of format 1.

use umbel_grants::{Command, Refusal, SessionId, Setting};

use crate::log::quorum::Recovery;
use crate::log::quorum::format::encode;
use crate::table::links::Links;
use crate::table::replicated::Replicated;

/// The highest format that a cluster takes without an operator: the newest one of release 0.1.1.
///
/// A raise cannot be undone. So this rises only when all releases that may link with this one have the next format.
pub(crate) const AUTOMATIC_FORMAT_MAX: u8 = 2;

impl Links {
    /// Makes one attempt to write a note that the table lacks.
    pub(crate) async fn write_note(&self, name: &str, value: &[u8]) -> Result<(), Refusal> {
        let session = SessionId(self.decide(Command::enrol_clerk()).await?);
        let write = async {
            for command in Command::write_note(session, name, value)? {
                self.decide(command).await?;
            }
            Ok(())
        };
        let written = write.await;
        // A refusal means that the session has ended.
        let _ = self.decide(Command::Close { session }).await;
        written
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
