//! The requests that the report of a shutdown counts.

use std::marker::PhantomData;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Backoff, Message, RemoteMessage, Reply, Strategy, Supervisor};
use umbel_cluster::{Identity, MemoryNetwork, Node};
use umbel_services::ServiceMessage;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Plain(Reply<()>);

#[derive(Message, Serialize, Deserialize)]
#[message(remote, __addressee = Internal)]
struct Internal(Reply<()>);

struct Failing<M>(PhantomData<fn(M)>);

impl<M: Message> Actor for Failing<M> {
    type Message = M;

    async fn handle(&mut self, _: M, _: &mut Context<Self>) -> ActorResult {
        Err("planned".into())
    }
}

/// Shuts a system down while the request of another node waits for its actor's restart. Returns the number of lost messages.
async fn lost<M: RemoteMessage, T: Send + 'static>(request: fn(Reply<T>) -> M) -> u64 {
    let network = MemoryNetwork::new();
    let node = |name: &str| {
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        Node::builder().transport(network.transport(identity)).listen(name)
    };
    let host = node("host").start().await.unwrap();
    let caller = node("caller").join(["host"]).start().await.unwrap();
    let child = host.system().supervised("it", || Failing::<M>(PhantomData));
    let local = child.handle().clone();
    let child = child.backoff(Backoff::constant(MINUTE));
    host.system()
        .supervise(Supervisor::new("tree", Strategy::OneForOne).child(child))
        .await
        .unwrap();
    host.register("it", &local).await.unwrap();
    caller.resolve::<M>("it").await.unwrap();
    let remote = caller.discover::<M>("it").remove(0).address;
    assert!(remote.ask(request).await.is_err());
    sleep(MINUTE / 60).await;
    let (answer, report) = tokio::join!(remote.ask(request), async {
        sleep(MINUTE / 60).await;
        host.system().shutdown(MINUTE).await
    });
    assert!(answer.as_ref().is_err_and(AskError::was_not_handled), "{:?}", answer.err());
    report.lost_messages
}

#[tokio::test(start_paused = true)]
async fn a_request_that_a_stopped_service_refuses_is_no_lost_message() {
    assert_eq!(lost(Plain).await, 1);
    assert_eq!(lost(ServiceMessage::Figures).await, 0);
    assert_eq!(lost(Internal).await, 0);
}
