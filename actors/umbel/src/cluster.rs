//! The registry and the topics that all nodes share.
//!
//! [`App::node`](crate::App::node) returns the [`Node`](crate::Node) of a process. An [`Offer`] gives a registered actor its tags and
//! its [`HealthCheck`], and a [`Discovery`] lists the healthy actors of a name. A [`ClusterTopic`] reaches subscribers on all nodes.
//!
//! A program without an `App` starts its node with a [`NodeBuilder`].
//!
//! The guides are `docs/guides/clusters.md` and `docs/guides/topics.md` in the repository.

#[cfg(feature = "services")]
pub use umbel_bridges::services::ClusterDirectory;
pub use umbel_cluster::certs::rustls;
pub use umbel_cluster::protocol::{
    Detail, Endpoint, EndpointError, Entry, EntryError, EntryName, InterestView, RegisteredView,
    RegistryView, SchemaName, Tag, Topic, TopicView,
};
pub use umbel_cluster::registry::CustomCheck;
pub use umbel_cluster::{
    AddressError, Authority, ByKey, ByteStream, Candidate, CertificateFault, CertificateView,
    CertsError, Change, Changes, ClusterForwarding, ClusterName, ClusterSubscription, ClusterTopic,
    Connection, Credentials, DialOptions, Discovery, Dns, ExtendError, Extension, ExtensionHandle,
    Gap, GapWatch, Health, HealthCheck, HealthConfig, HealthConfigError, Identity, IdentityError,
    Incarnation, Incoming, Instance, IssueOptions, IssuedCertificate, LeastLoaded, Ledger, LinkId,
    ListDates, Listener, Load, LocalFirst, Member, MemberChange, MemberEvent, MemberState,
    MemberView, MemberWatch, MemoryNetwork, MemoryTransport, NodeBuilder, NodeConfig, NodeId,
    NodeName, Observe, Observer, Offer, OpenAsks, Overwrite, PacketError, PeerState, PeerView,
    PeersConfig, PeersConfigError, PeersView, Permission, Pick, Profile, ProfileError, Proof,
    PublishError, Published, Query, RESOLVE_DEADLINE, RESOLVE_INTERVAL, Random, Reason,
    RegisterError, ReplicaError, ResolveError, RevocationListView, Ride, Rider, RiderError,
    RoundRobin, SeedSource, SeedView, Severity, StartError, TcpTransport, Text, TextError,
    TopicError, Transport, TransportError, Unsent, Validity, state_directory,
};
