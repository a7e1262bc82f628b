//! Facts about the whole cluster that the table keeps beside its grants.
//!
//! A node of an earlier release skips a command that it does not know, and its snapshots have no room
//! for another field. So a *note* is written by commands that every release knows. A short-lived
//! session, the *clerk*, offers a kind, spawns a row with the note as its arguments, and closes. A clerk
//! never renews its lease, so no leader grants it anything. Afterwards no session offers that kind, and
//! the row stays without a holder until it is stopped.

use std::time::Duration;

use umbel_protocol::{Incarnation, NodeId, Profile};

use crate::command::{Command, Refusal};
use crate::grants::Grants;
use crate::row::{Key, Kind, Name, Policy, Purpose, Row};
use crate::session::{Enrolment, Session, SessionId};

/// The beginning of the names of notes and labels. [`Key::is_note`] decides which ones these are.
pub const RESERVED: &str = "$umbel/";

/// The reserved families of names after [`RESERVED`]. Programs may use all others, so this list never
/// grows: the name of a new note begins with `note/`.
const FAMILIES: [&str; 4] = ["clerk/", "note/", "type/", "voter/"];

/// The name of the node in the session of a clerk.
const CLERK: &str = "umbel-clerk";

/// Time after which the leader closes a clerk whose writer has ended.
const CLERK_LEASE: Duration = Duration::from_secs(20);

/// The note that is present while balancing is paused.
pub const BALANCING_PAUSED: &str = "balancing-paused";

impl Command {
    /// Returns the command that opens the session of a clerk.
    #[must_use]
    pub fn enrol_clerk() -> Self {
        let name = CLERK.parse().expect("the name of the clerk is valid");
        let node = NodeId { name, incarnation: Incarnation(0) };
        Self::Enrol(Enrolment { node, profile: Profile::default(), lease: CLERK_LEASE, inbox: 0 })
    }

    /// Returns the commands by which a clerk writes a note. The clerk must be closed after them.
    ///
    /// # Errors
    /// Returns [`Refusal::Invalid`] if the name is too long.
    pub fn write_note(clerk: SessionId, name: &str, value: &[u8]) -> Result<[Self; 2], Refusal> {
        // Each clerk has a kind of its own, so a command that arrives after its end is refused.
        let (name, kind) = (reserved(name)?, reserved(&format!("clerk/{}", clerk.0))?);
        Ok([
            Self::Offer { session: clerk, kind: Kind::Actor(kind.clone()) },
            Self::Spawn { name, kind, arguments: value.to_vec(), policy: Policy::default() },
        ])
    }
}

impl Grants {
    /// Returns the value of a note.
    #[must_use]
    pub fn note(&self, name: &str) -> Option<&[u8]> {
        value(self.rows().get(&reserved(name).ok()?.into())?)
    }

    /// Returns the notes whose names begin with `prefix`: the rest of each name, and the value.
    pub fn notes<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let first = reserved(prefix).map(Key::from).into_iter();
        first.flat_map(|first| self.rows().range(first..)).map_while(move |(key, row)| {
            let rest = key.name.as_str().strip_prefix(RESERVED)?.strip_prefix(prefix)?;
            Some((rest, value(row).unwrap_or_default()))
        })
    }

    /// Returns the command that erases a note, or `None` if there is no such note.
    #[must_use]
    pub fn erasure(&self, name: &str) -> Option<Command> {
        let key = Key::from(reserved(name).ok()?);
        Some(Command::Stop { created: self.rows().get(&key)?.created, name: key.name })
    }

    /// Writes a note into a table that is not being replicated. Each command raises the index.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if the name or the value is too long, or if the table is full.
    pub fn put_note(&mut self, name: &str, value: &[u8]) -> Result<(), Refusal> {
        let erasure = self.erasure(name);
        let mut apply = |command| self.apply(self.index() + 1, command).map(|_| self.index());
        erasure.map(&mut apply).transpose()?;
        let session = SessionId(apply(Command::enrol_clerk())?);
        let written = Command::write_note(session, name, value)
            .and_then(|commands| commands.into_iter().try_for_each(|it| apply(it).map(drop)));
        apply(Command::Close { session })?;
        written
    }

    /// Returns whether an operator has paused the moves for balance.
    #[must_use]
    pub fn is_balancing_paused(&self) -> bool {
        self.note(BALANCING_PAUSED).is_some()
    }
}

impl Key {
    /// Returns whether the row is a note, and not an actor.
    #[must_use]
    pub fn is_note(&self) -> bool {
        is_reserved(&self.name)
    }
}

impl Session {
    /// Returns whether the session writes a note, and is not that of a node.
    #[must_use]
    pub fn is_clerk(&self) -> bool {
        let node = &self.enrolment.node;
        node.name.as_str() == CLERK && node.incarnation == Incarnation(0)
    }
}

/// Returns whether a name is one of Umbel's own, which programs cannot use.
pub(crate) fn is_reserved(name: &Name) -> bool {
    name.as_str().strip_prefix(RESERVED).is_some_and(|rest| {
        rest == BALANCING_PAUSED || FAMILIES.iter().any(|family| rest.starts_with(family))
    })
}

fn reserved(name: &str) -> Result<Name, Refusal> {
    Name::new(format!("{RESERVED}{name}")).map_err(|_| Refusal::Invalid)
}

fn value(row: &Row) -> Option<&[u8]> {
    match &row.purpose {
        Purpose::Placed { arguments, .. } => Some(arguments),
        Purpose::Claimed { .. } => None,
    }
}
