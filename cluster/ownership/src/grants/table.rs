//! The table of holders.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::{NodeId, NodeName};

use crate::grants::command::{Changed, Command, Refusal};
use crate::grants::facts::{Facts, Setting, Settings};
use crate::grants::row::{
    Ending, Grant, Key, Kind, Move, Name, Policy, Purpose, Restart, Row, SessionId,
};
use crate::grants::session::Session;
use crate::grants::signature::{SHAPE_BYTES_MAX, Signature};
use crate::grants::terms::Offer;

/// The newest format of the table, and the only one in which it runs.
pub const FORMAT_MAX: u8 = 2;
/// Maximum number of names and shards together.
pub const ROWS_MAX: usize = 65_536;
/// Maximum number of shards of one type of entities.
pub const SHARDS_MAX: u16 = 4096;
/// Maximum length of the encoded arguments of an actor.
pub const ARGUMENT_BYTES_MAX: usize = 4096;
/// Maximum number of restarts in an intensity.
pub const RESTARTS_MAX: u32 = 100;
/// Maximum number of sessions.
pub const SESSIONS_MAX: usize = 4096;
/// Maximum number of kinds that one node offers.
pub const KINDS_MAX: usize = 1024;

/// The table that maps each name and shard to its holder and epoch. All nodes apply the same
/// commands in the same order, so their copies are equal at equal indices.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grants {
    pub(crate) index: u64,
    pub(crate) group: Option<u64>,
    pub(crate) reign: u64,
    pub(crate) voter_count: Option<u8>,
    pub(crate) sessions: BTreeMap<SessionId, Session>,
    pub(crate) rows: BTreeMap<Key, Row>,
    pub(crate) facts: Facts,
}

pub(crate) type Applied = Result<Changed, Refusal>;

