//! The facts that a table stores in names, because its format has no command or field for them.
//!
//! Stored tables and nodes of release 0.1.1 have these forms. Only this file reads and writes them, and nothing is added.
//!
//! # In format 1
//! A setting is a *note*. A short-lived *metadata session* offers a kind, spawns a row with the note as its
//! arguments, and closes. It never renews its lease, so no leader grants it anything. Afterwards no session
//! offers that kind, and the row stays without a holder until it is stopped.
//!
//! A fact about a node, above all the types of a kind, is a *label*: a kind with a reserved name, of which no
//! row exists. It ends with the node's session. A node first offers its label, then looks for a
//! [rival](Grants::rivals), and offers the kind only if there is none. Of two nodes with different types, the
//! later one therefore sees the earlier one.
//!
//! # In formats 1 and 2
//! A [withdrawal](OfferChange) is a claim of a reserved name, so it ends with its session.
//!
//! A [revocable](Offer::is_revocable) offer has a prefix in the name of its message, which nodes do not compare.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use umbel_protocol::{Incarnation, NodeId, Profile};

use crate::command::{Command, Refusal};
use crate::facts::{Facts, Setting, Settings};
use crate::grants::Grants;
use crate::offer::{Offer, OfferChange};
use crate::row::{Ending, Key, Kind, Name, Policy, Purpose, Row, SessionId};
use crate::session::{Enrolment, Session};
use crate::signature::Signature;

/// The beginning of the names of notes and labels. [`crate::Key::is_note`] decides which ones these are.
pub const RESERVED: &str = "$umbel/";

/// The reserved families of names after [`RESERVED`]. Programs may use all others, so this list never grows.
const FAMILIES: [&str; 4] = ["clerk/", "note/", "type/", "voter/"];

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

/// Number of kinds and labels from which a session gets no more labels. The rest is for kinds.
const LABELLED_MAX: usize = 256;

/// The label of a session whose node compares its databases with those of other nodes.
const DATABASE: &str = "$umbel/note/marks/1";

/// The beginning of the name of a withdrawal, with the version of its format.
const WITHDRAWN: &str = "$umbel/note/withdrawn/1/";

/// The beginning of the message's name in the stored form of a revocable offer.
const REVOCABLE: &str = "$umbel/revocable/";

impl From<Offer> for Signature {
    /// Returns the form in which commands, labels and snapshots store an offer.
    fn from(Offer { signature, is_revocable }: Offer) -> Self {
        let message = if is_revocable {
            format!("{REVOCABLE}{}", signature.message)
        } else {
            // The name of a user's message must not make its entities run without a lease.
            signature.message.trim_start_matches(REVOCABLE).to_owned()
        };
        Self { message, ..signature }
    }
}

impl From<Signature> for Offer {
    /// Reads the stored form of an offer.
    fn from(stored: Signature) -> Self {
        match stored.message.strip_prefix(REVOCABLE).map(str::to_owned) {
            Some(message) => {
                Self { signature: Signature { message, ..stored }, is_revocable: true }
            }
            None => Self { signature: stored, is_revocable: false },
        }
    }
}

impl OfferChange<'_> {
    /// Returns the command that stores this change in a table, or `None` if it would change nothing.
    #[must_use]
    pub fn command_for(self, table: &Grants) -> Option<Command> {
        match self {
            Self::Withdraw { session, kind } => {
                let claim = Command::Claim { name: withdrawal(session, kind), session, token: 0 };
                (!table.has_withdrawn(session, kind)).then_some(claim)
            }
            Self::Resume { session, kind } => {
                let key = Key::from(withdrawal(session, kind));
                let epoch = table.rows.get(&key)?.grant?.epoch;
                Some(Command::Ended { key, epoch, ending: Ending::Stopped })
            }
        }
    }
}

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

    /// Returns the form of [`CheckDatabases`](crate::CommandV2::CheckDatabases) in format 1.
    #[must_use]
    pub fn check_databases(session: SessionId) -> Self {
        Self::Offer { session, kind: Kind::Actor(Name::cut(DATABASE)) }
    }
}

impl Grants {
    /// Returns whether a session has withdrawn its offer of a kind.
    #[doc(hidden)]
    #[must_use]
    pub fn has_withdrawn(&self, session: SessionId, kind: &Kind) -> bool {
        self.rows.contains_key(&withdrawal(session, kind).into())
    }

