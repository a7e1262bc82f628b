//! Links need protocol version 4, and both ends learn why an older node gets none.

use std::time::Duration;

use umbel_actors::codec::CODEC_ID;
use umbel_cluster::{MemoryNetwork, MemoryTransport, Node, NodeBuilder, NodeConfig, Transport};
use umbel_protocol::{
    CodecId, Held, Identity, Incarnation, Lane, LinkId, NodeId, Terms, VersionRange,
};
use umbel_testkit::log::Warnings;
use umbel_testkit::until;

use crate::greeting::{Answer, greet, receive, send};

const SOON: Duration = Duration::from_secs(60);

fn transport(network: &MemoryNetwork, name: &str) -> MemoryTransport {
    network.transport(Identity::new("shop".parse().unwrap(), name.parse().unwrap()))
}

fn node(network: &MemoryNetwork, name: &str) -> NodeBuilder {
    Node::builder().transport(transport(network, name)).listen(name)
}

/// Returns the terms of the node `old`, whose latest version is `max`.
fn terms(max: u16) -> Terms {
    Terms {
        protocol: VersionRange { min: 1, max },
        codec: CodecId(CODEC_ID),
        cluster: "shop".parse().unwrap(),
        node: NodeId { name: "old".parse().unwrap(), incarnation: Incarnation(1) },
        listen: None,
    }
}

#[tokio::test(start_paused = true)]
async fn when_an_older_node_dials_both_ends_get_the_versions_and_the_remedy() {
    for old in [1, 2, 3].map(terms) {
        let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
        let new = node(&network, "new").start().await.unwrap();
        let mut connection = transport(&network, "old").dial("new").await.unwrap();
        let hello = old.hello(Lane::Control, LinkId(1), Held::default());
        let answer = greet(&mut connection, &hello).await;
        let Answer::Refused(why) = answer else { panic!("{answer:?}") };
        let reason = format!("supports 4, the refused one {}: upgrade the older", old.protocol);
        assert!(why.to_string().contains(&reason), "{why}");
        assert!(warnings.text().contains(&reason), "{}", warnings.text());
        assert_eq!(new.refusals().get("protocol"), Some(&1));
    }
}

#[tokio::test(start_paused = true)]
async fn when_an_older_node_is_dialled_both_ends_get_the_versions_and_the_remedy() {
    for old in [1, 2, 3].map(terms) {
        let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
        let mut listener = transport(&network, "old").listen("old").await.unwrap();
        let new = node(&network, "new").join(["old"]).start().await.unwrap();
        let mut connection = listener.accept().await.unwrap().handshake().await.unwrap();
        let hello = receive(&mut connection).await;
        let why = old.judge_hello(&hello, &connection.peer).unwrap_err();
        let reason = format!("supports {}, the refused one 4: upgrade the older", old.protocol);
        assert!(why.to_string().contains(&reason), "{why}");
        send(&mut connection, &Answer::Refused(why)).await;
        until(SOON, "the reason is logged", async || warnings.text().contains(&reason)).await;
        let shown = new.peers().await.unwrap().seeds[0].last_error.clone().unwrap();
        assert!(shown.as_str().contains(&reason), "{shown}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_set_to_an_older_version_warns_and_links_with_the_current_one() {
    let (network, warnings) = (MemoryNetwork::new(), Warnings::record());
    let a = node(&network, "a").start().await.unwrap();
    assert!(!warnings.text().contains("protocol_max"));
    let config = NodeConfig { protocol_max: 3, ..NodeConfig::default() };
    let _b = node(&network, "b").config(config).join(["a"]).start().await.unwrap();
    assert!(warnings.text().contains("`protocol_max` is 3"), "{}", warnings.text());
    assert!(a.wait_for_peers(1, SOON).await);
}
