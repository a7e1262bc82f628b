//! The lane of a node on which ractor_cluster runs.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ractor::{ActorRef, SpawnErr};
use ractor_cluster::{DEFAULT_MAX_INBOUND_FRAME_SIZE, NodeServerMessage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use umbel_actors::{SpawnError, SpawnOptions, System};
use umbel_cluster::protocol::{Identity, NodeId};
use umbel_cluster::{ByteStream, Ride, Rider, RiderError};

use crate::error::LaneError;
use crate::introduction::Introduction;
use crate::revocable::RevocableStream;
use crate::server_owner::{ServerOwner, full_name};
use crate::sessions::Sessions;

/// The identifier of the lane's protocol and of ractor_cluster's protocol version. Each end sends
/// it first, once it has removed the previous session with the other end.
const PROTOCOL_ID: [u8; 16] = *b"ractor_cluster/1";

/// Maximum time to wait for the peer's [`PROTOCOL_ID`], and then for the session to become ready.
/// This may take long if a peer has many actors to announce, or if a machine is busy.
const READY_WITHIN: Duration = Duration::from_secs(10);

/// The lane of a node on which ractor_cluster runs. See the [crate] documentation.
///
/// Cheap to clone; clones share the same lane. Pass one to
/// [`NodeBuilder::rider`](umbel_cluster::NodeBuilder::rider).
#[derive(Clone, Debug)]
pub struct RactorCluster {
    frame_bytes_max: u64,
    sessions: Arc<Sessions>,
}

impl RactorCluster {
    /// Creates a lane for one node.
    #[must_use]
    pub fn new() -> Self {
        Self { frame_bytes_max: DEFAULT_MAX_INBOUND_FRAME_SIZE, sessions: Arc::default() }
    }

    /// Sets the maximum size in bytes of a frame from a peer. A peer that sends a larger frame
    /// loses its session, so all nodes should have the same limit. Default: that of ractor_cluster,
    /// 16 MiB.
    #[must_use]
    pub fn frame_bytes_max(mut self, bytes: u64) -> Self {
        self.frame_bytes_max = bytes;
        self
    }

    /// Returns the peers with which the lane is ready, sorted by name. Their actors and process
    /// groups are known here, and those of this node there.
    #[must_use]
    pub fn ready(&self) -> Vec<NodeId> {
        self.sessions.ready()
    }

    /// Waits until the ready peers differ from `known`, which is an earlier result of
    /// [`RactorCluster::ready`]. Returns the peers that are ready now.
    pub async fn ready_changed(&self, known: &[NodeId]) -> Vec<NodeId> {
        let mut changes = self.sessions.changed();
        loop {
            let ready = self.ready();
            if ready != known {
                return ready;
            }
            // This cannot fail: `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// Returns ractor_cluster's own server, for `GetSessions` and `SubscribeToEvents`. `None`
    /// before the node has started and after it has stopped.
    ///
    /// Do not open connections with it: they would bypass certificates and fencing.
    #[must_use]
    pub fn node_server(&self) -> Option<ActorRef<NodeServerMessage>> {
        self.sessions.server()
    }
}

impl Default for RactorCluster {
    fn default() -> Self {
        Self::new()
    }
}

impl Rider for RactorCluster {
    fn start(&self, system: System, me: Identity) -> BoxFuture<'_, Result<(), RiderError>> {
        let owner = ServerOwner {
            me,
            frame_bytes_max: self.frame_bytes_max,
            sessions: self.sessions.clone(),
        };
        let options = SpawnOptions {
            name: Some("umbel.ractor_cluster".to_owned()),
            throughput: Some(NonZeroUsize::MIN),
            ..SpawnOptions::default()
        };
        async move {
            let started = system.spawn_with(options, owner, ()).await;
            started.map(drop).map_err(|why| RiderError::new(start_error(why)))
        }
        .boxed()
    }

    fn ride(&self, ride: Ride) -> BoxFuture<'static, Result<(), RiderError>> {
        let sessions = self.sessions.clone();
        async move { run_session(&sessions, ride).await.map_err(RiderError::new) }.boxed()
    }
}

/// Returns the lane's own error if the actor's start failed with one.
fn start_error(why: SpawnError) -> LaneError {
    match why {
        SpawnError::Failed(SpawnErr::StartupFailed(cause)) => match cause.downcast::<LaneError>() {
            Ok(cause) => *cause,
            Err(cause) => LaneError::System(SpawnError::Failed(SpawnErr::StartupFailed(cause))),
        },
        why => LaneError::System(why),
    }
}

/// Runs one session from its start to its end.
async fn run_session(sessions: &Arc<Sessions>, ride: Ride) -> Result<(), LaneError> {
    let Ride { mut stream, peer, link, dialled_by_us, .. } = ride;
    let slot = sessions.reserve(&peer, link).await?;
    let not_ready = |_| LaneError::NotReady(READY_WITHIN);
    timeout(READY_WITHIN, exchange_protocol_ids(&mut stream)).await.map_err(not_ready)??;
    let name = full_name(&Identity::new(slot.cluster().clone(), peer.name.clone()));
    let introduction = Introduction::new(name, dialled_by_us);
    let (stream, revoker) = RevocableStream::new(stream, introduction, slot.label().to_owned());
    slot.hand_over(stream, revoker.clone(), !dialled_by_us).await?;
    if timeout(READY_WITHIN, slot.is_ready()).await.map_err(not_ready)? {
        tracing::info!(target: "umbel", %peer, %link, "ractor_cluster is ready");
        slot.ended().await;
    }
    Err(revoker.refused().map_or(LaneError::Ended, LaneError::Introduction))
}

/// Exchanges the protocol identifiers of both ends.
async fn exchange_protocol_ids(stream: &mut Box<dyn ByteStream>) -> Result<(), LaneError> {
    stream.write_all(&PROTOCOL_ID).await.map_err(LaneError::Broken)?;
    stream.flush().await.map_err(LaneError::Broken)?;
    let mut received = [0; PROTOCOL_ID.len()];
    stream.read_exact(&mut received).await.map_err(LaneError::Broken)?;
    if received == PROTOCOL_ID { Ok(()) } else { Err(LaneError::OtherRider) }
}
