//! The interface through which an observer reads its node.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::Instant;
use umbel_actors::__private::inspect::{Occupant, TopicReading};
use umbel_actors::{System, Watch};

use crate::observe::path::PathReading;
use crate::protocol::{Identity, Lane, NodeId, PeersConfig, PeersView, Profile, Registry};

/// A node, as its observer needs it.
pub(crate) trait ObservedNode: Send + Sync {
    /// Returns the peers, or `None` if the node is stopping.
    fn peering(&self) -> BoxFuture<'_, Option<Peering>>;
    /// Calls `read` while the registry is locked.
    fn with_registry(&self, read: &mut dyn FnMut(&Registry));
    /// Returns the counters of the first `max` cluster topics.
    fn topics(&self, max: usize) -> Vec<TopicReading>;
    /// Returns the refusals that show a mismatch. Those that a port scanner or a lost packet causes show none.
    fn refusals(&self) -> Vec<RefusalReading>;
    /// Returns the state of the application's runtime, if it is late.
    fn lateness(&self) -> Option<Lateness> {
        None
    }
    /// Returns the Unix times between which the node's certificate is valid.
    fn certificate_dates(&self) -> Option<Range<Duration>>;
    /// Queues at most 32 KiB for the observer of a peer.
    fn send(&self, to: &NodeId, packet: Vec<u8>) -> Result<(), &'static str>;
    /// Begins to leave the cluster after a delay.
    fn leave(&self, after: Duration);
    /// Returns the runtime for work that can reach the user's code or database.
    fn application(&self) -> &Handle;
}

/// The refused connections with one cause.
pub(crate) struct RefusalReading {
    /// The label of the cause in the log and in metrics.
    pub(crate) cause: &'static str,
    /// The difference between the two nodes.
    pub(crate) mismatch: Mismatch,
    /// Number of refusals since the start.
    pub(crate) total: u64,
    /// The text of a recent one.
    pub(crate) text: String,
}

/// A reason for refusals that lasts until an operator removes it.
#[derive(Clone, Debug)]
pub(crate) enum Mismatch {
    /// One node does not accept the other's certificate.
    Certificate,
    /// Another process has the peer's name.
    Name {
        /// The peer's identity and address.
        peer: String,
    },
    /// The peer's clock is far ahead.
    Clock,
    /// The nodes have no common protocol version or codec.
    Release,
    /// This node has reached its limit of peers.
    TooManyPeers,
    /// The dialled node refuses this one, for a reason that the text has.
    ByPeer,
}

/// The parts of a node that never change.
pub(crate) struct NodeFacts {
    /// The actors.
    pub(crate) system: System,
    /// The names of the node and its cluster.
    pub(crate) identity: Identity,
    /// The address, roles and version.
    pub(crate) profile: Profile,
    /// The limits of the failure detector.
    pub(crate) peers: PeersConfig,
    /// The source of the default directories for the socket.
    pub(crate) directories: fn() -> Vec<PathBuf>,
    /// The end of the node.
    pub(crate) end: Watch,
}

/// The state of an application whose runtime is late.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lateness {
    /// The latest long wait of a new task.
    pub lag: Duration,
    /// The time since the last progress of any task, or of a call that has reached `blocking_max`.
    pub stalled: Duration,
    /// The time for which one call has held its thread, if that is the reason of this state.
    pub blocked: Option<Duration>,
    /// True if `hung_after` or `blocking_max` is reached.
    pub is_hung: bool,
    /// The actors that held a thread during that wait, the most frequent one first. Empty if other tasks did.
    pub occupants: Vec<Occupant>,
}

/// The peers of a node.
#[derive(Debug)]
pub(crate) struct Peering {
    /// The state of links and membership.
    pub(crate) view: PeersView,
    /// The current time on the clock of `view`.
    pub(crate) now: Duration,
    /// The links that are up.
    pub(crate) links: Vec<LinkReading>,
}

/// The counters of a link.
#[derive(Debug)]
pub(crate) struct LinkReading {
    /// The other end.
    pub(crate) peer: NodeId,
    /// The time of the last control message.
    pub(crate) heard_at: Instant,
    /// The duration of the last ping.
    pub(crate) round_trip: Option<Duration>,
    /// Number of bytes that the data lane's connection has accepted.
    pub(crate) sent_bytes: u64,
    /// Size of the frames that wait to be written.
    pub(crate) unsent_bytes: u64,
    /// Number of this node's asks that wait for the peer.
    pub(crate) open_asks: u64,
    /// An actor of the peer that has used up its share of the credit.
    pub(crate) paused_actor: Option<u64>,
    /// A lane that has delivered nothing for this long, although the peer answers pings.
    pub(crate) stalled: Option<(Lane, Duration)>,
    /// Number of this node's asks that have timed out since the last answer.
    pub(crate) expired_asks: u64,
    /// The network below the link.
    pub(crate) path: PathReading,
}
