//! Anchors on other nodes.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::storage::Storage;
use umbel_actors::{Message, Reply};
use umbel_agents::BoxFuture;
use umbel_agents::trail::{Anchor, Checkpoint, TrailError, Witness};
use umbel_cluster::Node;

use crate::agents::ClusterError;

const NAME: &str = "umbel-anchors";

/// Time for a node to answer. The trail waits 10 s for two rounds, and a silent node must not use them up.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// The other nodes as an anchor: `trail.add_anchor(NodeAnchors::start(&node, storage).await?)`.
///
/// A checkpoint counts as kept if one other node has stored it, and none has refused it.
#[derive(Clone)]
pub struct NodeAnchors(Node);

type Answer = Result<Vec<Checkpoint>, String>;

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AnchorMail")]
enum Mail {
    Keep(Checkpoint, Vec<Checkpoint>, Reply<Answer>),
    Last(String, Reply<Answer>),
}

struct WitnessActor(Witness);

impl NodeAnchors {
    /// Keeps the checkpoints of other nodes in the folder `anchors`, and returns the anchor for this node's trail.
    ///
    /// # Errors
    /// Returns [`ClusterError::Anchor`] if the system has stopped, or if the node refuses the registration.
    pub async fn start(node: &Node, storage: Arc<dyn Storage>) -> Result<Self, ClusterError> {
        let witness = node.system().start(WitnessActor(Witness::new(storage)));
        let witness = witness.await.map_err(|why| ClusterError::Anchor(why.to_string()))?;
        node.register(NAME, &witness).await.map_err(|why| ClusterError::Anchor(why.to_string()))?;
        Ok(Self(node.clone()))
    }

    async fn ask_all(
        &self,
        mail: impl Fn(Reply<Answer>) -> Mail,
    ) -> Result<Vec<Vec<Checkpoint>>, TrailError> {
        let mut others = self.0.discover::<Mail>(NAME);
        others.retain(|it| it.address.node().is_some());
        let asks: Vec<_> =
            others.iter().map(|it| it.address.ask_within(ANSWER_WITHIN, &mail)).collect();
        match join_all(asks).await.into_iter().flatten().collect::<Result<Vec<_>, _>>() {
            Ok(answers) if answers.is_empty() => {
                Err(TrailError::Unavailable("no other node keeps checkpoints".into()))
            }
            other => {
                other.map_err(|why| TrailError::Unavailable(format!("another node reports: {why}")))
            }
        }
    }
}

impl Anchor for NodeAnchors {
    fn keep(
        &self,
        checkpoint: Checkpoint,
        earlier: Vec<Checkpoint>,
    ) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            self.ask_all(|reply| Mail::Keep(checkpoint.clone(), earlier.clone(), reply))
                .await
                .map(drop)
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Vec<Checkpoint>, TrailError>> {
        Box::pin(async move {
            let all = self.ask_all(|reply| Mail::Last(origin.clone(), reply)).await?;
            let mut all = all.concat();
            all.sort_by_key(|it| it.count);
            all.dedup();
            all.retain(|it| it.origin == origin && it.is_signed());
            Ok(all)
        })
    }
}

impl Actor for WitnessActor {
    type Message = Mail;

    async fn handle(&mut self, mail: Mail, _: &mut Context<Self>) -> ActorResult {
        let (answer, reply) = match mail {
            Mail::Last(origin, reply) => (self.0.last(origin).await, reply),
            Mail::Keep(checkpoint, earlier, reply) => {
                (self.0.keep(checkpoint, earlier).await.map(|()| Vec::new()), reply)
            }
        };
        reply.send(answer.map_err(|why| why.to_string()));
        Ok(())
    }
}
