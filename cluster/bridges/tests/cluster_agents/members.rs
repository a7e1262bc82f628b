//! Nodes for the tests: some host agents, and some only hold their shards.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use umbel_actors::{Message, Reply};
use umbel_agents::{AgentsBuilder, FileSessions};
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node};
use umbel_ownership::{Entities, Entity, EntityContext, EntityOptions, Ownership};
use umbel_testkit::agents::*;

/// The request to an agent, as it is on a link.
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AgentMail")]
pub(crate) struct Mail(pub(crate) String, pub(crate) Reply<String>);

type Answering = Arc<dyn Fn(String, String) -> BoxFuture<'static, String> + Send + Sync>;

/// The entity of a member that holds the shards of agents, but runs other code.
#[derive(Default)]
pub(crate) struct Stranger(Option<Answering>);

impl Entity for Stranger {
    type Key = String;
    type Message = Mail;

    fn handle(&mut self, Mail(order, reply): Mail, context: &mut EntityContext<'_, Self>) {
        let answer = self.0.as_ref().unwrap()(context.key().clone(), order);
        tokio::spawn(async move { reply.send(answer.await) });
    }
}

pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) ownership: Ownership,
    pub(crate) place: Place,
}

impl Member {
    /// Starts a node. The one that is called `a` comes first, and is the voter.
    pub(crate) async fn start(network: &MemoryNetwork, name: &str) -> Self {
        let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        Self::of(node.join(Some("a").filter(|it| *it != name)).start().await.unwrap()).await
    }

    pub(crate) async fn of(node: Node) -> Self {
        let place = Place { system: node.system().clone(), ..Place::new().await };
        let ownership = Ownership::builder(&node).voters(["a"]).storage(place.storage.clone());
        Self { ownership: ownership.start().await.unwrap(), node, place }
    }

    /// Starts agents with sessions of their own, so a test must not depend on a session that moves.
    pub(crate) async fn host(&self, builder: AgentsBuilder) -> ClusterAgents {
        let sessions = FileSessions::new(self.place.storage.clone()).await.unwrap();
        ClusterAgents::start(&self.node, &self.ownership, builder.sessions(sessions)).await.unwrap()
    }

    /// Holds shards of agents, and answers each request by a function of the agent's name and the request.
    pub(crate) async fn pose(
        &self,
        answer: impl Fn(String, String) -> BoxFuture<'static, String> + Send + Sync + 'static,
    ) -> Entities<Stranger> {
        let answer: Answering = Arc::new(answer);
        let options =
            EntityOptions::new().prepare(move |it: &mut Stranger| it.0 = Some(answer.clone()));
        self.ownership.entities_with("umbel-agents", options).await.unwrap()
    }
}
