//! The decisions of an Umbel cluster as pure state machines.
//!
//! This module does no I/O: it opens no connections, reads no clock and generates no random numbers.
//! Each state machine takes inputs (events that happened) and returns outputs (actions to take),
//! which the node carries out. So every decision can be tested without a network, recorded
//! in production and replayed, and simulated cheaply.
//!
//! | start here | for |
//! |---|---|
//! | [`Identity`], [`NodeId`] | the identity of a node, and its incarnation |
//! | [`Terms`] | the handshake: which nodes may connect to this one |
//! | [`Peers`] | links and membership: which nodes to dial and to accept, and which are up or down |
//! | [`Registry`] | the actors that are registered in the cluster, by name and tag |
//! | [`Checkup`] | health checks of one registered actor |
//! | [`Control`] | the messages that these machines exchange on the control lane |
//! | [`Replica`] | the replicated map on which [`Registry`] is built |
//!
//! To connect the machines: pass each [`PeersOutput::PeerUp`] to the registry, and send the snapshots
//! that it returns. Pass the messages that arrive on the new link to it, together with the peer's
//! [`NodeId`]. Pass each [`PeersOutput::PeerDown`] to it too: it then removes everything that came from
//! that peer.
//!
//! ```
//! use std::time::Duration;
//! use umbel_cluster::protocol::{
//!     CodecId, Held, Incarnation, Lane, LinkId, NodeId, Peers, PeersConfig, PeersInput, PeersOutput,
//!     Terms, VersionRange,
//! };
//!
//! let terms = |name: &str| Terms {
//!     protocol: VersionRange { min: 1, max: 1 },
//!     codec: CodecId(1),
//!     cluster: "shop".parse().unwrap(),
//!     node: NodeId { name: name.parse().unwrap(), incarnation: Incarnation(1) },
//!     listen: None,
//! };
//! let mut peers = Peers::new(PeersConfig::default(), terms("a").node)?;
//! let hello = terms("b").hello(Lane::Control, LinkId(9), Held::default());
//! let outputs = peers.step(Duration::ZERO, 0, PeersInput::HelloReceived { token: 1, hello });
//! assert_eq!(outputs, [PeersOutput::Accept { token: 1, link: LinkId(9) }]);
//! # Ok::<(), umbel_cluster::protocol::PeersConfigError>(())
//! ```
//!
//! # Invariants
//! - No message from a peer can make this code panic, hang or exceed its stated limits.
//! - All iteration is ordered, so the same inputs give the same outputs, in the same order, on every
//!   machine.
//! - This module imports nothing that could provide I/O, a clock or random numbers.
//! - Only a node's own certificate proves a later incarnation of it. Any member can report that an
//!   incarnation has ended.

mod control;
mod endpoint;
mod handshake;
mod health;
mod identity;
mod interest;
mod load;
mod peers;
mod refusal;
mod registry;
mod replica;
mod text;

pub use control::{Control, Ended};
pub use endpoint::{Endpoint, EndpointError};
pub use handshake::{CodecId, Held, Hello, Lane, LinkId, Over, Terms, VersionRange, Welcome};
pub use health::{Checkup, CheckupInput, CheckupOutput, Health, HealthConfig, HealthConfigError};
pub(crate) use identity::CLOCKS_APART_MAX;
pub use identity::{
    ClusterName, Identity, IdentityError, Incarnation, NAME_BYTES_MAX, NodeId, NodeName,
};
pub use interest::{InterestView, Topic, TopicView};
pub use load::Load;
pub use peers::{
    LinkEnd, Member, MemberEvent, MemberState, MemberView, PeerState, PeerView, Peers, PeersConfig,
    PeersConfigError, PeersInput, PeersOutput, PeersView, Profile, ProfileError, Role, SeedDropped,
    SeedView, Side,
};
pub use refusal::Refusal;
pub use registry::{
    Detail, Entry, EntryError, EntryKey, EntryName, Found, LOADS_BYTES_MAX, Query, RegisteredView,
    Registry, RegistryEvent, RegistryInput, RegistryMessage, RegistryOutput, RegistryView,
    SchemaName, Tag, reported,
};
pub use replica::{
    Bounded, Change, Replica, ReplicaError, ReplicaEvent, ReplicaEventKind, ReplicaInput,
    ReplicaLimits, ReplicaMessage, ReplicaOutput,
};
pub use text::{Reason, Text, TextError};
