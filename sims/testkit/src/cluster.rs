//! Nodes in one process that are linked over mutual TLS, with their own certificate authority.

use std::time::Duration;

use umbel_cluster::{Authority, IssueOptions, Node, NodeConfig};

pub struct Cluster(Authority);

impl Cluster {
    pub fn new() -> Self {
        Self(Authority::create("shop".parse().unwrap()).unwrap())
    }

    pub async fn node(&self, name: &str, join: Option<&Node>) -> Node {
        let credentials = self.0.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
        let join = join.and_then(Node::address);
        let node = Node::builder().credentials(credentials).listen("127.0.0.1:0").join(join);
        node.control_thread(true).start().await.unwrap()
    }
}

/// Returns a configuration in which no link and no handshake times out during a test.
pub fn patient() -> NodeConfig {
    let day = Duration::from_secs(24 * 3600);
    let mut config = NodeConfig { handshake_deadline: day, ..NodeConfig::default() };
    config.peers.silence_max = day;
    config
}
