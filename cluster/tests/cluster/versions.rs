//! Links need protocol version 5. A node of release 0.1 gets none, and the operator learns what to do.

use std::time::Duration;

use tokio::time::sleep;
use umbel_actors::codec::CODEC_ID;
use umbel_cluster::observe::schema::{self, Request};
use umbel_cluster::protocol::{
    CodecId, Held, Identity, Incarnation, Lane, LinkId, NodeId, Refusal, Terms, VersionRange,
};
use umbel_cluster::{MemoryNetwork, MemoryTransport, Node, NodeBuilder, Observe, Transport};
use umbel_testkit::log::Warnings;
use umbel_testkit::until;

use crate::greeting::{Answer, greet, receive, send};

const SOON: Duration = Duration::from_secs(60);

const REMEDY: &str = "stop all old nodes, then start the new ones";

/// The versions that the releases 0.1.0, 0.1.1 and 0.1.2 offer.
const OLD: [VersionRange; 3] = [
    VersionRange { min: 1, max: 3 },
    VersionRange { min: 1, max: 4 },
    VersionRange { min: 4, max: 4 },
];

const NEW: VersionRange = VersionRange { min: 5, max: 5 };

fn transport(network: &MemoryNetwork, name: &str) -> MemoryTransport {
    network.transport(Identity::new("shop".parse().unwrap(), name.parse().unwrap()))
}

fn node(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    Node::builder().transport(transport(network, name)).listen(name).observe(Observe::new())
}

/// Returns the terms of the node `other`.
fn terms(protocol: VersionRange) -> Terms {
    Terms {
        protocol,
        codec: CodecId(CODEC_ID),
        cluster: "shop".parse().unwrap(),
        node: NodeId { name: "other".parse().unwrap(), incarnation: Incarnation(1) },
        listen: None,
    }
}

/// Dials the node `new`, and returns its answer.
async fn dial(other: &MemoryTransport, protocol: VersionRange) -> Answer {
    let hello = terms(protocol).hello(Lane::Control, LinkId(1), Held::default());
    greet(&mut other.dial("new").await.unwrap(), &hello).await
}

/// Waits until the status has the remedy, while `old` keeps meeting the node.
async fn until_status_has_remedy(new: &Node, old: impl Future<Output = ()>) {
    let observer = new.observer().unwrap();
    let has_remedy = async || {
        let line = observer.ask(&Request::get("status").to_line()).await;
        let findings = schema::Answer::parse(&line).unwrap().data.attention;
        findings.iter().any(|it| it.rule == "links_refused" && it.title.contains(REMEDY))
    };
    tokio::select! {
        () = until(SOON, "the status has the remedy", has_remedy) => {}
        () = old => unreachable!("the old node never gives up"),
    }
}

#[tokio::test(start_paused = true)]
async fn when_an_old_node_dials_it_is_refused_and_the_log_and_the_status_have_the_remedy() {
    for old in OLD {
        let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
        let new = node(&network, "new").start().await.unwrap();
        let other = transport(&network, "other");
        let dials = async {
            loop {
                let answer = dial(&other, old).await;
                let Answer::Refused(why) = answer else { panic!("{answer:?}") };
                assert_eq!(why, Refusal::Protocol { ours: NEW, yours: old });
                sleep(Duration::from_secs(1)).await;
            }
        };
        until_status_has_remedy(&new, dials).await;
        let reason = format!("supports 5, the refused one {old}: {REMEDY}");
        assert!(warnings.text().contains(&reason), "{}", warnings.text());
        assert_eq!(Vec::from_iter(new.refusals().into_keys()), ["protocol"]);
        assert!(new.peers().await.unwrap().peers.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn when_an_old_node_refuses_a_dial_the_log_and_the_status_have_the_remedy() {
    for old in OLD {
        let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
        let mut listener = transport(&network, "other").listen("other").await.unwrap();
        let new = node(&network, "new").join(["other"]).start().await.unwrap();
        let refuses = async {
            loop {
                let mut connection = listener.accept().await.unwrap().handshake().await.unwrap();
                let hello = receive(&mut connection).await;
                let why = terms(old).judge_hello(&hello, &connection.peer).unwrap_err();
                send(&mut connection, &Answer::Refused(why)).await;
            }
        };
        until_status_has_remedy(&new, refuses).await;
        let reason = format!("supports {old}, the refused one 5: {REMEDY}");
        assert!(warnings.text().contains(&reason), "{}", warnings.text());
        assert_eq!(Vec::from_iter(new.refusals().into_keys()), ["dial-protocol"]);
        let shown = new.peers().await.unwrap().seeds[0].last_error.clone().unwrap();
        assert!(shown.as_str().contains(&reason), "{shown}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_release_that_still_supports_version_5_links_with_it() {
    let network = MemoryNetwork::new();
    let _new = node(&network, "new").start().await.unwrap();
    let answer = dial(&transport(&network, "other"), VersionRange { min: 5, max: 6 }).await;
    assert!(matches!(&answer, Answer::Welcome(it) if it.protocol == 5), "{answer:?}");
}
