//! The start of durable actors on a system or on a node.

use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use crate::actors::Actors;
use crate::client::Client;
use crate::durable::Durable;
use crate::node::home::{Home, StartError};
use crate::node::shared::Shared;
use crate::options::Options;
use crate::runtime::kinds::{Kind, Kinds, OwnedKind};
use crate::runtime::survey;
use crate::store::Store;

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
    kinds: Arc<Kinds>,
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
        if let Some(traces) = system.traces() {
            store.set_traces(traces);
        }
        let store = Arc::new(store);
        if let Some(cluster) = &cluster {
            cluster.watch_store(store.clone());
        }
        let shared = Arc::new(Shared::new(system, store, cluster));
        survey::start(&shared);
        Ok(Self { kinds: Kinds::new(shared.clone()).into(), shared })
    }

    /// Runs the actors of a kind here, with the default [`Options`], and returns them. From now on their
    /// stored messages and reminders are handled. In a cluster, the nodes that make this call share them.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn run<A: Durable>(&self) -> Result<Actors<A>, StartError> {
        self.host(Kind::new::<A>(A::KIND), None).await?;
        Ok(self.actors())
    }

    /// Runs a kind as [`Durables::run`] does, with options. A second call keeps the first options, and logs a
    /// warning if its own differ.
    ///
    /// # Errors
    /// Returns a [`StartError`].
    pub async fn run_with<A: Durable>(&self, options: Options) -> Result<Actors<A>, StartError> {
        self.host(Kind::new::<A>(A::KIND), Some(options)).await?;
        Ok(self.actors())
    }

    /// Returns the actors of a kind without running any here.
    #[must_use]
    pub fn actors<A: Durable>(&self) -> Actors<A> {
        let client = Client::new(self.shared.clone(), A::KIND);
        client.compare_store();
        Actors::new(client)
    }

    /// Returns the actors of a type under the name `kind`, for one instance of a module. They do not run yet.
    #[doc(hidden)]
    #[must_use]
    pub fn owned<A: Durable>(&self, kind: &'static str, options: Options) -> OwnedKind {
        OwnedKind::new(self.kinds.clone(), Kind::new::<A>(kind), options)
    }

    /// Notifies the holder of a shard that it has new mail.
    #[doc(hidden)]
    pub fn hint(&self, kind: &'static str, shard: u8) {
        self.shared.hint(kind, shard);
    }

    /// Starts a kind. The future is boxed here, so that a program does not compile it again.
    #[inline(never)]
    fn host(&self, kind: Kind, options: Option<Options>) -> BoxFuture<'_, Result<(), StartError>> {
        Box::pin(self.kinds.run(kind, options))
    }
}

impl fmt::Debug for Durables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Durables").field("store", &self.shared.store).finish_non_exhaustive()
    }
}
