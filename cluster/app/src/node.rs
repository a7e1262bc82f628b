//! The node of an application, and its ownership.

mod peers;
mod replica;
mod settings;
mod slot;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use umbel_actors::storage::DirStorage;
use umbel_cluster::__private::ways_to_meet;
use umbel_cluster::hosting::{CertificateFiles, HostError};
use umbel_cluster::{
    Authority, ClusterName, Identity, IssueOptions, MemoryNetwork, Node, NodeBuilder, NodeName,
    Observe,
};
use umbel_http::__private::keep_up;
use umbel_http::Metrics;
use umbel_ownership::__private::{record_sessions, start_alone};
use umbel_ownership::{Ownership, OwnershipBuilder, StartError};

pub(crate) use self::peers::Peers;
use self::replica::Replica;
use self::slot::{Neighbours, Slot};
use crate::app::App;
use crate::builder::AppBuilder;
use crate::closing::Closing;
use crate::error::AppError;
use crate::process::{Cause, Process, Running, start_system, without_signals};
use crate::progress::Progress;
use crate::settings::{Deployment, Place, Settings, SimulatedDatabase};

/// The folder of a voter's journal, within the folder of its node.
const VOTER_FOLDER: &str = "voter";

/// The folder in which a development node records its session, within the same folder.
const SESSION_FOLDER: &str = "session";

impl App {
    /// Returns the node. That of a single production process has no address and no peers.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.0.process.node
    }

    /// Returns the ownership of the node.
    #[must_use]
    pub fn ownership(&self) -> &Ownership {
        &self.0.ownership
    }
}

impl AppBuilder {
    /// Sets the program's version, which `umbel members` shows.
    pub fn version(self, version: impl Into<String>) -> Self {
        let version = version.into();
        self.with_node(|node| node.version(version))
    }

    /// Changes the node after the settings were applied, for example its limits or the permissions of operators.
    pub fn with_node(
        mut self,
        change: impl FnOnce(NodeBuilder) -> NodeBuilder + Send + 'static,
    ) -> Self {
        self.node.changes.push(Box::new(change));
        self
    }
}

/// Places an application on a simulated machine. All machines share `folder` and the database.
pub fn simulate(
    mut app: AppBuilder,
    node: NodeBuilder,
    folder: &Path,
    database: SimulatedDatabase,
) -> AppBuilder {
    app.place = Place::Simulated { folder: folder.to_owned(), database };
    app.node.simulated = Some(node);
    app
}

/// Runs the migrations for a simulation, which does not know whether this build has a database.
#[cfg_attr(not(feature = "database"), expect(unused_variables, reason = "there is no database"))]
pub async fn migrate_if_possible(app: AppBuilder) -> Result<(), AppError> {
    #[cfg(feature = "database")]
    app.migrate().await?;
    Ok(())
}

/// The program's part in the configuration of its node.
#[derive(Default)]
pub(crate) struct NodePlan {
    /// The node of a simulated machine.
    simulated: Option<NodeBuilder>,
    changes: Vec<Box<dyn FnOnce(NodeBuilder) -> NodeBuilder + Send>>,
    /// The program's own recorder, which the probes serve instead of installing one.
    pub(crate) metrics: Option<Metrics>,
}

