//! Configures and starts the ownership of a node.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use umbel_actors::__private::task;
use umbel_actors::storage::Storage;
use umbel_cluster::__private::run_on;
use umbel_cluster::protocol::NodeName;
use umbel_cluster::{ExtendError, Node};

use crate::error::StartError;
use crate::holding::shared::Shared;
use crate::leader::listening::Listening;
use crate::leader::voter::Voter;
use crate::log::shared::SharedLog;
use crate::on_application::OnApplication;
use crate::ownership::{Ownership, has_dev_name};
use crate::predecessor::Lock;
use crate::probe::Probe;
use crate::root;
use crate::table::client::Client;
use crate::table::links::Links;
use crate::table::roster::Outage;

/// The default lease. It outlasts 4.3 s without the voters, and TCP turns a cut of 2 s into up to 4 s.
const LEASE: Duration = Duration::from_millis(5500);

/// Interval at which a starting node logs what it waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Time for which a development node looks for a leader before it forms a quorum by itself.
const SEARCH: Duration = Duration::from_secs(2);

/// Time in which a dial becomes a link, over which the peer announces its group.
const GREETING: Duration = Duration::from_secs(1);

/// Time for which a single named voter waits for a seed. At a first start, that seed may be waiting for it.
const SILENT_SEED: Duration = Duration::from_secs(30);

/// The configuration of an [`Ownership`].
#[derive(Debug)]
#[must_use = "a builder does nothing until `start`"]
pub struct OwnershipBuilder {
    node: Node,
    voters: Vec<String>,
    storage: Option<Arc<dyn Storage>>,
    log: Option<Box<dyn SharedLog>>,
    /// The place of `ownership.session` on a node without a `storage`.
    session_storage: Option<Arc<dyn Storage>>,
    lease: Duration,
    freeze_max: Duration,
    move_within: Option<Duration>,
    start_within: Duration,
    may_form: bool,
    starts_alone: bool,
    has_long_leave: bool,
    probe: Option<Box<dyn Probe>>,
}

impl Ownership {
    /// Starts the ownership of a [development node](Node::dev). It joins the quorum of its peers, or
    /// forms one after two seconds. Nothing is kept when all nodes end.
    ///
    /// In a simulation, the first three machines are the voters, and use their simulated disks.
    ///
    /// # Errors
    /// Returns [`StartError::NoVoters`] for any other node: use [`Ownership::builder`].
    pub async fn start(node: &Node) -> Result<Self, StartError> {
        Self::builder(node).start().await
    }

    /// Returns a builder for the ownership of a production node.
    pub fn builder(node: &Node) -> OwnershipBuilder {
        OwnershipBuilder::new(node)
    }
}

impl OwnershipBuilder {
    pub(crate) fn new(node: &Node) -> Self {
        let (lease, start_within) = (LEASE, Duration::from_secs(60));
        Self {
            node: node.clone(),
            voters: Vec::new(),
            storage: None,
            log: None,
            session_storage: None,
            lease,
            freeze_max: Duration::from_secs(300),
            move_within: None,
            start_within,
            may_form: true,
            starts_alone: false,
            has_long_leave: false,
            probe: None,
        }
    }

    /// Names the 1, 3 or 5 nodes that form the quorum, the same on every node. It is formed once, when
    /// all of them run with empty disks. Afterwards a majority is enough.
    ///
    /// A single named voter with an empty disk first listens for 6 s, in case its quorum already exists on other
    /// nodes, and for up to 30 s while a seed has not answered. It takes at most half of [`start_within`](Self::start_within).
    pub fn voters<S: Into<String>>(self, nodes: impl IntoIterator<Item = S>) -> Self {
        Self { voters: nodes.into_iter().map(Into::into).collect(), ..self }
    }

    /// Forbids this node to form a quorum: with an empty disk, it waits for the one that exists.
    ///
    /// Use this after the first start of a cluster, above all if it names only one voter.
    pub fn join_only(self) -> Self {
        Self { may_form: false, ..self }
    }

    /// Sets the storage for the file `ownership.journal`. It must survive restarts. Each named voter
    /// needs one, and any other node that has one can become a voter.
    pub fn storage(self, storage: Arc<dyn Storage>) -> Self {
        Self { storage: Some(storage), ..self }
    }

    /// Keeps the cluster's table in a database that all nodes share, so that no node needs a disk or a
    /// fixed name. This replaces [`voters`](Self::voters) and [`storage`](Self::storage), on every node.
    ///
    /// The database then decides who leads. If it is away for three quarters of the [lease](Self::lease),
    /// all owned actors are frozen until it returns. A node with another database than the leader does not start.
    pub fn shared_log(self, log: impl SharedLog) -> Self {
        Self { log: Some(Box::new(log)), ..self }
    }

    /// Sets the time after the death of this node in which its actors start elsewhere, from 1 s to
    /// 60 s. Default: 5.5 s, which survives a cut of the network of 2 s.
    ///
    /// The node runs its actors through an outage of three quarters of the lease. Below 3 s, an
    /// election can take longer. The nodes of a cluster may have different leases.
    pub fn lease(self, lease: Duration) -> Self {
        Self { lease, ..self }
    }

