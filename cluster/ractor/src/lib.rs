//! Runs unmodified programs written for [`ractor_cluster`] on the links of Umbel nodes.
//!
//! A node with a [`RactorCluster`] offers a third lane beside those for control and messages. For
//! each linked peer that offers it too, ractor_cluster's own `NodeServer` gets one connection of
//! the link. Remote [`ActorRef`](ractor::ActorRef)s, process groups, `call!`, `cast!` and
//! `RactorClusterMessage` then work as usual. The program no longer needs `NodeServer::new`,
//! `client_connect`, or its own code to reconnect.
//!
//! ```no_run
//! use umbel::Node;
//! use umbel::ractor::{Actor, ActorProcessingErr, ActorRef, pg};
//! use umbel_ractor_cluster::RactorCluster;
//!
//! struct Printer;
//!
//! impl Actor for Printer {
//!     type Msg = String;
//!     type State = ();
//!     type Arguments = ();
//!     async fn pre_start(&self, _: ActorRef<String>, _: ()) -> Result<(), ActorProcessingErr> {
//!         Ok(())
//!     }
//!     async fn handle(&self, _: ActorRef<String>, line: String, _: &mut ())
//!         -> Result<(), ActorProcessingErr>
//!     {
//!         println!("{line}");
//!         Ok(())
//!     }
//! }
//!
//! # async fn two() -> Result<(), Box<dyn std::error::Error>> {
//! // One process:
//! let node = Node::dev("a").listen("127.0.0.1:7401").rider(RactorCluster::new()).start().await?;
//! let (printer, _) = Actor::spawn(None, Printer, ()).await?;
//! pg::join("printers".into(), vec![printer.get_cell()]);
//!
//! // Another:
//! let lane = RactorCluster::new();
//! let node = Node::dev("b").join(["127.0.0.1:7401"]).rider(lane.clone()).start().await?;
//! lane.ready_changed(&[]).await;
//! let printer: ActorRef<String> = pg::get_members(&"printers".into()).remove(0).into();
//! printer.cast("hello".to_owned())?;
//! # Ok(())
//! # }
//! ```
//!
//! The derive `RactorClusterMessage` refers to the crate `ractor` by name, so a program that uses it
//! keeps `ractor` among its dependencies. `examples/restaurant.rs` is such a program, with calls,
//! and with a peer that is killed and restarted.
//!
//! # Advantages
//! | | ractor_cluster alone | on Umbel |
//! |---|---|---|
//! | accepted peers | any that know the cookie | any with a certificate of the cluster; both ends prove it by TLS 1.3 before anything is decoded |
//! | identity of a peer | the name that it sends | the name in its certificate; a peer that sends another name loses the lane |
//! | a peer that hangs | is awaited forever | is closed after `silence_max` (5 s), which also ends calls to it |
//! | a lost connection | stays lost | is restored with the link |
//! | a peer that was killed and restarted | may wait a minute or forever, because its dead session competes with the new one | is ready as soon as it is linked: a new session starts only after both ends have removed the previous one of that name |
//! | the listener | performs one handshake at a time, without a deadline | the node's listener: limited, with deadlines, and refusals are counted |
//!
//! # Limitations
//! * **Queues are unbounded.** A slow peer makes the memory of its senders grow, and a fast sender
//!   that of its receiver: this lane has no flow control. The size of frames is limited by
//!   [`RactorCluster::frame_bytes_max`].
//! * **There are no negative answers.** If the called actor has just stopped, or if the peer cannot
//!   decode the call, the caller waits for its own timeout: `call_t!` has one, `call!` has none.
//!   Waiting calls also end when the lane closes.
//! * **Messages in transit are lost when the lane closes**, even if a node leaves gracefully.
//! * **Peers are not isolated from each other.** A node announces each actor with a remote message
//!   type to each peer, and peers can add their actors to any process group. Certificates decide
//!   which nodes are peers; there are no permissions among peers.
//! * **Each session is a new node to ractor.** When the lane closes, references to the peer's
//!   actors become invalid, and the next session has another `node_id`. Look actors up again by
//!   their group, and do not use `ActorId` as a key. When a remote actor stops, its *name* is
//!   removed from ractor's registry, even if another actor has that name there. Use different actor
//!   names on different nodes.
//! * **Only one node per process can have the lane.** ractor's names, process groups and actor ids
//!   are global to the process. A second node is refused the lane ([`LaneError::Taken`]). Umbel's
//!   own addresses, registry and topics have no such limit, even in the same program.
//!
//! # Security of the extra listener
//! `NodeServer` always opens a listener of its own. Here it listens on loopback, at a port chosen
//! by the operating system, and with a TLS configuration that no client can complete, because the
//! server has neither a certificate nor a key. A process that finds the port can only make
//! ractor_cluster log failed handshakes.
//!
//! The cookie is the cluster's name. `NodeServer` uses one cookie for all peers, so it cannot be a
//! secret between two nodes, and it protects nothing here.

mod closed_listener;
mod error;
mod introduction;
mod lane;
mod revocable;
mod server_owner;
mod sessions;

pub use error::LaneError;
pub use introduction::IntroductionError;
pub use lane::RactorCluster;
pub use prost;
/// The crate `ractor_cluster`, in the version that this lane runs.
pub use ractor_cluster as upstream;
