//! The facts of a table in format 1, which has neither commands nor fields for them. Nothing is added here.

mod labels;
mod notes;

pub use self::notes::BALANCING_PAUSED;
use crate::facts::Facts;
use crate::grants::Grants;
use crate::row::Name;

/// The beginning of the names of notes and labels. [`crate::Key::is_note`] decides which ones these are.
pub const RESERVED: &str = "$umbel/";

/// The reserved families of names after [`RESERVED`]. Programs may use all others, so this list never grows.
const FAMILIES: [&str; 4] = ["clerk/", "note/", "type/", "voter/"];

impl Grants {
    /// Removes the notes, the labels and the sessions that write notes. Returns the facts that they stood for.
    pub(crate) fn take_notes_and_labels(&mut self) -> Facts {
        self.sessions.retain(|_, session| !session.is_clerk());
        let checkers = self.sessions.iter().filter(|(_, session)| session.has_database_label());
        let database_checkers = checkers.map(|(id, _)| *id).collect();
        let signatures = self.sessions.iter_mut().map(|(id, it)| (*id, it.take_labels())).collect();
        Facts { settings: self.take_notes(), signatures, database_checkers }
    }
}

/// Returns whether a name is one of Umbel's own, which programs cannot use.
fn is_reserved(name: &Name) -> bool {
    name.as_str().strip_prefix(RESERVED).is_some_and(|rest| {
        rest == BALANCING_PAUSED || FAMILIES.iter().any(|family| rest.starts_with(family))
    })
}