impl Grants {
    /// Returns the decisions of operators.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.facts.settings
    }

    /// Returns whether an operator has paused the moves for balance.
    #[must_use]
    pub fn is_balancing_paused(&self) -> bool {
        self.settings().is_balancing_paused
    }

    /// Returns the sessions that declare a kind with types that do not match `own`, and those types.
    #[must_use]
    pub fn rivals(&self, kind: &Kind, own: &Signature) -> Vec<(SessionId, Signature)> {
        (self.facts.offers.iter())
            .filter_map(|(id, kinds)| Some((*id, kinds.get(kind)?)))
            .filter(|(_, theirs)| !theirs.iter().any(|it| it.signature.matches(own)))
            .filter_map(|(id, theirs)| Some((id, theirs.last()?.signature.clone())))
            .collect()
    }

    /// Returns the node of each session that compares its databases with those of other nodes.
    pub fn database_checkers(&self) -> impl Iterator<Item = &NodeName> {
        let checkers = self.facts.database_checkers.iter().filter_map(|id| self.sessions.get(id));
        checkers.map(|session| &session.enrolment.node.name)
    }

    /// Returns the index of the last command.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the id of the group of voters. Epochs of different groups cannot be compared.
    #[must_use]
    pub fn group(&self) -> Option<u64> {
        self.group
    }

    /// Returns the leader epoch: the index of the last [`Command::Lead`].
    #[must_use]
    pub fn reign(&self) -> u64 {
        self.reign
    }

    /// Returns the number of voters that an operator has asked for.
    #[must_use]
    pub fn voter_count(&self) -> Option<u8> {
        self.voter_count
    }

    /// Returns the open sessions.
    #[must_use]
    pub fn sessions(&self) -> &BTreeMap<SessionId, Session> {
        &self.sessions
    }

    /// Returns all names and shards.
    #[must_use]
    pub fn rows(&self) -> &BTreeMap<Key, Row> {
        &self.rows
    }

    /// Returns the node that holds a row, and its grant.
    #[must_use]
    pub fn holder(&self, key: &Key) -> Option<(&NodeId, Grant)> {
        let grant = self.rows.get(key)?.grant?;
        Some((&self.sessions.get(&grant.session)?.enrolment.node, grant))
    }

    /// Returns the number of shards of a type of entities, or 0 if there is no such type.
    #[must_use]
    pub fn shards(&self, name: &Name) -> u16 {
        let key = |shard| Key { name: name.clone(), shard: Some(shard) };
        self.rows.range(key(0)..key(SHARDS_MAX)).count() as u16
    }

    /// Returns whether any node can become the holder of a row.
    #[must_use]
    pub fn is_offered(&self, row: &Row) -> bool {
        self.sessions.keys().any(|session| self.takes(*session, row))
    }

    /// Returns whether a session accepts a row, and has not withdrawn its kind.
    #[must_use]
    pub(crate) fn takes(&self, session: SessionId, row: &Row) -> bool {
        self.sessions.get(&session).is_some_and(|it| it.accepts(row))
            && match &row.purpose {
                // An offer of actors is never withdrawn.
                Purpose::Placed { kind: Kind::Actor(_), .. } | Purpose::Claimed { .. } => true,
                Purpose::Placed { kind, .. } => !self.has_withdrawn(session, kind),
            }
    }

    /// Returns the planned moves in progress. A move lasts until the next holder has opened the row.
    pub fn moves(&self) -> impl Iterator<Item = (&Key, Grant)> {
        let grants = self.rows.iter().filter_map(|(key, row)| Some((key, row.grant?)));
        grants.filter(|(_, it)| it.moving.is_some() || (it.follows.is_some() && it.actor.is_none()))
    }

    /// Counts a command that cannot be read.
    pub fn skip(&mut self, index: u64) -> Refusal {
        self.index = index;
        Refusal::Invalid
    }

    /// Applies a command. `index` must be higher than all earlier ones.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if only the index has changed.
    pub fn apply(&mut self, index: u64, command: Command) -> Result<Changed, Refusal> {
        self.index = index;
        match command {
            Command::Lead { group } => {
                self.group.get_or_insert(group);
                self.reign = index;
                Ok(Changed::NoRow)
            }
            Command::Enrol(enrolment) => {
                require(self.sessions.len() < SESSIONS_MAX, Refusal::Full)?;
                let session = Session { enrolment, kinds: [].into(), is_leaving: false };
                self.sessions.insert(SessionId(index), session);
                Ok(Changed::NoRow)
            }
            Command::Offer { .. } => Err(Refusal::Outdated),
            Command::Drain { session } => {
                self.session(session)?.is_leaving = true;
                Ok(Changed::AnyRow)
            }
            Command::Expire { reign, .. } if reign != self.reign => Err(Refusal::Outdated),
            Command::Close { session } | Command::Expire { session, .. } => self.close(session),
            Command::Claim { name, session, token } => {
                self.session(session)?;
                let policy = Policy { restart: Restart::Temporary, ..Policy::default() };
                let mut row = Row::new(index, Purpose::Claimed { token }, policy);
                row.grant = Some(Grant::new(session, index));
                self.create(name, row)
            }
            Command::Spawn { name, kind, arguments, policy } => {
                let restarts = policy.intensity.map_or(0, |(restarts, _)| restarts);
                let is_valid = arguments.len() <= ARGUMENT_BYTES_MAX && restarts <= RESTARTS_MAX;
                require(is_valid, Refusal::Invalid)?;
                let purpose = Purpose::Placed { kind: Kind::Actor(kind), arguments };
                let row = Row::new(index, purpose, policy);
                require(self.is_offered(&row), Refusal::NotOffered)?;
                self.create(name, row)
            }
            Command::Stop { name, created } => {
                let key = Key::from(name);
                let row = self.rows.get_mut(&key).filter(|row| row.created == created);
                let row = row.filter(|row| !row.is_stopping).ok_or(Refusal::Outdated)?;
                row.is_stopping = true;
                if row.grant.is_none() {
                    self.rows.remove(&key);
                }
                Ok(Changed::Row(key))
            }
            Command::Assign { key, session } => {
                require(self.accepts(session, &key), Refusal::Outdated)?;
                self.assign(key, session)
            }
            Command::Opened { key, epoch, actor } => {
                self.grant(&key, epoch)?.actor.get_or_insert(actor);
                self.rows.entry(key.clone()).and_modify(|row| row.failed_on = None);
                Ok(Changed::Row(key))
            }
            Command::Ended { key, epoch, ending } => {
                let session = self.grant(&key, epoch)?.session;
                let node = self.session(session)?.enrolment.node.name.clone();
                self.end_grant(key, |row| {
                    row.failed_on = (ending != Ending::Stopped).then_some(node);
                    row.restarts_after(ending)
                })
            }
            Command::Move { key, epoch, to } => {
                require(self.accepts(to, &key), Refusal::Outdated)?;
                self.begin_move(key, epoch, to)
            }
            Command::Yield { key, epoch } => {
                let Move { to, .. } = self.grant(&key, epoch)?.moving.ok_or(Refusal::Outdated)?;
                let next = Grant { follows: Some(epoch), ..Grant::new(to, index) };
                let next = self.sessions.contains_key(&to).then_some(next);
                self.end_grant(key, |row| {
                    row.grant = next;
                    row.outlives_its_node()
                })
            }
            Command::Voters { count } => {
                require([1, 3, 5].contains(&count), Refusal::Invalid)?;
                self.voter_count = Some(count);
                Ok(Changed::NoRow)
            }
            Command::Raise => Ok(Changed::NoRow),
            Command::Set(setting) => {
                let settings = &mut self.facts.settings;
                let adds =
                    matches!(setting, Setting::Removed(_, true) | Setting::Preferred(_, true));
                let has_room = settings.removed.len() + settings.preferred.len() < ROWS_MAX;
                require(!adds || has_room, Refusal::Full)?;
                settings.set(setting);
                Ok(Changed::NoRow)
            }
            Command::Declare { session, kind, signature } => self.declare(session, kind, signature),
            Command::CheckDatabases { session } => {
                self.session(session)?;
                self.facts.database_checkers.insert(session);
                Ok(Changed::NoRow)
            }
            Command::Rejoin { session, incarnation } => {
                let node = &mut self.session(session)?.enrolment.node;
                node.incarnation = node.incarnation.max(incarnation);
                Ok(Changed::AnyRow)
            }
        }
    }

    fn declare(&mut self, session: SessionId, kind: Kind, mut signature: Signature) -> Applied {
        require(signature.shape.len() <= SHAPE_BYTES_MAX, Refusal::Invalid)?;
        require(self.rivals(&kind, &signature).is_empty(), Refusal::Outdated)?;
        let changed = self.add_kind(session, kind.clone())?;
        signature.message = Name::cut(signature.message).to_string();
        self.facts.offers.entry(session).or_default().insert(kind, vec![Offer::from(signature)]);
        Ok(changed)
    }

    /// Adds a kind to a session. Creates the row of a singleton, or the shards of entities.
    pub(crate) fn add_kind(&mut self, session: SessionId, kind: Kind) -> Applied {
        let kinds = &self.session(session)?.kinds;
        require(kinds.len() < KINDS_MAX || kinds.contains(&kind), Refusal::Full)?;
        let purpose = Purpose::Placed { kind: kind.clone(), arguments: Vec::new() };
        let row = Row::new(self.index, purpose, Policy::default());
        match &kind {
            Kind::Actor(_) => {}
            Kind::Singleton(name) => {
                let known = self.rows.get(&name.clone().into());
                if known.is_none_or(|known| known.is_stopping || known.purpose != row.purpose) {
                    self.create(name.clone(), row)?;
                }
            }
            Kind::Entities(name, shards) => self.create_shards(name, *shards, &row)?,
        }
        self.session(session)?.kinds.insert(kind);
        Ok(Changed::AnyRow)
    }

    pub(crate) fn assign(&mut self, key: Key, session: SessionId) -> Applied {
        let row = self.rows.get_mut(&key).filter(|row| row.grant.is_none());
        row.ok_or(Refusal::Outdated)?.grant = Some(Grant::new(session, self.index));
        Ok(Changed::Row(key))
    }

    pub(crate) fn begin_move(&mut self, key: Key, epoch: u64, to: SessionId) -> Applied {
        let index = self.index;
        let grant = self.grant(&key, epoch)?;
        require(grant.actor.is_some() && grant.moving.is_none(), Refusal::Outdated)?;
        grant.moving = Some(Move { to, index });
        Ok(Changed::Row(key))
    }

    fn create(&mut self, name: Name, row: Row) -> Applied {
        let key = Key::from(name);
        if self.rows.contains_key(&key) {
            return Err(Refusal::Taken(self.holder(&key).map(|(node, _)| node.name.clone())));
        }
        require(self.rows.len() < ROWS_MAX, Refusal::Full)?;
        self.rows.insert(key.clone(), row);
        Ok(affected_by(key))
    }

    fn create_shards(&mut self, name: &Name, shards: u16, row: &Row) -> Result<(), Refusal> {
        require(shards.is_power_of_two() && shards <= SHARDS_MAX, Refusal::Invalid)?;
        let key = |shard| Key { name: name.clone(), shard: Some(shard) };
        let known = self.shards(name);
        if known > 0 {
            return require(known == shards, Refusal::Shards(known));
        }
        require(self.rows.len() + usize::from(shards) <= ROWS_MAX, Refusal::Full)?;
        self.rows.extend((0..shards).map(|shard| (key(shard), row.clone())));
        Ok(())
    }

    fn close(&mut self, session: SessionId) -> Applied {
        self.sessions.remove(&session).ok_or(Refusal::Outdated)?;
        self.facts.offers.remove(&session);
        self.facts.database_checkers.remove(&session);
        self.rows.retain(|_, row| {
            row.grant.take_if(|grant| grant.session == session).is_none() || row.outlives_its_node()
        });
        Ok(Changed::AnyRow)
    }

    /// Ends the grant of a row, and removes the row unless `stays` returns true.
    fn end_grant(&mut self, key: Key, stays: impl FnOnce(&mut Row) -> bool) -> Applied {
        let row = self.rows.get_mut(&key).ok_or(Refusal::Outdated)?;
        row.grant = None;
        if !stays(row) {
            self.rows.remove(&key);
        }
        Ok(affected_by(key))
    }

    fn accepts(&self, session: SessionId, key: &Key) -> bool {
        self.rows.get(key).is_some_and(|row| self.takes(session, row))
    }

    fn session(&mut self, id: SessionId) -> Result<&mut Session, Refusal> {
        self.sessions.get_mut(&id).ok_or(Refusal::Outdated)
    }

    fn grant(&mut self, key: &Key, epoch: u64) -> Result<&mut Grant, Refusal> {
        let grant = self.rows.get_mut(key).and_then(|row| row.grant.as_mut());
        grant.filter(|grant| grant.epoch == epoch).ok_or(Refusal::Outdated)
    }
}

/// Returns the rows that the creation or the end of a row affects.
fn affected_by(key: Key) -> Changed {
    if key.is_withdrawal() { Changed::AnyRow } else { Changed::Row(key) }
}

fn require(condition: bool, otherwise: Refusal) -> Result<(), Refusal> {
    if condition { Ok(()) } else { Err(otherwise) }
}
