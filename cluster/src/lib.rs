//! Clusters of actor systems: actors on different nodes find and reach each other over mutual TLS,
//! with the same [`Address`](umbel_actors::Address) as on one machine.
//!
//! ```
//! use serde::{Deserialize, Serialize};
//! use umbel::cluster::{Authority, IssueOptions};
//! use umbel::{Actor, ActorResult, Context, Message, Node, Reply};
//!
//! #[derive(Message, Serialize, Deserialize)]
//! #[message(remote)]
//! struct Hello(String, Reply<String>);
//!
//! struct Greeter;
//!
//! impl Actor for Greeter {
//!     type Message = Hello;
//!
//!     async fn handle(&mut self, Hello(name, reply): Hello, _: &mut Context<Self>) -> ActorResult {
//!         reply.send(format!("hello {name}"));
//!         Ok(())
//!     }
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let authority = Authority::create("shop".parse()?)?;
//! let issue = |name: &str| authority.issue(&name.parse().unwrap(), &IssueOptions::new());
//!
//! let a = Node::builder().credentials(issue("a")?).listen("127.0.0.1:0").start().await?;
//! let greeter = a.system().start(Greeter).await?;
//! a.register("greeter", &greeter).await?;
//!
//! let b = Node::builder().credentials(issue("b")?).listen("127.0.0.1:0").join(a.address());
//! let b = b.start().await?;
//! let greeter = b.follow::<Hello>("greeter");
//! assert_eq!(greeter.ask(|reply| Hello("Ada".into(), reply)).await?, "hello Ada");
//! # Ok(())
//! # }
//! ```
//!
//! # Where to start
//! | start here | for |
//! |---|---|
//! | [`Node`] | a member of a cluster: [`Node::dev`] for development on one machine, [`Node::builder`] for a network |
//! | [`Node::register`], [`Node::follow`], [`Node::resolve`], [`Node::discovery`] | finding actors by name and tag |
//! | [`Offer`], [`HealthCheck`] | tags and metadata of a registered actor, and its health checks |
//! | [`Discovery::pick`], [`Pick`] | load balancing between several actors |
//! | [`Node::members`], [`Node::watch_members`] | the members of the cluster and their state |
//! | [`Node::topic`] | publish and subscribe, with one copy for each interested node |
//! | [`Authority`], [`Credentials`] | creating, loading and storing certificates |
//! | [`Node::rotate`], [`Node::revoke`] | replacing and revoking certificates while the node runs |
//! | [`NodeConfig`] | limits and timeouts |
//! | [`Extension`] | exchanging small packets with the linked nodes, to build other protocols on a cluster |
//! | [`Rider`] | running another library's protocol over the links, as `umbel-ractor-cluster` does |
//! | [`Transport`] | the network: TCP with TLS, memory, or a simulation |
//!
//! The modules [`certs`], [`registry`], [`topics`] and [`transport`] group the names by subject. They
//! also have the less common types of their subjects.
//!
//! The decisions of a node are made in [`protocol`], which has no clock and no sockets. The other
//! modules carry them out. [`observe`] answers operators about a node. With the feature `hosting`,
//! the module of that name runs a node as a process under Kubernetes or systemd.
//!
//! # Guarantees
//! Messages from one actor to another arrive in the order in which they were sent, each at most
//! once, for as long as the link between their nodes stays up. An ask returns an answer, or an
//! error with the cause, at its deadline at the latest. A node that was restarted is a new
//! [incarnation](Incarnation), and addresses of actors on the old one stay invalid. An address
//! that [follows a name](Node::follow) finds the actors of the new one.
//!
//! # Invariants
//! - A `Transport` returns only streams whose peer is authenticated. `TcpTransport` has no plaintext mode.
//! - No task of a node outlives its coordinator, even if that is killed.
//! - The coordinator's work for one message or link does not grow with the number of topics.
//! - On the data lane, there is no task or queue between a caller and the link's outbox, nor between the link's
//!   reader and a mailbox. The exception is a publication for many subscribers, or for one with a full queue.
//!   It waits for one task that all topics share.
//! - For presence, a node sends only its own members of a room. A peer keeps them only as long as that link lasts.

mod acceptor;
mod builder;
pub mod certs;
mod config;
mod context;
mod coordinator;
mod extension;
mod fences;
#[cfg(test)]
mod frozen;
#[cfg(feature = "fuzzing")]
mod fuzzing;
mod greeting;
#[cfg(feature = "hosting")]
pub mod hosting;
mod lane;
mod members;
mod node;
mod observation;
pub mod observe;
mod owner;
mod peer;
mod peer_labels;
mod presence;
pub mod protocol;
mod refusals;
pub mod registry;
mod rider;
mod runtimes;
mod seeds;
mod simulation;
mod task;
mod tls;
pub mod topics;
pub mod transport;
mod watchdog;

pub use crate::observe::schema::Severity;
pub use crate::observe::{Observe, Observer, Permission};
pub use crate::protocol::{
    ClusterName, Health, HealthConfig, HealthConfigError, Identity, IdentityError, Incarnation,
    LinkId, Load, Member, MemberEvent, MemberState, MemberView, NodeId, NodeName, PeerState,
    PeerView, PeersConfig, PeersConfigError, PeersView, Profile, ProfileError, Query, Reason,
    ReplicaError, SeedView, Text, TextError,
};
pub use builder::{NodeBuilder, StartError};
pub use config::NodeConfig;
pub use extension::{ExtendError, Extension, ExtensionHandle, PacketError};
pub use lane::{OpenAsks, Unsent};
pub use members::{MemberChange, MemberWatch};
pub use node::Node;
pub use observation::run_directories;
pub use registry::{
    ByKey, Candidate, Change, Changes, Discovery, HealthCheck, Instance, LeastLoaded, LocalFirst,
    Offer, Pick, RESOLVE_DEADLINE, Random, RegisterError, ResolveError, RoundRobin,
};
pub use rider::{Ride, Rider, RiderError};
pub use seeds::{Dns, RESOLVE_INTERVAL, SeedSource};
pub use topics::{
    ClusterForwarding, ClusterSubscription, ClusterTopic, Gap, GapWatch, PublishError, Published,
    TopicError,
};

pub use certs::{
    Authority, CertificateView, CertsError, Credentials, IssueOptions, IssuedCertificate, Ledger,
    ListDates, Overwrite, RevocationListView, Validity, state_directory,
};
pub use transport::{
    AddressError, ByteStream, CertificateFault, Connection, DialOptions, Incoming, Listener,
    MemoryNetwork, MemoryTransport, Proof, TcpTransport, Transport, TransportError,
};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::builder::addresses::ways_to_meet;
    pub use crate::certs::secret::{SecretError, SecretRoots};
    pub use crate::observe::observed::Lateness;
    pub use crate::owner::{Account, Owner, refusal, refuse};
    pub use crate::runtimes::{Runtimes, run_on};
    pub use crate::simulation::Simulation;
    pub use crate::topics::Tap;

    #[cfg(feature = "fuzzing")]
    pub mod fuzzing {
        pub use crate::fuzzing::*;
    }
}
