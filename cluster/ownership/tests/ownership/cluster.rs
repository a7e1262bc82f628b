//! A cluster in one process, with real files.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::time::sleep;
use umbel_actors::storage::DirStorage;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, MemoryTransport, Node};
use umbel_ownership::{Ownership, OwnershipBuilder};

pub(crate) const VOTERS: [&str; 3] = ["a", "b", "c"];

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) struct Cluster {
    network: MemoryNetwork,
    disks: TempDir,
}

pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) owned: Ownership,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self { network: MemoryNetwork::new(), disks: TempDir::new().unwrap() }
    }

    pub(crate) async fn of_three() -> (Self, [Member; 3]) {
        let cluster = Self::new();
        let members = cluster.members(VOTERS).await;
        (cluster, members)
    }

    pub(crate) fn disk(&self, name: &str) -> PathBuf {
        self.disks.path().join(name)
    }

    pub(crate) fn transport(&self, name: &str) -> MemoryTransport {
        self.network.transport(Identity::new("dev".parse().unwrap(), name.parse().unwrap()))
    }

    pub(crate) async fn node(&self, name: &str, seeds: &[&str]) -> Node {
        let node = Node::builder().transport(self.transport(name)).listen(name);
        node.join(seeds.iter().copied().filter(|seed| *seed != name)).start().await.unwrap()
    }

    pub(crate) async fn builder(&self, node: &Node) -> OwnershipBuilder {
        let disk = self.disk(node.id().name.as_str());
        std::fs::create_dir_all(&disk).unwrap();
        Ownership::builder(node)
            .voters(VOTERS)
            .storage(Arc::new(DirStorage::open(disk).await.unwrap()))
    }

    pub(crate) async fn members<const N: usize>(&self, names: [&str; N]) -> [Member; N] {
        let members = names.map(async |name| {
            let node = self.node(name, &VOTERS).await;
            Member { owned: self.builder(&node).await.start().await.unwrap(), node }
        });
        join_all(members).await.try_into().ok().unwrap()
    }

    pub(crate) async fn dev(&self, name: &str, seeds: &[&str]) -> Member {
        let node = self.node(name, seeds).await;
        Member { owned: Ownership::start(&node).await.unwrap(), node }
    }
}

impl Member {
    /// Ends the node without a hand-over.
    pub(crate) async fn crash(&self) {
        self.node.system().shutdown(Duration::ZERO).await;
        // A paused clock advances only when all other tasks have done their work.
        sleep(SECOND / 100).await;
    }

    pub(crate) async fn leave(&self) {
        self.node.leave(30 * SECOND).await;
    }
}

/// Waits for a condition, for at most a minute.
pub(crate) async fn until(holds: impl AsyncFnMut() -> bool) {
    umbel_testkit::until(60 * SECOND, "the condition holds", holds).await;
}