    /// Sets the time for which this node keeps its singletons, spawned actors and entities frozen while it has no
    /// lease. It kills them afterwards. Default: 5 minutes.
    ///
    /// With zero, they end with the lease. Choose that if their `Drop` must stop tasks that they have spawned by tokio.
    pub fn freeze_max(self, freeze_max: Duration) -> Self {
        Self { freeze_max, ..self }
    }

    /// Sets the time in which an owned actor must handle its mailbox and stop, when it moves from this
    /// node. It is killed afterwards. Its senders wait meanwhile.
    /// Less than 2 s count as 2 s, and more than an hour as an hour. Default: 5 s, and in
    /// [`Node::leave`] up to three eighths of its deadline.
    ///
    /// Entities have [`finish_within`](crate::EntityOptions::finish_within) instead.
    pub fn move_within(self, time: Duration) -> Self {
        Self {
            move_within: Some(time.clamp(Duration::from_secs(2), Duration::from_secs(3600))),
            ..self
        }
    }

    /// Lets the moves use 85 % of a leave's deadline, in a program that has finished its other work by then.
    #[doc(hidden)]
    pub fn long_leave(self) -> Self {
        Self { has_long_leave: true, ..self }
    }

    /// Sets the time for which [`start`](Self::start) waits for the voters. Default: 60 s.
    pub fn start_within(self, start_within: Duration) -> Self {
        Self { start_within, ..self }
    }

    /// Lets a simulation look inside.
    #[doc(hidden)]
    pub fn probe(self, probe: impl Probe) -> Self {
        Self { probe: Some(Box::new(probe)), ..self }
    }

    /// Starts the ownership, and waits until this node has a lease. It runs until the node stops.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn start(self) -> Result<Ownership, StartError> {
        self.or_simulated().starting().await
    }

    /// Takes the voters and the disk from a simulation, if the program has set neither.
    fn or_simulated(mut self) -> Self {
        if let Some(machine) = self.node.simulation()
            && self.voters.is_empty()
            && self.storage.is_none()
            && self.log.is_none()
        {
            (self.voters, self.storage) = (machine.voters(), machine.storage());
        }
        self
    }

    /// Returns the start in a box, so that it is compiled here and not in each program that awaits it.
    fn starting(self) -> BoxFuture<'static, Result<Ownership, StartError>> {
        Box::pin(async move {
            let first_voters = self.check()?;
            let forms_after = self.may_form.then(|| self.listening(first_voters.len()));
            let Self {
                node, storage, log, lease, move_within, start_within, may_form, probe, ..
            } = self;
            // A simulated world has only one database, and its faults are planned for fixed times.
            let listening_max = match node.simulation() {
                Some(_) => Duration::ZERO,
                None => start_within / 2,
            };
            let links = Links::new(node.id().name, node.system().random());
            links.change(|roster| roster.checks_leaders = log.is_some());
            let handle = node.extend(links.clone()).await.map_err(|why| match why {
                ExtendError::NameTaken(_) => StartError::AlreadyStarted,
                _ => StartError::Stopping,
            })?;
            let log = log.map(|log| {
                log.dedicated().unwrap_or_else(|| OnApplication::new(log, Handle::current()))
            });
            let shared = Arc::new(Shared {
                node,
                lease,
                freeze_max: self.freeze_max,
                move_within: move_within.unwrap_or(Duration::from_secs(5)),
                has_long_leave: self.has_long_leave,
                is_move_within_set: move_within.is_some(),
                starts_alone: self.starts_alone,
                first_voters,
                log: log.map(|log| Client::new(log, lease, listening_max)),
                runtime: Handle::current(),
                changed: links.changed.clone(),
                links,
                defeat: OnceLock::new(),
                state: Mutex::default(),
                probe,
            });
            let lock = storage.as_ref().or(self.session_storage.as_ref()).and_then(Lock::of);
            let voter = Box::pin(start_voter(shared.clone(), storage, forms_after));
            let voter = run_on(&shared.node.runtimes().control, voter)
                .await
                .ok_or(StartError::Stopping)??;
            let (started, outcome) = oneshot::channel();
            let mut root =
                task::spawn(Box::pin(root::run(shared.clone(), handle, voter, lock, outcome)));
            let refusal = || shared.log.as_ref().and_then(Client::refusal);
            let has_lease = tokio::select! {
                biased;
                _ = &mut root => return Err(StartError::Stopping),
                _ = shared.until(|_| refusal()), if shared.log.is_some() => false,
                _ = shared.until(|_| shared.defeat.get()) => false,
                waited = timeout(start_within, wait_for_lease(&shared, may_form)) => waited.is_ok(),
            };
            if !has_lease {
                let why = missing_voters(&shared, may_form);
                drop(started);
                let _ = root.await;
                let late = match shared.log.as_ref().map(Client::outage) {
                    Some(Outage::OtherLog(why)) => StartError::SharedLog(why),
                    _ => StartError::NoQuorum { waited: start_within, why },
                };
                return Err(refusal().map_or(late, StartError::SharedLog));
            }
            let _ = started.send(());
            shared.links.update(|status| status.has_started = true);
            Ok(Ownership::new(shared))
        })
    }

    /// Returns the time for which an empty disk listens for a group before it forms one.
    fn listening(&self, first_voters: usize) -> Listening {
        // The peers dial a node that they miss at least this often.
        let redial = self.node.address().map(|_| self.node.config().peers.backoff_max);
        match first_voters {
            _ if self.starts_alone => Listening::exactly(Duration::ZERO),
            0 => Listening::exactly(SEARCH),
            1 => {
                let min = redial.unwrap_or_default().saturating_add(GREETING);
                let limit = self.start_within / 2;
                Listening { min: min.min(limit), max: min.max(SILENT_SEED).min(limit) }
            }
            // The other first voters witness that there is no group.
            _ => Listening::exactly(Duration::ZERO),
        }
    }

    /// Checks the settings, and returns the first voters.
    fn check(&self) -> Result<BTreeSet<NodeName>, StartError> {
        if !(Duration::from_secs(1)..=Duration::from_secs(60)).contains(&self.lease) {
            return Err(StartError::Lease(self.lease));
        }
        if let Some(log) = &self.log {
            let attached = if self.voters.is_empty() && self.storage.is_none() {
                log.attach(has_dev_name(&self.node))
            } else {
                Err("it replaces `voters` and `storage`, so set neither".to_owned())
            };
            return attached.map(|()| BTreeSet::new()).map_err(StartError::SharedLog);
        }
        let voters = self.voters.iter().map(NodeName::new).collect::<Result<BTreeSet<_>, _>>()?;
        match voters.len() {
            0 if !has_dev_name(&self.node) || self.storage.is_some() => Err(StartError::NoVoters),
            count @ (2 | 4 | 6..) => Err(StartError::VoterCount(count)),
            _ if voters.contains(&self.node.id().name) && self.storage.is_none() => {
                Err(StartError::NoStorage)
            }
            _ => Ok(voters),
        }
    }
}

