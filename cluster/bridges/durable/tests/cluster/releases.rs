//! Requests between this release and others.

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use umbel::durable::store::{SHARDS, shard_of};
use umbel::durable::{DurableError, Which};
use umbel::live::Start;
use umbel::ownership::entities::{AsyncEntity, EntityError};
use umbel::ownership::{EntityContext, EntityOptions};
use umbel::{ActorResult, Message, Reply};
use umbel_durable::__private::Outcome;

use crate::nodes::Cluster;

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

/// A holder that reports the messages of the requests that release 0.1.1 can decode.
struct OtherShard;

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Durable")]
enum ToShard {
    Request(Request, Duration, Reply<Outcome>),
    Hint,
    #[message(since = "ordered asks")]
    RequestAfter(i64, Request, Duration, Reply<Outcome>),
    #[message(since = "0.1.2")]
    Extended(Option<i64>, Request, String, Duration, Reply<Outcome>),
}

type Request = (String, String, bool, Option<(String, i64)>, u64);

impl AsyncEntity for OtherShard {
    type Key = u16;
    type Message = ToShard;
    type Resources = UnboundedSender<String>;

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self)
    }

    async fn handle(
        &mut self,
        message: ToShard,
        context: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        if let ToShard::Request((_, message, ..), _, reply) = message {
            context.resources().send(message).unwrap();
            reply.send(Outcome::Answered("1".into()));
        }
        Ok(())
    }
}

/// A holder that lacks extensions, as release 0.1.1 does.
struct EarlierShard;

#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Durable")]
enum ToEarlierShard {
    Request(Request, Duration, Reply<Outcome>),
    Hint,
    #[message(since = "ordered asks")]
    RequestAfter(i64, Request, Duration, Reply<Outcome>),
}

impl AsyncEntity for EarlierShard {
    type Key = u16;
    type Message = ToEarlierShard;
    type Resources = ();

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self)
    }

    async fn handle(
        &mut self,
        message: ToEarlierShard,
        _: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        if let ToEarlierShard::Request(.., reply) = message {
            reply.send(Outcome::Answered(r#"{"Ok":7}"#.into()));
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn if_the_holder_refuses_extensions_the_caller_reads_the_position_itself() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let options = EntityOptions::with_resources(()).shards(64);
    members[1].owned.entities_with::<EarlierShard>("durable/Visits", options).await.unwrap();
    let visits = members[0].durables.actors::<Visits>();
    let end = visits.events_of::<u64>("ada", Start::Latest(0)).started().await.unwrap();
    assert_eq!(visits.get("ada").count().with_position().await, Ok((7, end)));
}

#[tokio::test(start_paused = true)]
async fn a_holder_of_the_previous_release_gets_deletions_in_its_own_form() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let (sender, mut messages) = unbounded_channel();
    let options = EntityOptions::with_resources(sender).shards(64);
    members[1].owned.entities_with::<OtherShard>("durable/Visits", options).await.unwrap();
    let visits = members[0].durables.actors::<Visits>();
    assert_eq!(visits.purge("ada").await, Ok(()));
    assert_eq!(messages.recv().await.unwrap(), "!purge");
    assert_eq!(visits.cancel("ada", Which::One(7)).await, Ok(1));
    assert_eq!(messages.recv().await.unwrap(), "!cancel 7");
}

#[tokio::test(start_paused = true)]
async fn a_holder_purges_by_a_mark_and_by_a_command_and_refuses_an_unknown_command() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c"].map(|name| cluster.member(name))).await;
    let ada = members[1].durables.run::<Visits>().await.unwrap().get("ada");
    let shards =
        members[0].owned.find_entities::<OtherShard>("durable/Visits").await.unwrap().unwrap();
    let is_key =
        |it: &u16| umbel_ownership::__private::shard_of(it, SHARDS) == Ok(shard_of("ada").into());
    let key = (0..=u16::MAX).find(is_key).unwrap();
    let request = |message: &str| ("ada".to_owned(), message.to_owned(), false, None, 1);
    let extended = async |extensions: &str| {
        let message =
            |reply| ToShard::Extended(None, request(""), extensions.into(), WITHIN, reply);
        shards.ask(key, message).await.unwrap()
    };

    assert_eq!(ada.add().await, Ok(1));
    shards.ask(key, |reply| ToShard::Request(request("!purge"), WITHIN, reply)).await.unwrap();
    assert_eq!(ada.add().await, Ok(1));
    extended(r#"{"command": "purge", "unknown": 1}"#).await;
    assert_eq!(ada.add().await, Ok(1));
    let refused = extended(r#"{"command": "unknown"}"#).await;
    assert!(matches!(refused, Outcome::Failed(DurableError::Undecodable(_))), "{refused:?}");
    assert_eq!(ada.add().await, Ok(2));
}
