//! Recipients that travel to another node, and subscriptions as streams.

use std::time::Duration;

use futures_util::StreamExt;
use serde::{Deserialize, Serialize};
use umbel_actors::testing::TestProbe;
use umbel_actors::{Address, AskError, Exit, Message, Recipient, Reply, TellError};
use umbel_cluster::Node;
use umbel_testkit::cluster::Cluster;

#[derive(Message, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[message(remote)]
struct Price(u64);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Limit(Reply<u64>);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Subscribe(Recipient<Price>, Recipient<Limit>);

/// The messages of a subscriber, which do not cross nodes.
#[derive(Message)]
enum Trader {
    Price(Price),
    Limit(Limit),
}

async fn nodes() -> [Node; 2] {
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    [cluster.node("b", Some(&a)).await, a]
}

/// Returns a probe on the node `on`, and its address on the node `from`.
async fn probe(on: &Node, from: &Node) -> (TestProbe<Subscribe>, Address<Subscribe>) {
    let (probe, name) = (TestProbe::new(on.system()), on.id().name.to_string());
    on.register(&name, probe.address()).await.unwrap();
    (probe, from.resolve(&name).await.unwrap())
}

#[tokio::test]
async fn another_node_tells_asks_and_watches_an_actor_through_its_recipients() {
    let [a, b] = nodes().await;
    let ((mut feed, to_feed), (mut home, to_home)) = (probe(&b, &a).await, probe(&a, &b).await);
    let mut trader = TestProbe::new(a.system());
    let recipients =
        |to: &Address<Trader>| Subscribe(to.recipient(Trader::Price), to.recipient(Trader::Limit));
    for _ in 0..2 {
        to_feed.tell(recipients(trader.address())).await.unwrap();
    }
    let (Subscribe(prices, limit), again) =
        (feed.recv().await.unwrap(), feed.recv().await.unwrap());
    assert_eq!(prices, again.0, "all recipients with one function share their export");

    prices.tell(Price(7)).await.unwrap();
    let (answer, ()) = tokio::join!(limit.ask(Limit), async {
        assert!(matches!(trader.recv().await, Some(Trader::Price(Price(7)))));
        let Some(Trader::Limit(Limit(reply))) = trader.recv().await else { panic!("no request") };
        reply.send(100);
    });
    assert_eq!(answer, Ok(100));

    to_home.tell(again).await.unwrap();
    let Subscribe(back_home, _) = home.recv().await.unwrap();
    assert_eq!(back_home, recipients(trader.address()).0);
    back_home.try_tell(Price(8)).unwrap();
    assert!(matches!(trader.try_recv(), Some(Trader::Price(Price(8)))));

    let ended = prices.watch();
    drop(trader);
    assert!(matches!(ended.await, Exit::Stopped | Exit::NoSuchActor));
}

#[tokio::test]
async fn a_recipient_whose_function_captures_a_value_does_not_travel() {
    let [a, b] = nodes().await;
    let ((_feed, to_feed), trader) = (probe(&b, &a).await, TestProbe::new(a.system()));
    let fee = a.system().random();
    let prices = trader.address().recipient(move |Price(it)| Trader::Price(Price(it ^ fee)));
    let sent = to_feed.tell(Subscribe(prices, trader.address().recipient(Trader::Limit))).await;
    let Err(why @ TellError::Unencodable { .. }) = sent else { panic!("{sent:?}") };
    assert!(why.to_string().contains("captures nothing"), "{why}");
}

#[tokio::test]
async fn a_subscription_is_a_stream_that_ends_when_its_node_has_left() {
    let node = Cluster::new().node("a", None).await;
    let topic = node.topic::<Price>("prices").unwrap();
    let prices = topic.subscribe().unwrap();
    topic.publish(Price(7)).await.unwrap();
    node.leave(Duration::from_secs(10)).await;
    assert_eq!(prices.collect::<Vec<_>>().await, [Price(7)]);
}

#[tokio::test]
async fn when_a_recipients_function_drops_the_reply_the_remote_caller_learns_it() {
    let [a, b] = nodes().await;
    let (mut feed, to_feed) = probe(&b, &a).await;
    let trader = TestProbe::new(a.system());
    let prices = trader.address().recipient(Trader::Price);
    let deaf = trader.address().recipient(|_: Limit| Trader::Price(Price(0)));
    to_feed.tell(Subscribe(prices, deaf)).await.unwrap();
    let Subscribe(_, deaf) = feed.recv().await.unwrap();
    assert_eq!(deaf.ask(Limit).await, Err(AskError::Dropped));
}
