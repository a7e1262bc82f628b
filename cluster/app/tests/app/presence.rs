//! Presence: one suite for a system and for nodes with TLS, and the faults of links.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, timeout};
use umbel::cluster::{
    Authority, Extension, Identity, IssueOptions, MemoryNetwork, NodeConfig, NodeId,
};
use umbel::live::{Change, FeedError, MemberId, Presence};
use umbel::{Node, System};
use umbel_testkit::{size, until};

use crate::fixture::{self, PATIENCE};

/// Two places at which members join.
enum Sites {
    System(System),
    Nodes(Node, Node),
}

impl Sites {
    async fn with_tls() -> Self {
        let authority = Authority::create("chat".parse().unwrap()).unwrap();
        let node = |name: &str| {
            let config = NodeConfig { frame_bytes_max: 4096, ..fixture::node_config() };
            let credentials =
                authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
            Node::builder()
                .credentials(credentials)
                .config(config)
                .listen("127.0.0.1:0")
                .control_thread(true)
                .hung_after(PATIENCE)
        };
        let a = node("a").start().await.unwrap();
        let b = node("b").join(a.address()).start().await.unwrap();
        assert!(a.wait_for_peers(1, PATIENCE).await && b.wait_for_peers(1, PATIENCE).await);
        Self::Nodes(a, b)
    }

    fn room<V>(&self, name: &str) -> [Presence<V>; 2] {
        match self {
            Self::System(system) => [system.presence(name), system.presence(name)],
            Self::Nodes(a, b) => [a.presence(name), b.presence(name)],
        }
    }

    async fn stop(&self) {
        match self {
            Self::System(system) => _ = system.shutdown(PATIENCE).await,
            Self::Nodes(a, b) => _ = tokio::join!(a.leave(PATIENCE), b.system().shutdown(PATIENCE)),
        }
    }

    async fn run(self, case: impl AsyncFnOnce(&Self)) {
        timeout(PATIENCE, case(&self)).await.unwrap();
        let rooms = self.room::<()>("");
        until(PATIENCE, "nothing remains", async || {
            rooms.iter().all(|it| it.entries_of_node() == 0)
        })
        .await;
        self.stop().await;
    }
}

macro_rules! suite {
    ($($case:ident,)*) => {$(
        mod $case {
            #[tokio::test]
            async fn in_a_system() {
                super::Sites::System(umbel::System::new("chat")).run(super::$case).await;
            }

            #[tokio::test]
            async fn on_two_nodes() {
                super::Sites::with_tls().await.run(super::$case).await;
            }
        }
    )*};
}

suite! {
    a_reader_gets_the_list_and_then_each_change,
    any_short_text_names_a_room,
    a_refused_join_or_value_gives_its_reason,
    versions_of_a_value_read_each_other_and_others_are_left_out,
    a_reader_that_falls_behind_gets_the_list_again,
    ten_thousand_members_share_one_list,
    each_of_many_rooms_has_its_own_members,
    feeds_end_as_interrupted_at_a_stop,
}

async fn next<V>(
    feed: &mut (impl Stream<Item = Result<Change<V>, FeedError>> + Unpin),
) -> Change<V> {
    timeout(PATIENCE, feed.next()).await.unwrap().unwrap().unwrap()
}

/// Reads a new feed until it has this number of members.
async fn gather<V: Clone>(
    feed: &mut (impl Stream<Item = Result<Change<V>, FeedError>> + Unpin),
    count: usize,
) -> BTreeMap<MemberId, V> {
    let Change::Members(first) = next(feed).await else { panic!("the first item is no list") };
    let mut members = Arc::unwrap_or_clone(first);
    while members.len() != count {
        next(feed).await.apply(&mut members);
    }
    members
}

async fn a_reader_gets_the_list_and_then_each_change(sites: &Sites) {
    let [here, there] = sites.room::<u8>("hall");
    let mut ada = here.join(1);
    let own = ada.id().to_string();
    let mut expect = async |expected: serde_json::Value| {
        let change = next(&mut ada).await;
        assert_eq!(json!(change), expected);
        assert_eq!(change, serde_json::from_value(expected).unwrap());
    };
    expect(json!({"members": {own: 1}})).await;
    let bob = there.join(2);
    let id = bob.id().to_string();
    expect(json!({"joined": {"id": id, "value": 2}})).await;
    bob.set(2).unwrap();
    bob.set(3).unwrap();
    expect(json!({"joined": {"id": id, "value": 3}})).await;
    std::thread::spawn(move || drop(bob));
    expect(json!({"left": {"id": id}})).await;
}

