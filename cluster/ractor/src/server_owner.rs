//! The actor that owns ractor_cluster's `NodeServer`.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use ractor::{Actor, ActorProcessingErr, ActorRef, SpawnErr, SupervisionEvent};
use ractor_cluster::node::NodeConnectionMode;
use ractor_cluster::{NodeServer, NodeServerMessage};
use umbel_actors::Message;
use umbel_cluster::protocol::Identity;

use crate::closed_listener;
use crate::error::LaneError;
use crate::sessions::Sessions;

/// The name of `NodeServer` in ractor's registry. The registry is global to the process, so a
/// second node in the same process finds the name taken.
const NAME: &str = "umbel.ractor_cluster";

/// Maximum time for all sessions to end, and then for their server to stop.
const STOP_WITHIN: Duration = Duration::from_secs(1);

/// Owns `NodeServer`: starts it, restarts it if it stops, and stops it with the node's system.
pub(crate) struct ServerOwner {
    pub(crate) me: Identity,
    pub(crate) frame_bytes_max: u64,
    pub(crate) sessions: Arc<Sessions>,
}

/// The actor receives no messages.
#[derive(Message)]
pub(crate) enum Never {}

pub(crate) struct OwnedServer {
    server: ActorRef<NodeServerMessage>,
    sessions: Arc<Sessions>,
}

impl Drop for OwnedServer {
    /// This is not in `post_stop`, because that does not run if the actor is killed. The server
    /// stops in that case too.
    fn drop(&mut self) {
        self.sessions.server_stopped();
    }
}

impl ServerOwner {
    async fn serve(
        &self,
        myself: &ActorRef<Never>,
    ) -> Result<ActorRef<NodeServerMessage>, LaneError> {
        let Identity { cluster, node } = &self.me;
        // The cookie is not a secret: all nodes of a cluster need the same one, and certificates
        // decide which nodes may connect. The mode is isolated, because transitive sessions would
        // bypass Umbel's links and use plain text.
        let server = NodeServer::new(
            0,
            format!("umbel://{cluster}"),
            node.to_string(),
            host_name(&self.me),
            Some(closed_listener::refuse_all()),
            Some(NodeConnectionMode::Isolated),
        )
        .with_listen_addr(IpAddr::V4(Ipv4Addr::LOCALHOST))
        .with_max_inbound_frame_size(self.frame_bytes_max);
        let started =
            Actor::spawn_linked(Some(NAME.to_owned()), server, (), myself.get_cell()).await;
        let (server, _) = started.map_err(|why| match why {
            SpawnErr::ActorAlreadyRegistered(_) => LaneError::Taken,
            why => LaneError::NodeServer(why),
        })?;
        let subscribe = NodeServerMessage::SubscribeToEvents {
            id: NAME.to_owned(),
            subscription: Box::new(self.sessions.clone().events()),
        };
        server.cast(subscribe).map_err(|_| LaneError::NotRunning)?;
        self.sessions.serve(server.clone(), self.me.cluster.clone());
        Ok(server)
    }
}

impl Actor for ServerOwner {
    type Msg = Never;
    type State = OwnedServer;
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Never>,
        (): (),
    ) -> Result<OwnedServer, ActorProcessingErr> {
        let server = self.serve(&myself).await?;
        Ok(OwnedServer { server, sessions: self.sessions.clone() })
    }

    async fn post_stop(
        &self,
        _: ActorRef<Never>,
        owned: &mut OwnedServer,
    ) -> Result<(), ActorProcessingErr> {
        // Sessions that end by themselves remove their entries from ractor's registry.
        let ended = tokio::time::timeout(STOP_WITHIN, self.sessions.end_all());
        let _ = ended.await;
        let _ = owned.server.stop_and_wait(None, Some(STOP_WITHIN)).await;
        Ok(())
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<Never>,
        event: SupervisionEvent,
        owned: &mut OwnedServer,
    ) -> Result<(), ActorProcessingErr> {
        if let SupervisionEvent::ActorTerminated(actor, ..)
        | SupervisionEvent::ActorFailed(actor, _) = event
            && actor.get_id() == owned.server.get_id()
        {
            tracing::error!(target: "umbel", "ractor_cluster's NodeServer has stopped; restarting it");
            self.sessions.server_stopped();
            owned.server = self.serve(&myself).await?;
        }
        Ok(())
    }
}

/// Returns the name of a node in ractor_cluster: `name@host`, with a separate host for each node.
/// Otherwise two nodes on one host that happen to use the same port would each take the other for
/// itself.
pub(crate) fn full_name(node: &Identity) -> String {
    format!("{}@{}", node.node, host_name(node))
}

fn host_name(node: &Identity) -> String {
    format!("{}.{}", node.node, node.cluster)
}
