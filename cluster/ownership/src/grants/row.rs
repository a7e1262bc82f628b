//! One name or shard in the table.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_cluster::protocol::{NodeName, Role, Text};

/// The name of an owned actor, of a kind of actors, or of a type of entities.
pub type Name = Text<200>;

/// The beginnings of the names that programs cannot use. They may use all others, so this list never grows.
const RESERVED: [&str; 4] = ["$umbel/clerk/", "$umbel/note/", "$umbel/type/", "$umbel/voter/"];

/// The only reserved name with another beginning.
pub(crate) const RESERVED_PAUSE: &str = "$umbel/balancing-paused";

/// One name or shard, and its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The index of the command that created the row.
    pub created: u64,
    /// The actor that the holder runs.
    pub purpose: Purpose,
    /// The rules for its placement and restarts.
    pub policy: Policy,
    /// The current grant. `None` while the row waits for a holder.
    pub grant: Option<Grant>,
    /// True if the row is removed when its grant ends.
    pub is_stopping: bool,
    /// The node on which the actor has failed, until it runs again.
    pub failed_on: Option<NodeName>,
    /// The times of the failures within the period of the intensity.
    failures: Vec<Duration>,
}

/// The key of a row.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    /// The name of the actor, or of the type of entities.
    pub name: Name,
    /// The number of the shard, for entities.
    pub shard: Option<u16>,
}

/// The actor that the holder of a row runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// An actor that only the claiming node has.
    Claimed {
        /// The number by which that node finds the actor.
        token: u64,
    },
    /// An actor that the leader places on a node that offers its kind.
    Placed {
        /// The constructor.
        kind: Kind,
        /// Its encoded arguments.
        #[serde(with = "crate::grants::bytes")]
        arguments: Vec<u8>,
    },
}

/// A constructor that nodes offer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// Actors that are spawned on request, under any name.
    Actor(Name),
    /// The one actor of this name.
    Singleton(Name),
    /// The entities of this name, and the number of their shards.
    Entities(Name, u16),
}

/// The rules for the placement and the restarts of an actor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The ends after which the actor starts again.
    pub restart: Restart,
    /// The maximum number of failed tenures within a period. `None` for no limit.
    pub intensity: Option<(u32, Duration)>,
    /// The role that the holder must have.
    pub role: Option<Role>,
}

/// The ends after which an actor starts again, as in OTP.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Restart {
    /// All ends.
    #[default]
    Permanent,
    /// Failures, and the end of its node.
    Transient,
    /// None.
    Temporary,
}

/// The right of one node to run a name or a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The holder.
    pub session: SessionId,
    /// The index of the command that made the grant.
    pub epoch: u64,
    /// The id of the actor on the holder, once it runs.
    pub actor: Option<u64>,
    /// The planned move that is in progress.
    pub moving: Option<Move>,
    /// The epoch that yielded to this one. Only its states are current.
    pub follows: Option<u64>,
}

/// A planned move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The next holder.
    pub to: SessionId,
    /// The index of the command that began the move. Later sessions never send to the old holder.
    pub index: u64,
}

/// The number of a session: the index of the command that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionId(pub u64);

/// The way in which a holder's actor has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    /// The actor stopped.
    Stopped,
    /// The actor failed, and its node does not restart it.
    Failed {
        /// The time on the holder's wall clock.
        at: Duration,
    },
}

impl Row {
    pub(crate) fn new(created: u64, purpose: Purpose, policy: Policy) -> Self {
        let (grant, is_stopping, failed_on, failures) = Default::default();
        Self { created, purpose, policy, grant, is_stopping, failed_on, failures }
    }

    /// Returns the kind of the actor, unless it is a claimed one.
    #[must_use]
    pub(crate) fn kind(&self) -> Option<&Kind> {
        match &self.purpose {
            Purpose::Placed { kind, .. } => Some(kind),
            Purpose::Claimed { .. } => None,
        }
    }

    /// Returns whether the actor starts on another node when its own one leaves or dies.
    #[must_use]
    pub fn outlives_its_node(&self) -> bool {
        !self.is_stopping && self.policy.restart != Restart::Temporary
    }

    /// Records an end of the actor. Returns whether it starts again.
    pub(crate) fn restarts_after(&mut self, ending: Ending) -> bool {
        self.outlives_its_node()
            && match (ending, self.policy.intensity) {
                (Ending::Stopped, _) => self.policy.restart == Restart::Permanent,
                (Ending::Failed { .. }, None) => true,
                (Ending::Failed { at }, Some((restarts, period))) => {
                    self.failures.retain(|earlier| earlier.abs_diff(at) <= period);
                    self.failures.push(at);
                    self.failures.len() <= restarts as usize
                }
            }
    }
}

impl Kind {
    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &Name {
        let (Self::Actor(name) | Self::Singleton(name) | Self::Entities(name, _)) = self;
        name
    }

    /// Returns the keys that the rows of a singleton or of entities can have.
    #[must_use]
    pub(crate) fn keys(&self) -> RangeInclusive<Key> {
        let has_shards = matches!(self, Self::Entities(..));
        let key = |shard| Key { name: self.name().clone(), shard: has_shards.then_some(shard) };
        key(0)..=key(u16::MAX)
    }
}

impl Grant {
    pub(crate) fn new(session: SessionId, epoch: u64) -> Self {
        Self { session, epoch, actor: None, moving: None, follows: None }
    }

    /// Returns the session that holds the row when the move in progress, if any, is complete.
    #[must_use]
    pub fn destination(&self) -> SessionId {
        self.moving.map_or(self.session, |moving| moving.to)
    }
}

impl Key {
    /// Returns whether the name is one of Umbel's own. Its row is no actor, but for example a withdrawal.
    #[must_use]
    pub fn is_reserved(&self) -> bool {
        is_reserved(&self.name)
    }
}

impl From<Name> for Key {
    fn from(name: Name) -> Self {
        Self { name, shard: None }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.name.fmt(f)?;
        self.shard.map_or(Ok(()), |shard| write!(f, "/{shard:x}"))
    }
}

pub(crate) fn is_reserved(name: &Name) -> bool {
    let name = name.as_str();
    name == RESERVED_PAUSE || RESERVED.iter().any(|family| name.starts_with(family))
}
