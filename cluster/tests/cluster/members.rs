//! The members of a cluster as users see them, and the sources of nodes to join.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_cluster::protocol::{Endpoint, Identity, MemberState};
use umbel_cluster::{
    Authority, Dns, IssueOptions, MemberChange, MemoryNetwork, Node, NodeBuilder, SeedSource,
    StartError,
};
use umbel_testkit::log::Warnings;

const SOON: Duration = Duration::from_secs(30);

fn builder(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
    crate::builder().transport(network.transport(identity)).listen(name)
}

fn names(node: &Node) -> Vec<String> {
    node.members().iter().map(|event| event.member.node.name.to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_member_is_listed_with_its_roles_version_and_endpoint() {
    let network = MemoryNetwork::new();
    let a = builder(&network, "a").start().await.unwrap();
    let b = builder(&network, "b").join(["a"]).role("intake").version("1.4.2");
    let b = b.start().await.unwrap();
    assert!(a.wait_for_members(1, SOON).await);
    let seen = &a.members()[0];
    assert_eq!((&seen.member.node, seen.state), (&b.id(), MemberState::Alive));
    let profile = &seen.member.profile;
    assert!(profile.has_role("intake") && !profile.has_role("other"));
    assert_eq!((profile.program(), profile.roles().collect::<Vec<_>>()), ("1.4.2", vec!["intake"]));
    assert_eq!(profile.endpoint().map(Endpoint::as_str), Some("b"));
}

#[tokio::test(start_paused = true)]
async fn too_many_roles_or_a_long_version_are_refused() {
    let network = MemoryNetwork::new();
    let many = (0..9).fold(builder(&network, "a"), |node, role| node.role(role.to_string()));
    let refused = many.start().await.unwrap_err();
    assert!(matches!(refused, StartError::Profile(_)), "{refused}");
    assert!(refused.to_string().contains("at most 8 roles"), "{refused}");
    let long = builder(&network, "a").version("v".repeat(64)).start().await.unwrap_err();
    assert!(matches!(long, StartError::Profile(_)), "{long}");
}

#[tokio::test(start_paused = true)]
async fn a_member_watch_reports_the_current_members_and_then_each_change() {
    let network = MemoryNetwork::new();
    let a = builder(&network, "a").start().await.unwrap();
    let b = builder(&network, "b").join(["a"]).start().await.unwrap();
    assert!(a.wait_for_members(1, SOON).await);
    let mut changes = Box::pin(a.watch_members().into_stream());
    let mut next = async || match changes.next().await {
        Some(MemberChange::Is(event)) => (event.member.node, event.state),
        other => panic!("{other:?}"),
    };
    assert_eq!(next().await, (b.id(), MemberState::Alive));
    let left = b.id();
    b.leave(Duration::from_secs(1)).await;
    assert_eq!(next().await, (left, MemberState::Left));
    assert!(a.members().is_empty());
    let again = builder(&network, "b").join(["a"]).start().await.unwrap();
    assert_eq!(next().await, (again.id(), MemberState::Alive));
}

#[derive(Message)]
struct Note(MemberChange);

struct Recorder(tokio::sync::mpsc::UnboundedSender<MemberChange>);

impl Actor for Recorder {
    type Message = Note;

    async fn handle(&mut self, Note(change): Note, _: &mut Context<Self>) -> ActorResult {
        Ok(self.0.send(change)?)
    }
}

#[tokio::test(start_paused = true)]
async fn the_members_topic_can_be_forwarded_to_an_actor() {
    let network = MemoryNetwork::new();
    let a = builder(&network, "a").start().await.unwrap();
    let (sender, mut changes) = tokio::sync::mpsc::unbounded_channel();
    let recorder = a.system().start(Recorder(sender)).await.unwrap();
    let _forwarding = a.members_topic().forward(&recorder, Note);
    let b = builder(&network, "b").join(["a"]).start().await.unwrap();
    let Some(MemberChange::Is(event)) = changes.recv().await else { panic!() };
    assert_eq!(event.member.node, b.id());
}

#[tokio::test(start_paused = true)]
async fn nodes_with_the_same_list_of_seeds_link_without_a_warning() {
    let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
    let a = builder(&network, "a").join(["a", "b"]).start().await.unwrap();
    let _b = builder(&network, "b").join(["a", "b"]).start().await.unwrap();
    assert!(a.wait_for_members(1, SOON).await);
    tokio::time::sleep(SOON).await;
    assert_eq!(warnings.text(), "");
}

#[tokio::test]
async fn a_node_joins_through_a_dns_name() {
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let issue = |name: &str| authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
    let a = crate::builder().credentials(issue("a")).listen("127.0.0.1:0").start().await.unwrap();
    let (_, port) =
        a.address().unwrap().rsplit_once(':').map(|(a, b)| (a.to_owned(), b.to_owned())).unwrap();
    let b = crate::builder().credentials(issue("b")).listen("127.0.0.1:0");
    let b = b.discover(Dns::new(format!("localhost:{port}"))).start().await.unwrap();
    assert!(b.wait_for_members(1, SOON).await);
    assert_eq!(names(&b), ["a"]);
}

/// A source that returns one scripted result after the other, and then the last one for ever.
#[derive(Debug)]
struct Script(Arc<Mutex<VecDeque<io::Result<Vec<&'static str>>>>>);

impl SeedSource for Script {
    async fn seeds(&self) -> io::Result<Vec<Endpoint>> {
        let mut script = self.0.lock().unwrap();
        let result = match script.pop_front() {
            Some(Ok(result)) if script.is_empty() => {
                script.push_back(Ok(result.clone()));
                Ok(result)
            }
            result => result.unwrap(),
        };
        Ok(result?.into_iter().map(|seed| seed.parse().unwrap()).collect())
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_is_queried_again_and_seeds_it_no_longer_returns_are_removed() {
    let network = MemoryNetwork::new();
    let _b = builder(&network, "b").start().await.unwrap();
    let _c = builder(&network, "c").start().await.unwrap();
    let script = [Err(io::Error::other("not yet")), Ok(vec!["b", "gone"]), Ok(vec!["b", "c"])];
    let script = Script(Arc::new(Mutex::new(script.into_iter().collect())));
    let a = builder(&network, "a").join(["fixed"]).discover(script).start().await.unwrap();
    let seeds = async || {
        let seeds = a.peers().await.unwrap().seeds;
        seeds.iter().map(|seed| seed.endpoint.to_string()).collect::<Vec<_>>()
    };
    assert!(a.wait_for_members(1, SOON).await);
    assert_eq!(seeds().await, ["b", "fixed", "gone"]);
    assert!(a.wait_for_members(2, Duration::from_secs(60)).await);
    assert_eq!(
        (names(&a), seeds().await),
        (vec!["b".into(), "c".into()], vec!["b".into(), "c".into(), "fixed".into()])
    );
}

#[tokio::test(start_paused = true)]
async fn two_nodes_that_do_not_listen_are_reported_as_out_of_reach() {
    let network = MemoryNetwork::new();
    let node = async |name: &str| {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        let node = crate::builder().transport(network.transport(identity));
        let node = if name == "server" { node.listen(name) } else { node.join(["server"]) };
        node.start().await.unwrap()
    };
    let (server, first, second) = (node("server").await, node("first").await, node("second").await);
    assert!(server.wait_for_peers(2, SOON).await);
    for (node, other) in [(&first, &second), (&second, &first)] {
        let found = async || !node.members_out_of_reach().is_empty();
        umbel_testkit::until(SOON, "a member is out of reach", found).await;
        assert_eq!(node.members_out_of_reach()[0].member.node, other.id());
        let topic = node.topic::<News>("news").unwrap();
        assert_eq!(topic.publish(News).await.unwrap().nodes_not_linked, 1);
    }
    assert!(server.members_out_of_reach().is_empty());
}

#[derive(Clone, umbel_actors::Message, serde::Serialize, serde::Deserialize)]
#[message(remote)]
struct News;

#[tokio::test(start_paused = true)]
async fn among_ten_nodes_a_killed_one_is_down_everywhere_within_eight_seconds() {
    let network = MemoryNetwork::new();
    let mut nodes = vec![builder(&network, "n0").start().await.unwrap()];
    for number in 1..10 {
        nodes.push(builder(&network, &format!("n{number}")).join(["n0"]).start().await.unwrap());
    }
    for node in &nodes {
        assert!(node.wait_for_peers(9, SOON).await);
    }
    let killed = nodes.pop().unwrap();
    killed.system().shutdown(Duration::ZERO).await;
    tokio::time::sleep(Duration::from_secs(8)).await;
    for node in &nodes {
        let members = node.peers().await.unwrap().members;
        let seen = members.iter().find(|it| it.member.node == killed.id());
        assert_eq!(seen.map(|it| it.state), Some(MemberState::Down), "{node:?}");
    }
}