impl NodePlan {
    /// Starts the node. Unless it is isolated, a host handles its signals, probes and certificates.
    pub(crate) async fn start(
        self,
        settings: &Settings,
        closing: &Closing,
    ) -> Result<(Process, Running), AppError> {
        let observe = settings.observe()?;
        let files = settings.certificates();
        // A simulated node has its name and its address from the simulation.
        let replica = if self.simulated.is_none() { Replica::of(settings).await? } else { None };
        let mut slot = None;
        let mut system = None;
        let builder = match self.simulated {
            Some(builder) => builder,
            None => {
                let (name, builder) = match (&replica, &files) {
                    (Some(replica), _) => (replica.name.clone(), replica.node()?),
                    (None, Some(files)) => {
                        let credentials = files.load().map_err(AppError::start)?;
                        (
                            credentials.identity().node.clone(),
                            Node::builder().credentials(credentials),
                        )
                    }
                    (None, None) if settings.deployment == Deployment::Alone => alone(settings)?,
                    (None, None) => {
                        let name = &slot.insert(Slot::take(settings)?).name;
                        (name.clone(), development(name, settings)?)
                    }
                };
                builder.system(system.insert(start_system(name.as_str(), settings)).clone())
            }
        };
        let mut builder = settings.node(builder, observe);
        if let Some(replica) = &replica {
            builder = builder.listen(&replica.listen);
        }
        let builder = self.changes.into_iter().fold(builder, |it, change| change(it));
        #[cfg(feature = "database")]
        let (builder, members) =
            if settings.deployment == Deployment::Cluster && settings.has_postgres() {
                let members = crate::members::Members::default();
                (builder.discover(members.clone()), Some(members))
            } else {
                (builder, None)
            };
        let ways = ways_to_meet(&builder);
        let started = async {
            let (node, running) =
                host(builder, files, self.metrics, settings).await.map_err(AppError::start)?;
            if let Some(Replica { name, roots, .. }) = replica {
                let address = node.address().unwrap_or_default();
                tracing::info!(target: "umbel", "this replica is the node {name}, at {address}");
                roots.keep_renewing(node.clone());
            }
            let peers = Peers::of(&node, ways, slot.as_ref(), settings);
            if let Some(mut slot) = slot {
                slot.announce(&node.address().unwrap_or_default())?;
                closing.finally(move || drop(slot));
            }
            let folder = settings.folder_of(node.id().name.as_str());
            let process = Process {
                system: node.system().clone(),
                node,
                peers,
                #[cfg(feature = "database")]
                members,
                folder,
            };
            Ok((process, running))
        };
        let started = started.await;
        if let Some(system) = system.filter(|_| started.is_err()) {
            system.shutdown(settings.shutdown_within()).await;
        }
        started
    }
}

async fn host(
    node: NodeBuilder,
    files: Option<CertificateFiles>,
    metrics: Option<Metrics>,
    settings: &Settings,
) -> Result<(Node, Running), HostError> {
    if let Place::Isolated(_) = settings.place {
        let node = node.start().await?;
        let running = isolated(node.clone(), settings.shutdown_within());
        return Ok((node, Box::pin(running)));
    }
    let mut host = settings.host(node, files);
    if let Some(metrics) = metrics.clone() {
        host = host.metrics(move || metrics.render());
    }
    let host = host.start().await?;
    if let Some(address) = host.probes_address() {
        tracing::info!(target: "umbel", "the probes are at http://{address}");
    }
    let node = host.node().clone();
    let running = async move {
        let upkeep = async {
            match &metrics {
                Some(metrics) => keep_up(metrics).await,
                None => std::future::pending().await,
            }
        };
        let ended = tokio::select! {
            biased;
            ended = host.run() => ended,
            never = upkeep => match never {},
        };
        match ended {
            Ok(_) => Cause::Outside,
            Err(HostError::Stopped) => Cause::Inside,
            Err(why) => Cause::Aborted(why.to_string()),
        }
    };
    Ok((node, Box::pin(running)))
}

/// Waits for the end of a node without a host. Makes it leave if it is refused, as a host would.
async fn isolated(node: Node, leave_within: Duration) -> Cause {
    let why = tokio::select! {
        biased;
        cause = without_signals(node.system().clone()) => return cause,
        why = umbel_cluster::__private::refusal(&node) => why,
    };
    node.leave(leave_within).await;
    Cause::Aborted(HostError::Refused(why).to_string())
}

