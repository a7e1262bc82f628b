//! Members of the cluster and their profiles.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::{Endpoint, NodeId, NodeName, Text, TextError};

/// A role of a node in its cluster, chosen by the user. At most 63 bytes.
pub type Role = Text<63>;

/// A member of the cluster: one incarnation of a node, and its profile.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Member {
    /// The name and incarnation of the node.
    pub node: NodeId,
    /// The profile of the node. It does not change during an incarnation.
    pub profile: Profile,
}

/// The information that a node sends about itself: its endpoint, its roles and its program version.
///
/// ```
/// use umbel::cluster::Profile;
///
/// let profile = Profile::default().role("intake")?.version("1.4.2")?;
/// assert!(profile.has_role("intake"));
/// # Ok::<(), umbel::cluster::ProfileError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "RawProfile", into = "RawProfile")]
pub struct Profile {
    endpoint: Option<Endpoint>,
    roles: BTreeSet<Role>,
    version: Text<63>,
}

/// The wire format of a [`Profile`], before validation.
#[derive(Serialize, Deserialize)]
struct RawProfile(Option<Endpoint>, BTreeSet<Role>, Text<63>);

/// The error for an invalid [`Profile`].
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum ProfileError {
    /// A role or the version is not a valid text.
    #[error(transparent)]
    Text(#[from] TextError),
    /// There are more than [`Profile::ROLES_MAX`] roles.
    #[error("a node can have at most {roles_max} roles", roles_max = Profile::ROLES_MAX)]
    TooManyRoles,
}

impl Profile {
    /// Maximum number of roles. It is small because every membership message contains profiles.
    pub const ROLES_MAX: usize = 8;

    /// Sets the endpoint at which other nodes can dial this one, or `None` if they cannot.
    #[must_use]
    pub fn with_endpoint(mut self, endpoint: Option<Endpoint>) -> Self {
        self.endpoint = endpoint;
        self
    }

    /// Adds a role.
    ///
    /// # Errors
    /// [`ProfileError`] if the role is not a valid text, or there are too many.
    pub fn role(mut self, role: impl AsRef<str>) -> Result<Self, ProfileError> {
        self.roles.insert(Role::new(role)?);
        self.check()
    }

    /// Sets the version of the program. It can have any format, and at most 63 bytes.
    ///
    /// # Errors
    /// [`ProfileError`] if the version is not a valid text.
    pub fn version(mut self, version: impl AsRef<str>) -> Result<Self, ProfileError> {
        self.version = Text::new(version)?;
        Ok(self)
    }

    /// Returns the endpoint at which the node can be dialled, or `None` for a node that only dials.
    #[must_use]
    pub fn endpoint(&self) -> Option<&Endpoint> {
        self.endpoint.as_ref()
    }

    /// Returns the roles, in order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(Text::as_str)
    }

    /// Returns whether the node has this role.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.roles.contains(role)
    }

    /// Returns the version of the program, or an empty string if none was set.
    #[must_use]
    pub fn program(&self) -> &str {
        self.version.as_str()
    }

    fn check(self) -> Result<Self, ProfileError> {
        if self.roles.len() > Self::ROLES_MAX { Err(ProfileError::TooManyRoles) } else { Ok(self) }
    }
}

impl TryFrom<RawProfile> for Profile {
    type Error = ProfileError;

    fn try_from(RawProfile(endpoint, roles, version): RawProfile) -> Result<Self, ProfileError> {
        Self { endpoint, roles, version }.check()
    }
}

impl From<Profile> for RawProfile {
    fn from(Profile { endpoint, roles, version }: Profile) -> Self {
        Self(endpoint, roles, version)
    }
}

/// The state of a member, as seen by one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MemberState {
    /// The other members report it as alive, but this node has not linked with it yet.
    Joining,
    /// The member is alive.
    Alive,
    /// At least one member cannot reach it. It is declared down unless it shows that it is alive.
    Suspect,
    /// The members declared it down, or its node has a later incarnation. This state is final: the
    /// node can only return as a new incarnation.
    Down,
    /// The member left the cluster. This state is final too.
    Left,
}

impl MemberState {
    /// Returns whether this incarnation of the node has ended: the state is `Down` or `Left`.
    #[must_use]
    pub fn is_over(self) -> bool {
        matches!(self, Self::Down | Self::Left)
    }
}

/// The event that a member was added or that its state has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberEvent {
    /// The member.
    pub member: Member,
    /// The new state.
    pub state: MemberState,
}

/// A member in a [`PeersView`](crate::protocol::PeersView).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberView {
    /// The member.
    pub member: Member,
    /// The state of the member.
    pub state: MemberState,
    /// Start of this state, relative to the start of the node that made the view.
    pub since: Duration,
}

/// The side of a node in a possible partition: the members that it can reach directly.
///
/// If two nodes have declared each other down, they compare their sides. The node on the smaller
/// side begins a new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    /// Number of peers from which the node receives data.
    ///
    /// A node that has heard a majority of the members for `silence_max` counts itself too. A node
    /// that declared the other one down without a majority counts at most the peers of that time.
    pub linked: u32,
    /// The smallest name among those nodes and the node itself.
    pub first: NodeName,
}
