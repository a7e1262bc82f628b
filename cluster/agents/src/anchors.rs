//! Anchors on other nodes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::storage::Storage;
use umbel_actors::{Message, Reply};
use umbel_agents::BoxFuture;
use umbel_agents::trail::{Anchor, Checkpoint, FolderAnchor, TrailError};
use umbel_cluster::Node;

use crate::ClusterError;

const NAME: &str = "umbel-anchors";

/// Maximum number of trails that one process anchors.
const ORIGINS_MAX: usize = 4096;

/// The other nodes as an anchor: `trail.add_anchor(NodeAnchors::start(&node, storage).await?)`.
///
/// A checkpoint counts as kept if one other node has stored it, and none has refused it.
#[derive(Clone)]
pub struct NodeAnchors(Node);

type Answer = Result<Option<Checkpoint>, String>;

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AnchorMail")]
enum Mail {
    Keep(Checkpoint, Reply<Answer>),
    Last(String, Reply<Answer>),
}

struct Witness {
    folder: FolderAnchor,
    origins: BTreeSet<String>,
}

impl NodeAnchors {
    /// Keeps the checkpoints of other nodes in the folder `anchors`, and returns the anchor for this node's trail.
    pub async fn start(node: &Node, storage: Arc<dyn Storage>) -> Result<Self, ClusterError> {
        let witness = node
            .system()
            .start(Witness { folder: FolderAnchor(storage), origins: BTreeSet::new() });
        let witness = witness.await.map_err(|why| ClusterError::Anchor(why.to_string()))?;
        node.register(NAME, &witness).await.map_err(|why| ClusterError::Anchor(why.to_string()))?;
        Ok(Self(node.clone()))
    }

    async fn ask_all(
        &self,
        mail: impl Fn(Reply<Answer>) -> Mail,
    ) -> Result<Vec<Option<Checkpoint>>, TrailError> {
        let mut others = self.0.discover::<Mail>(NAME);
        others.retain(|it| it.address.node().is_some());
        let asks: Vec<_> = others.iter().map(|it| it.address.ask(&mail)).collect();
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
    fn keep(&self, checkpoint: Checkpoint) -> BoxFuture<'_, Result<(), TrailError>> {
        Box::pin(async move {
            self.ask_all(|reply| Mail::Keep(checkpoint.clone(), reply)).await.map(drop)
        })
    }

    fn last(&self, origin: String) -> BoxFuture<'_, Result<Option<Checkpoint>, TrailError>> {
        Box::pin(async move {
            let all = self.ask_all(|reply| Mail::Last(origin.clone(), reply)).await?;
            Ok(all
                .into_iter()
                .flatten()
                .filter(|it| it.origin == origin && it.is_signed())
                .max_by_key(|it| it.count))
        })
    }
}

impl Actor for Witness {
    type Message = Mail;

    async fn handle(&mut self, mail: Mail, _: &mut Context<Self>) -> ActorResult {
        match mail {
            Mail::Last(origin, reply) => {
                reply.send(self.folder.last(origin).await.map_err(|why| why.to_string()))
            }
            Mail::Keep(it, reply)
                if self.origins.len() >= ORIGINS_MAX && !self.origins.contains(&it.origin) =>
            {
                reply.send(Err(format!("it already anchors {ORIGINS_MAX} trails")));
            }
            Mail::Keep(checkpoint, reply) => {
                let kept = self.folder.keep(checkpoint.clone()).await;
                self.origins.extend(kept.is_ok().then_some(checkpoint.origin));
                reply.send(kept.map(|()| None).map_err(|why| why.to_string()));
            }
        }
        Ok(())
    }
}
