//! The settings of the cluster in format 1.
//!
//! A node of an earlier release skips a command that it does not know, and its snapshots have no room
//! for another field. So a *note* is written by commands that every release knows. A short-lived
//! *metadata session* offers a kind, spawns a row with the note as its arguments, and closes. It
//! never renews its lease, so no leader grants it anything. Afterwards no session offers that kind, and
//! the row stays without a holder until it is stopped.

use std::time::Duration;

use umbel_protocol::{Incarnation, NodeId, Profile};

use super::{RESERVED, is_reserved};
use crate::command::{Command, Refusal};
use crate::facts::{Setting, Settings};
use crate::grants::Grants;
use crate::row::{Key, Kind, Name, Policy, Purpose, Row, SessionId};
use crate::session::{Enrolment, Session};

/// The name of the node in a metadata session.
const METADATA_NODE: &str = "umbel-clerk";

/// Time after which the leader closes a metadata session whose writer has ended.
const LEASE: Duration = Duration::from_secs(20);

/// The note that is present while balancing is paused.
pub const BALANCING_PAUSED: &str = "balancing-paused";

/// The prefix of the empty note of each node that must not vote.
const REMOVED: &str = "voter/removed/";

/// The prefix of the empty note of each spare that gets the next free seat.
const PREFERRED: &str = "voter/preferred/";

/// The note with the floor of the last recovery.
const FLOOR: &str = "voter/floor";

/// The version of a floor, and the codec's mark for a number of eight bytes. Each floor is at least 2^32.
const FLOOR_HEADER: [u8; 2] = [1, 253];

impl Setting {
    /// Returns the name of its note in format 1, and the value. `None` stands for the absence of the note.
    #[must_use]
    pub fn note(&self) -> (String, Option<Vec<u8>>) {
        match self {
            Self::BalancingPaused(is_set) => (BALANCING_PAUSED.to_owned(), is_set.then(Vec::new)),
            Self::Removed(node, is_set) => (format!("{REMOVED}{node}"), is_set.then(Vec::new)),
            Self::Preferred(node, is_set) => (format!("{PREFERRED}{node}"), is_set.then(Vec::new)),
            Self::Floor(floor) => {
                (FLOOR.to_owned(), Some([&FLOOR_HEADER[..], &floor.to_le_bytes()].concat()))
            }
        }
    }
}

impl Command {
    /// Returns the command that opens a metadata session.
    #[must_use]
    pub fn enrol_clerk() -> Self {
        let name = METADATA_NODE.parse().expect("the name of the node is valid");
        let node = NodeId { name, incarnation: Incarnation(0) };
        Self::Enrol(Enrolment { node, profile: Profile::default(), lease: LEASE, inbox: 0 })
    }

    /// Returns the commands by which a metadata session writes a note. It must be closed after them.
    ///
    /// # Errors
    /// Returns [`Refusal::Invalid`] if the name is too long.
    pub fn write_note(session: SessionId, name: &str, value: &[u8]) -> Result<[Self; 2], Refusal> {
        // Each session has a kind of its own, so a command that arrives after its end is refused.
        let (name, kind) = (reserved(name)?, reserved(&format!("clerk/{}", session.0))?);
        Ok([
            Self::Offer { session, kind: Kind::Actor(kind.clone()) },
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

    pub(crate) fn noted_settings(&self) -> Settings {
        let nodes = |prefix| self.notes(prefix).filter_map(|(node, _)| node.parse().ok()).collect();
        let floor = self.note(FLOOR).and_then(|it| it.strip_prefix(&FLOOR_HEADER)?.try_into().ok());
        Settings {
            is_balancing_paused: self.note(BALANCING_PAUSED).is_some(),
            removed: nodes(REMOVED),
            preferred: nodes(PREFERRED),
            floor: floor.map_or(0, u64::from_le_bytes),
        }
    }

    /// Removes the notes of the settings, and returns those.
    pub(super) fn take_notes(&mut self) -> Settings {
        let settings = self.noted_settings();
        let is_setting = |name: &str| {
            [BALANCING_PAUSED, FLOOR].contains(&name)
                || name.starts_with(REMOVED)
                || name.starts_with(PREFERRED)
        };
        self.rows
            .retain(|key, _| !key.name.as_str().strip_prefix(RESERVED).is_some_and(is_setting));
        settings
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
        node.name.as_str() == METADATA_NODE && node.incarnation == Incarnation(0)
    }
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
