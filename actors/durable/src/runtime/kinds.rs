//! The kinds that run on a node, and their start.

mod owned;
mod standby;

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use umbel_actors::{Backoff, Shutdown, Strategy, Supervisor, SupervisorRef};

pub use self::owned::OwnedKind;
use self::standby::Standby;
use crate::data::limits::KIND_BYTES_MAX;
use crate::durable::Durable;
use crate::node::home::StartError;
use crate::node::shared::Shared;
use crate::options::{Failover, Options};
use crate::requests::inbox::Suspension;
use crate::runtime::host::Host;
use crate::runtime::runner::{self, Runner};
use crate::runtime::stage::Inboxes;
use crate::runtime::worker::Parts;
use crate::store::shards;

const SAME_NAME: &str = "another type has the same name";

/// The delay before the restart of a worker that no module owns.
const RESTART_AFTER: Backoff =
    Backoff::exponential(Duration::from_millis(10), Duration::from_secs(5));

/// The kinds of one store on a node.
pub(crate) struct Kinds {
    shared: Arc<Shared>,
    inboxes: Arc<Inboxes>,
    slots: Mutex<BTreeMap<&'static str, Arc<Slot>>>,
}

/// The facts about a type of durable actors.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    name: &'static str,
    of: TypeId,
    format: u32,
    is_pure: bool,
    runner: Runner,
}

/// The state of a kind. A start or a stop keeps it locked.
type Slot = tokio::sync::Mutex<Option<Running>>;

struct Running {
    of: TypeId,
    failover: Failover,
    /// The tree owns the options, because a resource may own the `Durables`.
    options: Weak<Mutex<Arc<Options>>>,
    tree: SupervisorRef,
    /// True if an [`OwnedKind`] has started it.
    is_owned: bool,
    /// Set once the cluster has accepted such a kind.
    standby: Option<Standby>,
    /// True once ignored options were logged.
    has_warned: bool,
}

impl Kinds {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { inboxes: Inboxes::new(&shared.system), shared, slots: Mutex::default() }
    }

    /// Runs a kind until the system stops, unless it runs already.
    pub(crate) async fn run(&self, kind: Kind, options: Option<Options>) -> Result<(), StartError> {
        let has_options = options.is_some();
        let options = options.unwrap_or_default();
        Self::check(kind, &options)?;
        let mut slot = self.slot(kind).lock_owned().await;
        let failover = match &mut *slot {
            Some(running) if running.of != kind.of => return Err(kind.invalid(SAME_NAME)),
            Some(running) => {
                let differs =
                    has_options && running.options().is_some_and(|it| !it.equals(&options));
                if differs && !std::mem::replace(&mut running.has_warned, true) {
                    tracing::warn!(
                        target: "umbel", kind = kind.name,
                        "these durable actors run already, so the options and resources of this `run_with` are \
                         ignored; to change them by a reload, register the kind in a module of an `App`"
                    );
                }
                if running.is_owned {
                    return Ok(());
                }
                running.failover
            }
            None => {
                self.shared.inbox(kind.name).resume(Suspension::Owner);
                slot.insert(self.start_worker(kind, options.into(), false).await?).failover
            }
        };
        drop(slot);
        self.host(kind, failover).await
    }

    fn slot(&self, kind: Kind) -> Arc<Slot> {
        self.slots.lock().entry(kind.name).or_default().clone()
    }

    fn check(kind: Kind, options: &Options) -> Result<(), StartError> {
        let Kind { name, format, .. } = kind;
        let invalid = |why| kind.invalid(why);
        if !(1..=i32::MAX.cast_unsigned()).contains(&format) {
            return Err(invalid("`FORMAT` must be from 1 to 2^31 - 1"));
        }
        if !(1..=KIND_BYTES_MAX).contains(&name.len()) || name.contains(char::is_control) {
            return Err(invalid("the name of a kind has 1 to 100 bytes, and no control character"));
        }
        if name.starts_with("$umbel/") {
            return Err(invalid("names that begin with `$umbel/` are reserved"));
        }
        options.check().map_err(invalid)
    }

    async fn start_worker(
        &self,
        kind: Kind,
        options: Arc<Options>,
        is_owned: bool,
    ) -> Result<Running, StartError> {
        let failover = kind.failover(&options);
        let Kind { name: kind, of, is_pure, runner, .. } = kind;
        let (inbox, system) = (self.shared.inbox(kind), &self.shared.system);
        self.shared.health.declare(kind, options.turn_within);
        self.inboxes.add(kind, inbox.clone(), is_pure);
        let options = Arc::new(Mutex::new(options));
        let parts =
            Parts { shared: self.shared.clone(), inbox, kind, is_pure, options, runner, failover };
        let options = Arc::downgrade(&parts.options);
        let name = format!("durable/{kind}");
        let all = self.inboxes.clone();
        // Without a cluster, the tree has all shards until it ends.
        let own_shards = shards().filter(|_| self.shared.cluster.is_none());
        let tenures = Vec::from_iter(own_shards.map(|shard| parts.inbox.grant(shard, None)));
        let make = move || {
            let _kept = &tenures;
            Host::new(parts.clone(), all.clone())
        };
        // The host limits its own time, by the deadline of the shutdown.
        let host = system.supervised(format!("{name}/worker"), make).shutdown(Shutdown::Infinity);
        // Only a module would start the tree again after it has given up.
        let host = if is_owned { host } else { host.backoff(RESTART_AFTER).uncounted_if(|| true) };
        let tree = system.supervise(Supervisor::new(name, Strategy::OneForOne).child(host)).await;
        let tree = tree.map_err(|why| StartError::NotStarted { kind, why: why.to_string() })?;
        Ok(Running { of, failover, options, tree, is_owned, standby: None, has_warned: false })
    }

    /// Lets the cluster grant shards of a kind to this node.
    async fn host(&self, kind: Kind, failover: Failover) -> Result<(), StartError> {
        let Some(cluster) = &self.shared.cluster else { return Ok(()) };
        cluster
            .host(kind.name, self.shared.inbox(kind.name), self.shared.store.clone(), failover)
            .await
    }
}

impl Kind {
    pub(crate) fn new<A: Durable>(name: &'static str) -> Self {
        Self {
            name,
            of: TypeId::of::<A>(),
            format: A::FORMAT,
            is_pure: A::PURE,
            runner: runner::attempt::<A>,
        }
    }

    fn failover(self, options: &Options) -> Failover {
        let usual = if self.is_pure { Failover::OnEvidence } else { Failover::AfterLease };
        options.failover.unwrap_or(usual)
    }

    fn invalid(self, why: &'static str) -> StartError {
        StartError::Invalid { kind: self.name, why }
    }
}

impl Running {
    async fn stop_standby(&mut self) {
        if let Some(standby) = self.standby.take() {
            standby.stop().await;
        }
    }

    /// Returns the options in force, unless the tree has ended.
    fn options(&self) -> Option<Arc<Options>> {
        self.options.upgrade().map(|it| it.lock().clone())
    }
}
