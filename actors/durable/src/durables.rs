//! The start of durable actors on a system or on a node.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::sync::Mutex;
use umbel_actors::{Shutdown, Strategy, Supervisor};

use crate::actors::Actors;
use crate::client::Client;
use crate::durable::Durable;
use crate::engine::Profile;
use crate::home::{Home, StartError};
use crate::host::{Host, Inboxes};
use crate::limits::KIND_BYTES_MAX;
use crate::options::{Failover, Options};
use crate::runner::{self, Runner};
use crate::shared::Shared;
use crate::store::Store;
use crate::survey;
use crate::worker::Parts;

/// The durable actors of a program, on one store. Cheap to clone. They run until the system stops.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::durable::{Durables, Failure, MemoryStore};
/// use umbel::{System, tokio};
///
/// #[derive(Default, Serialize, Deserialize)]
/// struct Counter(u64);
///
/// #[umbel::actor(durable)]
/// impl Counter {
///     pub fn add(&mut self, step: u64) -> u64 {
///         self.0 += step;
///         self.0
///     }
/// }
///
/// #[tokio::main]
/// async fn main() -> Result<(), Failure> {
///     let store = MemoryStore::new(); // or `SqlStore::open("sqlite:counters.db").await?`
///     let durables = Durables::start(&System::new("site"), store).await?;
///     let visits = durables.run::<Counter>().await?.get("visits");
///     assert_eq!(visits.add(1).await?, 1);
///     assert_eq!(visits.add(1).once("request-17").await?, 2);
///     assert_eq!(visits.add(1).once("request-17").await?, 2);
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Durables {
    shared: Arc<Shared>,
    /// The type and the failover of each kind that runs on this node.
    running: Arc<Mutex<BTreeMap<&'static str, (TypeId, Failover)>>>,
    inboxes: Inboxes,
}

/// The facts about a type of durable actors.
struct Kind {
    name: &'static str,
    of: TypeId,
    format: u32,
    is_pure: bool,
    runner: Runner,
}

impl Durables {
    /// Prepares a system or a node for durable actors. No kind runs yet.
    ///
    /// # Errors
    /// Returns [`StartError::Store`] if another process uses the same SQLite file, or if a production
    /// cluster is given one.
    pub async fn start<Form>(
        home: &impl Home<Form>,
        store: impl Store,
    ) -> Result<Self, StartError> {
        let (system, deployment, cluster) = home.parts();
        store.attach(deployment).map_err(StartError::Store)?;
        let shared = Arc::new(Shared::new(system, Arc::new(store), cluster));
        survey::start(&shared);
        Ok(Self { shared, running: Arc::default(), inboxes: Arc::default() })
    }

    /// Runs the actors of a kind here, with the default [`Options`], and returns them. From now on their
    /// stored messages and reminders are handled. In a cluster, the nodes that make this call share them.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn run<A: Durable>(&self) -> Result<Actors<A>, StartError> {
        self.run_with(Options::new()).await
    }

    /// Runs a kind as [`Durables::run`] does, with options. A second call keeps the first options.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn run_with<A: Durable>(&self, options: Options) -> Result<Actors<A>, StartError> {
        let kind = Kind {
            name: A::KIND,
            of: TypeId::of::<A>(),
            format: A::FORMAT,
            is_pure: A::PURE,
            runner: runner::attempt::<A>,
        };
        self.host(kind, options).await?;
        Ok(self.actors())
    }

    /// Returns the actors of a kind without running any here.
    #[must_use]
    pub fn actors<A: Durable>(&self) -> Actors<A> {
        let client = Client::new(self.shared.clone(), A::KIND);
        client.compare_store();
        Actors::new(client)
    }

    /// Starts a kind. The future is boxed here, so that a program does not compile it again.
    #[inline(never)]
    fn host(&self, kind: Kind, options: Options) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(self.start_worker(kind, options))
    }

    async fn start_worker(&self, kind: Kind, options: Options) -> Result<(), StartError> {
        let Kind { name: kind, of, format, is_pure, runner } = kind;
        let (inbox, system) = (self.shared.inbox(kind), &self.shared.system);
        let usual = if is_pure { Failover::OnEvidence } else { Failover::AfterLease };
        let mut failover = options.failover.unwrap_or(usual);
        let shares_shards = self.shared.cluster.is_some();
        let profile =
            Profile { kind, is_pure, shares_shards, options, probe: self.shared.probe.clone() };
        let parts =
            Parts { failover, inbox: inbox.clone(), shared: self.shared.clone(), profile, runner };
        let invalid = |why| StartError::Invalid { kind, why };
        let not_started = |why: String| StartError::NotStarted { kind, why };
        if !(1..=i32::MAX.cast_unsigned()).contains(&format) {
            return Err(invalid("`FORMAT` must be from 1 to 2^31 - 1"));
        }
        if !(1..=KIND_BYTES_MAX).contains(&kind.len()) || kind.contains(char::is_control) {
            return Err(invalid("the name of a kind has 1 to 100 bytes, and no control character"));
        }
        if kind.starts_with("$umbel/") {
            return Err(invalid("names that begin with `$umbel/` are reserved"));
        }
        parts.profile.options.check().map_err(invalid)?;
        if parts.profile.options.needs_queues() && self.shared.store.queues().is_none() {
            return Err(invalid(
                "`in_order` and `rate` need `MemoryStore`, or a `SqlStore` whose migration has finished",
            ));
        }
        let mut running = self.running.lock().await;
        match running.get(kind) {
            Some((known, _)) if *known != of => {
                return Err(invalid("another type has the same name"));
            }
            Some((_, first)) => failover = *first,
            None => {
                self.shared.health.declare(kind, parts.profile.options.turn_within);
                let name = format!("durable/{kind}");
                let all = self.inboxes.clone();
                let make = move || Host::new(parts.clone(), all.clone());
                // The host limits its own time, by the deadline of the shutdown.
                let host =
                    system.supervised(format!("{name}/worker"), make).shutdown(Shutdown::Infinity);
                let tree = Supervisor::new(name, Strategy::OneForOne).child(host);
                system.supervise(tree).await.map_err(|why| not_started(why.to_string()))?;
                self.inboxes.lock().push(inbox.clone());
                running.insert(kind, (of, failover));
            }
        }
        drop(running);
        match &self.shared.cluster {
            Some(cluster) => cluster.host(kind, inbox, self.shared.store.clone(), failover).await,
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Durables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Durables").field("store", &self.shared.store).finish_non_exhaustive()
    }
}
