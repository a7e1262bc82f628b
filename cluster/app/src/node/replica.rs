//! A node that has only a database and a secret. It names itself, finds its address and issues its certificate.

mod address;

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use umbel_actors::{Clock, WallClock};
use umbel_cluster::__private::SecretRoots;
use umbel_cluster::{ClusterName, Node, NodeBuilder, NodeConfig, NodeName};

use crate::error::AppError;
use crate::settings::Settings;

/// Leaves room for the random part in the 63 bytes of a node's name.
const HOST_BYTES_MAX: usize = 54;

/// Time for which a dead replica is dialled and reported. Its name never returns, and the table of members heals a
/// longer partition.
const FORGET_AFTER: Duration = Duration::from_secs(300);

/// A replica before the start of its node.
pub(super) struct Replica {
    pub(super) name: NodeName,
    pub(super) roots: SecretRoots,
    /// The address to listen on, and the only one to advertise unless `cluster.advertise` is set.
    pub(super) listen: String,
}

impl Replica {
    /// Returns `None` if the settings have no secret.
    pub(super) async fn of(settings: &Settings) -> Result<Option<Self>, AppError> {
        let Some(secret) = &settings.cluster.secret else { return Ok(None) };
        let cluster = ClusterName::new(settings.cluster_name()).map_err(AppError::start)?;
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        // The node's system and its generator need the name, so they do not exist yet.
        let name = name(&host, &cluster, RandomState::new().hash_one(()));
        let roots = SecretRoots::derive(cluster, secret.expose())
            .map_err(|why| AppError::Start(format!("`cluster.secret`: {why}")))?;
        Ok(Some(Self { name, roots, listen: address::to_listen_on(settings).await? }))
    }

    /// Returns a node with the replica's first certificate.
    pub(super) fn node(&self) -> Result<NodeBuilder, AppError> {
        let credentials = self.roots.issue(&self.name, WallClock.now()).map_err(AppError::start)?;
        let mut config = NodeConfig::default();
        config.peers.forget_after = FORGET_AFTER;
        Ok(Node::builder().credentials(credentials).config(config))
    }
}

/// Adds the likely cause to the error of a replica that got no lease, if it has dialled the others in vain.
pub(super) async fn explain(node: &Node, why: AppError) -> AppError {
    if !node.linked().is_empty() {
        return why;
    }
    if node.refusals().contains_key("dial-certificate") {
        return AppError::Start(format!(
            "this replica and the others refuse each other's certificates: its `cluster.secret` must include a secret of the running replicas; {why}"
        ));
    }
    if node.refusals().contains_key("dial-protocol") {
        return AppError::Start(format!(
            "the running replicas have a release of Umbel that cannot link with this one: stop all old nodes, then start the new ones; {why}"
        ));
    }
    let own = node.address().unwrap_or_default();
    let seeds = node.peers().await.map(|it| it.seeds).unwrap_or_default();
    // `cluster.dns` also leads a replica to itself.
    let mut others = seeds.into_iter().filter(|it| it.endpoint.as_str() != own);
    match others.find_map(|it| it.last_error) {
        Some(failed) => AppError::Start(format!(
            "this replica advertises {own}, and reaches no other one ({failed}): check the network, or set `cluster.listen`; {why}"
        )),
        None => why,
    }
}

/// Returns the first label of the host's name, or else the cluster's name, with eight random digits.
fn name(host: &str, cluster: &ClusterName, random: u64) -> NodeName {
    let label = host.split('.').next().unwrap_or_default().to_ascii_lowercase();
    let words = label.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    let mut host = words.collect::<Vec<_>>().join("-");
    if host.is_empty() {
        host = cluster.to_string();
    }
    // The names of pods differ at their ends.
    let host = host[host.len().saturating_sub(HOST_BYTES_MAX)..].trim_start_matches('-');
    NodeName::new(format!("{host}-{:08x}", random >> 32)).expect("the name is short and plain")
}
