//! The meaning of `[cluster]`, `[observe]` and `app.probes`: their checks, and the builders that they configure.

use std::time::Duration;

use umbel_cluster::hosting::{CertificateFiles, Host, HostBuilder};
use umbel_cluster::{Dns, Node, NodeBuilder, Observe};
use umbel_ownership::{Ownership, OwnershipBuilder};

use crate::error::AppError;
use crate::modules::config::ClusterSection;
use crate::settings::{Deployment, Place, Settings, SimulatedDatabase};

/// Pods that start together enter DNS one after the other, so it is asked often.
const DNS_INTERVAL: Duration = Duration::from_secs(2);

impl Settings {
    /// Checks the settings of the node, or adapts them to a simulated machine.
    pub(crate) fn for_node(mut self) -> Result<Self, AppError> {
        check_times(&self.cluster)?;
        match self.place {
            Place::Simulated { database, .. } => self.simulate(database),
            _ => self.check_node(),
        }
        .map_err(AppError::start)?;
        Ok(self)
    }

    /// Removes the settings that name real machines and files.
    fn simulate(&mut self, database: SimulatedDatabase) -> Result<(), &'static str> {
        if database == SimulatedDatabase::SqliteUnlessPostgres && self.has_postgres() {
            return Err(
                "`database.url` names PostgreSQL, and the world has none: add it by `World::postgres`",
            );
        }
        let real = std::mem::take(&mut self.cluster);
        self.cluster.roles = real.roles;
        self.cluster.lease = real.lease;
        self.cluster.freeze_max = real.freeze_max;
        self.cluster.move_within = real.move_within;
        self.app.folder = None;
        self.app.probes = None;
        #[cfg(feature = "database")]
        if let (real, SimulatedDatabase::Postgres(url)) = (self.config.database.take(), database) {
            let url = url.parse().expect("the simulation's URL is valid");
            let mut config =
                real.unwrap_or_else(|| crate::modules::DatabaseConfig::new(Clone::clone(&url)));
            config.url = url;
            self.config.database = Some(config);
        }
        Ok(())
    }

    /// Refuses settings that do not fit the deployment.
    fn check_node(&self) -> Result<(), &'static str> {
        let cluster = &self.cluster;
        if self.app.probes.is_some() && self.place != Place::Process {
            return Err("an isolated application has no probes: remove `app.probes`");
        }
        let has_voters = !cluster.voters.is_empty();
        let has_seeds = !cluster.join.is_empty() || cluster.dns.is_some();
        let has_address = cluster.listen.is_some() || cluster.advertise.is_some();
        let has_shared_log = cfg!(feature = "durable") && self.has_postgres();
        if cluster.secret.is_some() {
            self.check_replica(has_shared_log)?;
        }
        match self.deployment {
            _ if cluster.non_voting && !has_voters => {
                Err("`cluster.non_voting` needs `cluster.voters`")
            }
            _ if cluster.join_only && !has_voters => {
                Err("`cluster.join_only` needs `cluster.voters`")
            }
            Deployment::Development if cluster.certificates.is_some() => Err(
                "a development node makes its own certificate: remove `app.mode` or `cluster.certificates`",
            ),
            Deployment::Development if has_voters => {
                Err("`cluster.voters` needs `cluster.certificates`")
            }
            Deployment::Alone if has_voters || has_seeds || has_address => Err(
                "a production cluster needs `cluster.secret` or `cluster.certificates`; for nodes on one machine, set `app.mode` to \"development\"",
            ),
            Deployment::Cluster if cluster.listen.is_none() && cluster.secret.is_none() => Err(
                "set `cluster.listen` to a host:port of this machine that the other nodes can reach",
            ),
            Deployment::Cluster if !has_voters && !has_shared_log => Err(
                "a production cluster needs PostgreSQL in DATABASE_URL and the feature `durable`, or else `cluster.voters`",
            ),
            Deployment::Cluster
                if cluster.voters.len() > 1 && !has_seeds && !self.has_postgres() =>
            {
                Err(
                    "the nodes cannot find each other: set `cluster.join`, `cluster.dns` or DATABASE_URL",
                )
            }
            _ => Ok(()),
        }
    }

    /// Refuses settings that do not fit `cluster.secret`.
    fn check_replica(&self, has_shared_log: bool) -> Result<(), &'static str> {
        let cluster = &self.cluster;
        if self.deployment == Deployment::Development {
            Err("a development node needs no secret: remove `app.mode` or `cluster.secret`")
        } else if cluster.certificates.is_some() {
            Err("set either `cluster.secret` or `cluster.certificates`")
        } else if !cluster.voters.is_empty() {
            Err(
                "`cluster.voters` needs fixed names: use `cluster.certificates` instead of `cluster.secret`",
            )
        } else if cluster.node.is_some() {
            Err("with `cluster.secret`, each replica names itself: remove `cluster.node`")
        } else if !has_shared_log {
            Err(
                "`cluster.secret` needs PostgreSQL in DATABASE_URL, and the feature `durable` of umbel",
            )
        } else {
            Ok(())
        }
    }

    /// Returns the files as `umbel certs` names them if the node has a name, and else as cert-manager does.
    pub(super) fn certificates(&self) -> Option<CertificateFiles> {
        let folder = self.path(self.cluster.certificates.as_ref()?);
        let pem = |name: &str| folder.join(format!("{name}.pem"));
        let files = match &self.cluster.node {
            Some(node) => CertificateFiles::new(pem(node), pem(&format!("{node}-key")), pem("ca")),
            None => CertificateFiles::in_directory(&folder),
        };
        let authority_key = pem("ca-key");
        if authority_key.exists() {
            tracing::warn!(target: "umbel", "{} lets its holder create any node of the cluster; move it off this node, which does not need it", authority_key.display());
        }
        let revoked = pem("revoked");
        if revoked.symlink_metadata().is_ok() {
            return Some(files.revocation_lists(revoked));
        }
        // Any other value fails the start, and may be the content of a key.
        if folder.is_dir() {
            tracing::info!(target: "umbel", "{} does not exist, so no certificate is revoked until it appears", revoked.display());
        }
        Some(files.later_revocation_lists(revoked))
    }

    /// Returns the options of the observer, or `None` if the node keeps its own.
    pub(super) fn observe(&self) -> Result<Option<Observe>, AppError> {
        let section = self.config.observe.as_ref();
        let names = section.map(|it| it.allow.clone()).unwrap_or_default();
        let allowed: Vec<_> = serde_json::from_value(names.into())
            .map_err(|why| AppError::Start(format!("`observe.allow`: {why}")))?;
        let observe = allowed.into_iter().fold(Observe::new(), Observe::allow);
        Ok(match self.place {
            Place::Process => section.is_some().then_some(observe),
            Place::Isolated(_) => Some(observe.without_socket()),
            Place::Simulated { .. } => None,
        })
    }

    /// Applies the sections `[cluster]` and `[observe]`.
    pub(super) fn node(&self, mut node: NodeBuilder, observe: Option<Observe>) -> NodeBuilder {
        let cluster = &self.cluster;
        if let Some(address) = &cluster.listen {
            node = node.listen(address);
        }
        if let Some(address) = &cluster.advertise {
            node = node.advertise(address);
        }
        if let Some(name) = &cluster.dns {
            node = node.discover(Dns::new(name).every(DNS_INTERVAL));
        }
        if let Some(observe) = observe {
            node = node.observe(observe);
        }
        cluster.roles.iter().fold(node.join(&cluster.join), NodeBuilder::role)
    }

    /// Returns the host of a node that has its own process.
    pub(super) fn host(&self, node: NodeBuilder, files: Option<CertificateFiles>) -> HostBuilder {
        let mut host = Host::builder(node).leave_within(self.shutdown_within());
        if let Some(files) = files {
            host = host.certificates(files);
        }
        if let Some(address) = &self.app.probes {
            host = host.probes(address);
        }
        host
    }

    /// Returns the ownership of the node, still without its voters or its log.
    pub(super) fn ownership(&self, node: &Node) -> OwnershipBuilder {
        let mut builder = Ownership::builder(node).long_leave().start_within(self.start_within());
        if let Some(lease) = self.cluster.lease {
            builder = builder.lease(lease);
        }
        if let Some(time) = self.cluster.freeze_max {
            builder = builder.freeze_max(time);
        }
        if let Some(time) = self.cluster.move_within {
            builder = builder.move_within(time);
        }
        if self.cluster.join_only {
            builder = builder.join_only();
        }
        builder
    }
}

/// Refuses times that the ownership would change, or would refuse only after the database has been opened.
fn check_times(cluster: &ClusterSection) -> Result<(), AppError> {
    for (key, time, min, max) in
        [("lease", cluster.lease, 1, 60), ("move_within", cluster.move_within, 2, 3600)]
    {
        let allowed = Duration::from_secs(min)..=Duration::from_secs(max);
        if let Some(time) = time.filter(|it| !allowed.contains(it)) {
            return Err(AppError::Start(format!(
                "`cluster.{key}` is {time:?}: it must be from {min}s to {max}s"
            )));
        }
    }
    Ok(())
}
