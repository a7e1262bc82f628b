//! The messages of an actor that no longer holds its name.

use std::sync::Arc;

use futures_util::future::join;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::__private::owned::{Grant, Lease, Stamp};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, AskError, Exit, Message, Reply, Restart, Strategy, Supervisor};
use umbel_cluster::Node;

use crate::actors::{Order, Scout};
use crate::cluster::{Cluster, SECOND};

/// Has the holder ask its target. The answer is true if it was fenced.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Write {
    loses_grant: bool,
    reply: Reply<bool>,
}

#[derive(Clone)]
struct Holder(Address<Order>, Arc<Grant>);

impl Actor for Holder {
    type Message = Write;

    async fn handle(&mut self, write: Write, _: &mut Context<Self>) -> ActorResult {
        if write.loses_grant {
            self.1.revoke();
        }
        write.reply.send(self.0.ask(Order::Where).await == Err(AskError::Fenced));
        Ok(())
    }
}

/// Starts an actor that believes for a minute that it holds this epoch.
async fn holder(node: &Node, epoch: u64) -> Address<Write> {
    let lease = Lease::new(Instant::now());
    lease.set_end(60 * SECOND);
    let grant = Grant::new(lease, Some(Stamp { name: 7, epoch }));
    let holder = Holder(node.resolve("target").await.unwrap(), grant.clone());
    let child = node.system().supervised(epoch.to_string(), move || holder.clone());
    let address = child.handle().clone();
    address.bind(grant);
    let supervisor =
        Supervisor::new("holder", Strategy::OneForOne).child(child.restart(Restart::Temporary));
    node.system().supervise(supervisor).await.unwrap();
    address
}

async fn is_fenced(holder: &Address<Write>, loses_grant: bool) -> Result<bool, AskError> {
    holder.ask(|reply| Write { loses_grant, reply }).await
}

async fn target(cluster: &Cluster) -> Node {
    let node = cluster.node("a", &[]).await;
    node.register("target", &node.system().start(Scout(false)).await.unwrap()).await.unwrap();
    node
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_heard_a_later_holder_refuses_the_earlier_one() {
    let cluster = Cluster::new();
    let (_a, b) = (target(&cluster).await, cluster.node("b", &["a"]).await);
    let (old, new) = (holder(&b, 1).await, holder(&b, 2).await);
    for (holder, expected) in [(&old, false), (&new, false), (&old, true), (&new, false)] {
        assert_eq!(is_fenced(holder, false).await, Ok(expected));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_loses_its_grant_in_a_handler_sends_nothing_and_handles_no_more() {
    let holder = holder(&target(&Cluster::new()).await, 1).await;
    let end = holder.watch();
    assert_eq!(is_fenced(&holder, true).await, Ok(true));
    is_fenced(&holder, false).await.unwrap_err();
    assert_eq!(end.await, Exit::Failed("lease lost".into()));
}

#[tokio::test(start_paused = true)]
async fn a_lost_grant_ends_a_batch_before_its_next_message() {
    let holder = holder(&target(&Cluster::new()).await, 1).await;
    let end = holder.watch();
    let answers = join(is_fenced(&holder, true), is_fenced(&holder, false)).await;
    assert_eq!(answers, (Ok(true), Err(AskError::Closed)));
    assert_eq!(end.await, Exit::Failed("lease lost".into()));
}