/// States that no running node can link with this one, which then does not listen for an existing group.
pub fn start_alone(builder: OwnershipBuilder) -> OwnershipBuilder {
    OwnershipBuilder { starts_alone: true, ..builder }
}

/// Gives a node with a shared log a storage, whose lock proves that its previous process has ended.
pub fn record_sessions(builder: OwnershipBuilder, storage: Arc<dyn Storage>) -> OwnershipBuilder {
    OwnershipBuilder { session_storage: Some(storage), ..builder }
}

/// Starts the voter of a node that has a disk. Its tasks run on the caller's runtime.
async fn start_voter(
    shared: Arc<Shared>,
    storage: Option<Arc<dyn Storage>>,
    forms_after: Option<Listening>,
) -> Result<Option<Voter>, StartError> {
    Ok(match storage {
        Some(storage) => Some(Voter::start(&shared, storage, forms_after).await?),
        None if shared.is_dev() => Some(Voter::temporary(&shared, forms_after).await?),
        None => None,
    })
}

async fn wait_for_lease(shared: &Shared, may_form: bool) {
    loop {
        let started = async {
            shared.until(|state| state.session()).await;
            if let Some(log) = &shared.log {
                log.start().await;
            }
        };
        tokio::select! {
            biased;
            () = started => return,
            () = sleep(PROGRESS_INTERVAL) => {}
        }
        let awaited = if shared.log.is_some() { "a leader" } else { "the voters" };
        tracing::warn!(target: "umbel", "waiting for {awaited}: {}", missing_voters(shared, may_form));
    }
}

/// Explains why there is no quorum.
fn missing_voters(shared: &Shared, may_form: bool) -> String {
    if let Some(log) = &shared.log {
        return format!("this node has {}", log.outage());
    }
    if let Some(outage @ Outage::Yielded(_)) = shared.outage() {
        return format!("this node has {outage}");
    }
    let present = shared.links.present();
    let is_formed = present.values().any(|status| status.has_log || status.group.is_some());
    let trouble = |voter: &NodeName| {
        let trouble = match present.get(voter) {
            Some(status) if status.disk.is_none() => "has no disk that works",
            Some(status) if is_formed && !status.has_log => "has an empty disk",
            Some(_) => return None,
            None if shared.links.reaches(voter.as_str()) => "has not started its ownership",
            None => "is not linked",
        };
        Some(format!("voter {voter} {trouble}"))
    };
    let voters = shared.links.known_voters(&shared.first_voters);
    let mut troubles: Vec<_> = voters.iter().filter_map(trouble).collect();
    let rule = if !is_formed && !may_form {
        "no linked node knows a quorum, and `join_only` forbids this node to form one"
    } else if !is_formed {
        "the first start needs all voters, and the same list of them on every node"
    } else if 2 * troubles.len() < voters.len() {
        "a majority of the voters runs, but this node reaches no leader among them"
    } else {
        "a majority of the voters must run with their disks"
    };
    troubles.push(rule.to_owned());
    troubles.join("; ")
}