    /// Returns the sessions that have withdrawn any kind.
    pub(crate) fn withdrawing(&self) -> BTreeSet<SessionId> {
        let rows = self.rows.range(Key::from(Name::cut(WITHDRAWN))..);
        let rows = rows.take_while(|(key, _)| key.is_withdrawal());
        rows.filter_map(|(_, row)| Some(row.grant?.session)).collect()
    }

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
    fn take_notes(&mut self) -> Settings {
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

    /// Returns the command that publishes a signature, unless the session has it or is too full.
    #[must_use]
    pub fn labelling(&self, session: SessionId, kind: &Kind, own: &Signature) -> Option<Command> {
        let (kinds, label) = (&self.sessions().get(&session)?.kinds, own.label(kind));
        (kinds.len() < LABELLED_MAX && !kinds.contains(&label))
            .then_some(Command::Offer { session, kind: label })
    }

    /// Returns the sessions that declare a kind with types that do not match `own`, and those types.
    ///
    /// A session that has the label and not the kind is still declaring it, or was refused. It counts
    /// only while no session has both. A session without a label is not compared.
    pub(crate) fn labelled_rivals(
        &self,
        kind: &Kind,
        own: &Signature,
    ) -> Vec<(SessionId, Signature)> {
        let prefix = prefix(kind);
        let labelled = self.sessions().iter().filter_map(|(id, session)| {
            // A session has several labels if it has tried again after a refusal.
            let theirs = offers(session, &prefix)
                .map(|it| it.signature)
                .max_by_key(|theirs| theirs.matches(own))?;
            Some((*id, session.kinds.contains(kind), theirs))
        });
        let labelled: Vec<_> = labelled.collect();
        let is_offered = labelled.iter().any(|(_, offers, _)| *offers);
        let is_rival = |(_, offers, theirs): &(_, bool, Signature)| {
            *offers == is_offered && !theirs.matches(own)
        };
        labelled.into_iter().filter(is_rival).map(|(id, _, theirs)| (id, theirs)).collect()
    }

    /// Removes the notes, the labels and the sessions that write notes. Returns the facts that they stood for.
    pub(crate) fn take_notes_and_labels(&mut self) -> Facts {
        self.sessions.retain(|_, session| !session.is_clerk());
        let checkers = self.sessions.iter().filter(|(_, session)| session.has_database_label());
        let database_checkers = checkers.map(|(id, _)| *id).collect();
        let offers = self.sessions.iter_mut().map(|(id, it)| (*id, it.take_labels())).collect();
        Facts { settings: self.take_notes(), offers, database_checkers }
    }
}

impl Key {
    /// Returns whether the row is a note or a withdrawal, and not an actor.
    #[must_use]
    pub fn is_note(&self) -> bool {
        is_reserved(&self.name)
    }

    pub(crate) fn is_withdrawal(&self) -> bool {
        self.name.as_str().starts_with(WITHDRAWN)
    }
}

impl Kind {
    /// Returns whether this is a fact about the node, and no constructor.
    #[must_use]
    pub fn is_label(&self) -> bool {
        is_reserved(self.name())
    }

    /// Returns the sort and the FNV-1a hash of the name, which would not fit into another name.
    fn digest(&self) -> String {
        let sort = match self {
            Self::Actor(_) => 'a',
            Self::Singleton(_) => 's',
            Self::Entities(..) => 'e',
        };
        let add = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        let hash = self.name().as_str().bytes().fold(0xcbf2_9ce4_8422_2325, add);
        format!("{sort}{hash:016x}")
    }
}

impl Session {
    /// Returns whether the session writes a note, and is not that of a node.
    #[must_use]
    pub fn is_clerk(&self) -> bool {
        let node = &self.enrolment.node;
        node.name.as_str() == METADATA_NODE && node.incarnation == Incarnation(0)
    }

    pub(crate) fn has_database_label(&self) -> bool {
        self.kinds.contains(&Kind::Actor(Name::cut(DATABASE)))
    }

    pub(crate) fn labelled_offers(&self, kind: &Kind) -> Vec<Offer> {
        offers(self, &prefix(kind)).collect()
    }

    /// Removes all labels, and returns the types of the offered kinds.
    fn take_labels(&mut self) -> BTreeMap<Kind, Vec<Offer>> {
        let types = |kind: &Kind| (kind.clone(), self.labelled_offers(kind));
        let labelled = self.kinds.iter().map(types).filter(|(_, it)| !it.is_empty()).collect();
        self.kinds.retain(|kind| !kind.is_label());
        labelled
    }
}

impl Signature {
    fn label(&self, kind: &Kind) -> Kind {
        let Self { message, fingerprint, shape } = self;
        Kind::Actor(Name::cut(format!("{}{fingerprint:08x}/{shape}/{message}", prefix(kind))))
    }

    fn parse(text: &str) -> Option<Self> {
        let (fingerprint, text) = text.split_once('/')?;
        let (shape, message) = text.split_once('/')?;
        let fingerprint = u32::from_str_radix(fingerprint, 16).ok()?;
        Some(Self { message: message.to_owned(), fingerprint, shape: shape.to_owned() })
    }
}

/// Returns whether a name is one of Umbel's own, which programs cannot use.
fn is_reserved(name: &Name) -> bool {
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

/// Returns the name of the row that stands for a withdrawal.
fn withdrawal(session: SessionId, kind: &Kind) -> Name {
    let shards = if let Kind::Entities(_, shards) = kind { *shards } else { 0 };
    Name::cut(format!("{WITHDRAWN}{}/{}/{shards}", session.0, kind.digest()))
}

fn offers(session: &Session, prefix: &str) -> impl Iterator<Item = Offer> {
    let labels = session.kinds.range(Kind::Actor(Name::cut(prefix))..);
    labels
        .map_while(move |it| it.name().as_str().strip_prefix(prefix))
        .filter_map(Signature::parse)
        .map(Offer::from)
}

/// Returns the beginning of the labels of a kind: the version of their format, and the kind's digest.
fn prefix(kind: &Kind) -> String {
    format!("{RESERVED}type/1/{}/", kind.digest())
}

#[cfg(test)]
mod tests;