async fn any_short_text_names_a_room(sites: &Sites) {
    for name in ["", " ", "a/../b\n\0", "чат 💬", &"x".repeat(1024)] {
        let [here, there] = sites.room::<()>(name);
        let _member = here.join(());
        gather(&mut there.watch(), 1).await;
    }
    let [room, _] = sites.room::<()>(&"x".repeat(1025));
    assert!(room.members().await.unwrap_err().to_string().contains("more than 1024 bytes"));
    assert!(room.join(()).check().is_err() && room.watch().recv().await.is_err());
}

async fn a_refused_join_or_value_gives_its_reason(sites: &Sites) {
    let [here, there] = sites.room::<String>("hall");
    let mut refused = here.join("x".repeat(4096));
    let why = refused.check().unwrap_err();
    assert!(why.to_string().contains("more than 4096 bytes"), "{why}");
    assert_eq!(refused.set(String::new()), Err(why.clone()));
    assert_eq!(refused.recv().await, Err(why.clone()));
    assert_eq!(refused.recv().await, Ok(None));
    let member = here.join("x".repeat(4090));
    assert_eq!(member.set("x".repeat(4091)), Err(why));
    assert_eq!(gather(&mut there.watch(), 1).await[&member.id()].len(), 4090);
}

async fn versions_of_a_value_read_each_other_and_others_are_left_out(sites: &Sites) {
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        seat: u8,
    }
    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        tags: Option<Vec<Result<u8, ()>>>,
        seat: u8,
    }
    let other = sites.room("hall")[1].join(json!("no struct"));
    let mut old = sites.room("hall")[0].join(Old { seat: 1 });
    let mut new = sites.room("hall")[1].join(New { tags: Some(vec![Ok(1), Err(())]), seat: 2 });
    assert_eq!(gather(&mut old, 2).await[&new.id()], Old { seat: 2 });
    assert_eq!(gather(&mut new, 2).await[&old.id()], New { tags: None, seat: 1 });
    other.set(json!({"seat": 3})).unwrap();
    assert_eq!(next(&mut old).await, joined(other.id(), Old { seat: 3 }));
    other.set(json!({"seat": "three"})).unwrap();
    assert_eq!(next(&mut old).await, left(other.id()));
}

async fn a_reader_that_falls_behind_gets_the_list_again(sites: &Sites) {
    let [here, there] = sites.room::<u32>("hall");
    let member = there.join(0);
    let (mut slow, mut fast) = (here.watch(), here.watch());
    gather(&mut slow, 1).await;
    gather(&mut fast, 1).await;
    for value in 1..=200 {
        member.set(value).unwrap();
        assert_eq!(next(&mut fast).await, joined(member.id(), value));
    }
    assert!(here.entries_of_node() < 80);
    assert_eq!(next(&mut slow).await, Change::Members(Arc::new([(member.id(), 200)].into())));
    assert!(here.entries_of_node() < 10);
}

async fn ten_thousand_members_share_one_list(sites: &Sites) {
    let rooms = sites.room::<String>("hall");
    let mut members: Vec<_> =
        (0..10_000).map(|it| rooms[it % 2].join(format!("{it:250}"))).collect();
    let mut lists = Vec::new();
    for room in &rooms {
        gather(&mut room.watch(), members.len()).await;
    }
    for (number, member) in members.iter_mut().enumerate() {
        let Change::Members(list) = next(member).await else { panic!("the first item is no list") };
        lists.push(list);
        assert!(lists[number].len() == 10_000 && Arc::ptr_eq(&lists[number], &lists[number % 2]));
    }
    let id = members.pop().unwrap().id();
    for member in &mut members {
        assert_eq!(next(member).await, left(id));
    }
}

async fn each_of_many_rooms_has_its_own_members(sites: &Sites) {
    let join = |number: usize| sites.room(&number.to_string()).map(|it| (number, it.join(number)));
    let mut members: Vec<_> = (0..size(2000, 100_000)).flat_map(join).collect();
    for (number, member) in &mut members {
        assert!(gather(member, 2).await.values().all(|it| it == number));
    }
}

