//! Requests on their way to the holder on another node.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use umbel::durable::Home;
use umbel::live::Start;
use umbel::ownership::entities::EntityError;
use umbel::ownership::{EntityContext, EntityOptions};
use umbel::{ActorResult, Message, Reply};
use umbel_actors::TraceContext;
use umbel_durable::__private::{Outcome, Request, Scope};
use umbel_durable::Which;
use umbel_ownership::entities::AsyncEntity;

use crate::nodes::{Cluster, Member};

const WITHIN: Duration = Duration::from_secs(5);

#[derive(Default, Serialize, Deserialize)]
struct Visits(u64);

#[umbel::actor(durable)]
impl Visits {
    pub fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    pub fn count(&self) -> u64 {
        self.0
    }
}

/// A holder that reports its requests, and gives all the same outcome.
struct FakeShard;

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Durable")]
enum ToShard {
    Request(Request, Duration, Reply<Outcome>),
    Hint,
}

impl AsyncEntity for FakeShard {
    type Key = u16;
    type Message = ToShard;
    type Resources = (UnboundedSender<Request>, Outcome);

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self)
    }

    async fn handle(
        &mut self,
        message: ToShard,
        context: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        if let ToShard::Request(request, _, reply) = message {
            let (requests, outcome) = context.resources();
            requests.send(request).unwrap();
            reply.send(outcome.clone());
        }
        Ok(())
    }
}

async fn hold(member: &Member, outcome: Outcome) -> UnboundedReceiver<Request> {
    let (sender, requests) = unbounded_channel();
    let options = EntityOptions::with_resources((sender, outcome)).shards(64);
    member.owned.entities_with::<FakeShard>("durable/Visits", options).await.unwrap();
    requests
}

#[tokio::test(start_paused = true)]
async fn each_field_of_a_request_reaches_the_holder_and_its_outcome_returns_unchanged() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let full = Outcome::Full("for any reason".into());
    let mut requests = hold(&members[1], full.clone()).await;
    let trace = TraceContext::new(1, 2, 1).unwrap().with_state("a=1").unwrap();
    let nodes = members[0].owned.parts().2.unwrap();
    for trace in [None, Some(Arc::new(trace))] {
        let request = Request {
            key: "ada".into(),
            message: "[7] ".into(),
            is_tell: false,
            once: Some(("id".into(), -3)),
            token: 4,
            after: Some(5),
            trace,
            erases: Some(Scope::Mail(Which::One(-7))),
            wants_position: true,
        };
        assert_eq!(nodes.send("Visits", request.clone(), WITHIN).await, full);
        assert_eq!(requests.recv().await, Some(request));
    }
}

#[tokio::test(start_paused = true)]
async fn if_the_holder_reports_no_position_the_caller_reads_it_itself() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let _requests = hold(&members[1], Outcome::Answered(r#"{"Ok":7}"#.into())).await;
    let visits = members[0].durables.actors::<Visits>();
    let end = visits.events_of::<u64>("ada", Start::Latest(0)).started().await.unwrap();
    assert_eq!(visits.get("ada").count().with_position().await, Ok((7, end)));
}

#[tokio::test(start_paused = true)]
async fn a_purge_from_another_node_deletes_the_state() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let ada = members[1].durables.run::<Visits>().await.unwrap().get("ada");
    assert_eq!(ada.add().await, Ok(1));
    assert_eq!(members[0].durables.actors::<Visits>().purge("ada").await, Ok(()));
    assert_eq!(ada.add().await, Ok(1));
}