/// Returns a node on a network in memory, which no other node has.
fn alone(settings: &Settings) -> Result<(NodeName, NodeBuilder), AppError> {
    let name = slot::name(settings, 1)?;
    let cluster = ClusterName::new(settings.cluster_name()).map_err(AppError::start)?;
    let transport = MemoryNetwork::new().transport(Identity::new(cluster, name.clone()));
    let node = Node::builder().transport(transport).observe(Observe::new());
    Ok((name, node.control_thread(settings.place == Place::Process)))
}

fn development(name: &NodeName, settings: &Settings) -> Result<NodeBuilder, AppError> {
    let node = Node::dev(name.as_str()).discover(Neighbours::of(name, settings));
    if settings.place == Place::Process {
        return Ok(node);
    }
    let cluster = ClusterName::new("dev").expect("three letters are a name");
    let credentials = Authority::load_or_create(settings.folder().join(".authority"), cluster)
        .and_then(|authority| authority.issue(name, &IssueOptions::new()));
    Ok(node.credentials(credentials.map_err(AppError::start)?))
}

/// Warns if a single production process finds its file of SQLite, but not its epochs. Call it before either is opened.
#[cfg(feature = "database")]
pub(crate) fn warn_of_missing_epochs(process: &Process, settings: &Settings) {
    let epochs = process.folder.join(VOTER_FOLDER);
    if settings.deployment == Deployment::Alone
        && let Some(database) = settings.database()
        && let Some(file) = database.url.path()
        && file.metadata().is_ok_and(|it| it.len() > 0)
        && !epochs.exists()
    {
        tracing::warn!(
            target: "umbel",
            "{} exists without {}, so the epochs of entities and singletons start over; if your program has stored epochs, stop it and move that folder here too",
            file.display(),
            epochs.display(),
        );
    }
}

/// Starts the ownership: with voters if the deployment has some, and else with the log that `shared_log` adds.
pub(crate) async fn start_ownership(
    process: &Process,
    settings: &Settings,
    progress: &Progress,
    shared_log: impl FnOnce(OwnershipBuilder) -> OwnershipBuilder,
) -> Result<Ownership, AppError> {
    progress.begin(|| "its lease".to_owned());
    let is_alone = settings.deployment == Deployment::Alone;
    let mut voters = settings.cluster.voters.clone();
    #[cfg(feature = "durable")]
    let has_log = settings.has_postgres() || settings.checked.is_some();
    #[cfg(not(feature = "durable"))]
    let has_log = false;
    // The lock on a disk proves that the previous process has ended, so a restart waits for no lease.
    if is_alone && !has_log {
        voters.push(process.node.id().name.to_string());
    }
    let mut builder = settings.ownership(&process.node);
    if process.peers.are_absent() {
        builder = start_alone(builder);
    }
    if settings.cluster.non_voting {
        return builder.voters(voters).start().await.map_err(AppError::start);
    }
    if !voters.is_empty() {
        let disk = DirStorage::open(process.folder.join(VOTER_FOLDER)).await.map_err(|why| {
            AppError::Start(format!(
                "each production process needs an `app.folder` of its own: {why}"
            ))
        })?;
        return builder
            .voters(voters)
            .storage(Arc::new(disk))
            .start()
            .await
            .map_err(AppError::start);
    }
    // Without the folder, the node only waits longer after a kill.
    if settings.deployment == Deployment::Development
        && let Ok(folder) = DirStorage::open(process.folder.join(SESSION_FOLDER)).await
    {
        builder = record_sessions(builder, Arc::new(folder));
    }
    let starting = shared_log(builder).start();
    if !is_alone {
        return match starting.await.map_err(AppError::start) {
            Err(why) if settings.cluster.secret.is_some() => {
                Err(replica::explain(&process.node, why).await)
            }
            started => started,
        };
    }
    let what = || "the end of the process that has used this database last".to_owned();
    progress.waiting_for(what, starting).await.map_err(|why| match why {
        StartError::NoQuorum { waited, .. } => AppError::Start(format!(
            "for {waited:?}, the database was away or in use by another process; stop that process first, or give both the same `cluster.secret`"
        )),
        why => AppError::start(why),
    })
}
