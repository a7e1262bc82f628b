//! The messages of an actor that no longer holds its name.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::owned::{Grant, Lease, Stamp};
use umbel_actors::ractor::{self, ActorRef};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{
    Address, AskError, Exit, Message, Reply, Restart, Strategy, Supervisor, System,
};
use umbel_cluster::Node;
use umbel_ownership::{Ownable, Ownership};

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

/// Lets its lease lapse in the middle of a handler, and then tells its target to stop.
#[derive(Clone)]
struct Paused(Address<Order>, Arc<Lease>);

impl Paused {
    async fn write(&self, write: Write) -> ActorResult {
        if write.loses_grant {
            self.1.set_end(Duration::ZERO);
            self.0.tell(Order::Stop).await?;
        }
        write.reply.send(!self.1.is_valid());
        Ok(())
    }
}

impl Actor for Paused {
    type Message = Write;

    async fn handle(&mut self, write: Write, _: &mut Context<Self>) -> ActorResult {
        self.write(write).await
    }
}

impl ractor::Actor for Paused {
    type Msg = Write;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Write>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Write>, write: Write, (): &mut ()) -> ActorResult {
        self.write(write).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_to_or_from_a_frozen_actor_of_either_trait_waits_for_the_thaw() {
    for is_simple in [true, false] {
        let (system, lease) = (System::new("a"), Lease::freezing(Instant::now()));
        let target = system.start(Scout(false)).await.unwrap();
        let actor = Paused(target.clone(), lease.clone());
        let child = match is_simple {
            true => Ownable::declare(&system, "x".into(), move || actor.clone()),
            false => Ownable::declare(&system, "x".into(), move || (actor.clone(), ())),
        };
        let holder = child.handle().clone();
        holder.bind(Grant::new(lease.clone(), None));
        lease.set_end(60 * SECOND);
        system.supervise(Supervisor::new("x", Strategy::OneForOne).child(child)).await.unwrap();
        let thaw = async || {
            sleep(SECOND).await;
            assert!(!target.is_gone());
            lease.set_end(60 * SECOND);
        };
        lease.set_end(Duration::ZERO);
        assert_eq!(join(is_fenced(&holder, false), thaw()).await.0, Ok(false));
        assert_eq!(join(is_fenced(&holder, true), thaw()).await.0, Ok(false));
        target.until_gone().await;
    }
}

/// Links a child of its own type if its argument is true.
struct Parent;

impl ractor::Actor for Parent {
    type Msg = Write;
    type State = ();
    type Arguments = bool;

    async fn pre_start(&self, myself: ActorRef<Write>, links: bool) -> ActorResult {
        if links {
            link_child(&myself);
        }
        Ok(())
    }
}

fn link_child(parent: &ActorRef<Write>) {
    ractor::ActorRuntime::spawn_linked_instant(None, Parent, false, parent.get_cell()).unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_singleton_ends_with_the_lease_only_with_a_linked_child_or_without_a_time_to_freeze() {
    for (links, seconds, ends) in [(false, 60, false), (true, 60, true), (false, 0, true)] {
        let cluster = Cluster::new();
        let (a, b) = (cluster.dev("a", &[]).await, cluster.node("b", &["a"]).await);
        let owned = Ownership::builder(&b).freeze_max(seconds * SECOND).start().await.unwrap();
        let end = owned.singleton("one", move || (Parent, links)).await.unwrap().watch();
        sleep(2 * SECOND).await;
        a.crash().await;
        let exit = timeout(21 * SECOND / 4, end).await.ok();
        assert_eq!(exit, ends.then(|| Exit::Failed("lease lost".into())), "{links} {seconds}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_reports_the_actors_that_the_end_of_the_last_session_has_killed() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.dev("a", &[]).await, cluster.node("b", &["a"]).await);
    let owned = Ownership::builder(&b).freeze_max(SECOND).start().await.unwrap();
    let _one = owned.singleton("one", || (Parent, false)).await.unwrap();
    sleep(2 * SECOND).await;
    a.crash().await;
    sleep(20 * SECOND).await;
    let report = b.leave(10 * SECOND).await;
    assert!(report.to_string().contains("killed with the lease"), "{report}");
}