async fn feeds_end_as_interrupted_at_a_stop(sites: &Sites) {
    let rooms = sites.room::<u8>("hall");
    let readers = rooms.each_ref().map(|it| tokio::spawn(it.join(1).collect::<Vec<_>>()));
    gather(&mut rooms[0].watch(), 2).await;
    sites.stop().await;
    for (reader, room) in readers.into_iter().zip(rooms) {
        assert!(matches!(reader.await.unwrap().last(), Some(Err(FeedError::Interrupted(_)))));
        assert!(matches!(room.join(1).check(), Err(FeedError::Interrupted(_))));
    }
}

async fn start(network: &MemoryNetwork, name: &str, seed: Option<&str>) -> Node {
    let identity = Identity::new("chat".parse().unwrap(), name.parse().unwrap());
    let node = Node::builder()
        .transport(network.transport(identity))
        .listen(name)
        .join(seed)
        .start()
        .await
        .unwrap();
    assert!(node.wait_for_peers(seed.iter().len(), PATIENCE).await);
    node
}

#[tokio::test(start_paused = true)]
async fn the_first_list_of_a_new_node_has_the_members_of_its_peer_without_a_delay() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", None).await;
    let members: Vec<_> = (0..3000_u32).map(|it| a.presence("hall").join(it)).collect();
    let b = start(&network, "b", Some("a")).await;
    let began = Instant::now();
    for _ in 0..3 {
        assert_eq!(b.presence::<u32>("hall").members().await.unwrap().len(), members.len());
        assert!(b.presence::<u32>("empty").members().await.unwrap().is_empty());
    }
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_member_returns_with_its_link_and_ends_with_its_node() {
    let network = MemoryNetwork::new();
    let a = start(&network, "a", None).await;
    let b = start(&network, "b", Some("a")).await;
    let member = b.presence("hall").join(1_u8);
    let id = member.id();
    let mut feed = a.presence::<u8>("hall").watch();
    gather(&mut feed, 1).await;
    member.set(2).unwrap();
    assert!(network.sever("a") + network.sever("b") > 0);
    assert_eq!(next(&mut feed).await, left(id));
    assert_eq!(next(&mut feed).await, joined(id, 2));

    b.system().shutdown(PATIENCE).await;
    assert_eq!(next(&mut feed).await, left(id));
    let successor = start(&network, "b", Some("a")).await.presence("hall").join(3_u8);
    assert_ne!(successor.id(), id);
    assert_eq!(next(&mut feed).await, joined(successor.id(), 3));
}

#[tokio::test(start_paused = true)]
async fn a_malformed_packet_ends_only_its_link() {
    struct Malformed;
    impl Extension for Malformed {
        fn name(&self) -> &str {
            "umbel.presence.1"
        }
        fn peer_up(&self, _: &NodeId) {}
        fn peer_down(&self, _: &NodeId) {}
        fn heard(&self, _: &NodeId, _: Vec<u8>) {}
    }
    let network = MemoryNetwork::new();
    let a = start(&network, "a", None).await;
    let b = start(&network, "b", Some("a")).await;
    let member = b.presence("hall").join(());
    let mut feed = a.presence::<()>("hall").watch();
    gather(&mut feed, 1).await;
    b.extend(Arc::new(Malformed)).await.unwrap().send(&a.id(), vec![9; 9]).unwrap();
    assert_eq!(next(&mut feed).await, left(member.id()));
    assert_eq!(next(&mut feed).await, joined(member.id(), ()));
}

#[tokio::test]
async fn an_application_has_the_rooms_of_its_node() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("chat", folder.path(), "").start().await.unwrap();
    let _member = app.presence("hall").join(());
    gather(&mut app.node().presence::<()>("hall").watch(), 1).await;
    assert!(app.shutdown(PATIENCE).await.is_clean());
}

fn joined<V: Serialize + DeserializeOwned>(id: MemberId, value: V) -> Change<V> {
    serde_json::from_value(json!({ "joined": { "id": id, "value": value } })).unwrap()
}

fn left<V: DeserializeOwned>(id: MemberId) -> Change<V> {
    serde_json::from_value(json!({ "left": { "id": id } })).unwrap()
}
