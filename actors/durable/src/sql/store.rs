//! The handle to a database of durable actors.

use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use umbel_actors::__private::simulation::{Tables, database_probe, is_simulated};
use umbel_actors::Traces;
use umbel_database::{Database, DatabaseKind};

use crate::sql::arguments::Values;
use crate::sql::error::OpenStoreError;
use crate::sql::indexes::{self, EventIndexing};
use crate::sql::lock::Lock;
use crate::sql::pools::Pools;
use crate::sql::postgres::{self, Postgres};
use crate::sql::search::Searches;
use crate::sql::statement::Route;
use crate::sql::{identity, migrate, sqlite};
use crate::store::probe::{DatabaseProbe, FeedProbe};
use crate::store::{Deployment, Read};
use crate::{Store, StoreError};

/// The connections of a shared log. The second one serves while the pool checks the first.
const DEDICATED_CONNECTIONS: u32 = 2;

/// The store of durable actors in SQLite or PostgreSQL. Cheap to clone.
///
/// ```
/// use serde::{Deserialize, Serialize};
/// use umbel::durable::{Durables, Failure, SqlStore};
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
///     let store = SqlStore::open("sqlite::memory:").await?; // or sqlite:site.db, or postgres://...
///     let durables = Durables::start(&System::new("site"), store).await?;
///     assert_eq!(durables.run::<Counter>().await?.get("visits").add(1).await?, 1);
///     Ok(())
/// }
/// ```
///
/// A SQLite file serves one process, or the development nodes of one machine. The store locks the file
/// `DATABASE-lock` for that, until its last clone is dropped. A production cluster needs PostgreSQL.
///
/// The store works behind PgBouncer in transaction mode, also if that has no prepared statements.
#[derive(Clone)]
pub struct SqlStore(Arc<Inner>);

struct Inner {
    pools: Pools,
    event_indexing: EventIndexing,
    identity: i64,
    searches: Searches,
    probe: Option<Arc<dyn DatabaseProbe>>,
    traces: OnceLock<Arc<dyn Traces>>,
    /// `None` on SQLite.
    postgres: Option<Postgres>,
    /// The way in which SQLite gets values.
    values: Values,
    lock: Arc<Mutex<Option<(Lock, Deployment)>>>,
    reports_unique_violations: AtomicBool,
}

impl SqlStore {
    /// Opens the database at a [URL](umbel_database::DatabaseUrl), and creates or upgrades the store's tables.
    /// Several nodes may do so at the same time. It waits for the indexes of those tables.
    ///
    /// # Errors
    /// Returns an [`OpenStoreError`].
    pub async fn open(url: &str) -> Result<Self, OpenStoreError> {
        Self::opening(url).await
    }

    /// Creates a store in an open database, which it shares with the program's own tables.
    ///
    /// # Errors
    /// Returns an [`OpenStoreError`].
    pub async fn new(database: Database) -> Result<Self, OpenStoreError> {
        Self::preparing(database).await
    }

    fn opening(url: &str) -> BoxFuture<'_, Result<Self, OpenStoreError>> {
        Box::pin(async move { Self::preparing(Database::open(url).await?).await })
    }

    fn preparing(database: Database) -> BoxFuture<'static, Result<Self, OpenStoreError>> {
        Box::pin(async move {
            let postgres = match database.kind() {
                DatabaseKind::Postgres => Some(Postgres::new(&database).await?),
                _ => None,
            };
            migrate::run(&database).await?;
            indexes::index_mail(&database).await?;
            let mut values = Values::Escaped;
            match &postgres {
                Some(_) => postgres::sequence::mend(&database).await,
                None => values = sqlite::values(&database).await?,
            }
            let identity = identity::of(&database).await?;
            let probe = database_probe(&match database.url().path() {
                _ if postgres.is_some() => Tables::Schema(database.schema()),
                Some(file) => Tables::File(file.to_owned()),
                None => Tables::Memory,
            });
            let store = Self(Arc::new(Inner {
                probe: probe.and_then(|it| it.downcast_ref().cloned()),
                pools: Pools::new(database),
                event_indexing: EventIndexing::default(),
                identity,
                searches: Searches::default(),
                traces: OnceLock::new(),
                postgres,
                values,
                lock: Arc::default(),
                reports_unique_violations: AtomicBool::new(false),
            }));
            // The program's build chooses the release of SQLite. Any other failure can pass by itself.
            let trial = Read { stamps: vec![0], mail: vec![0], ..Read::default() };
            if let Err(why @ StoreError::Malformed(_)) = store.read(&trial).await {
                return Err(OpenStoreError::Malformed(why));
            }
            Ok(store)
        })
    }

    /// Reports to the caller that a new state violates a unique index that the program has added to `umbel_state`.
    /// This also holds for all clones of the store.
    ///
    /// The caller gets [`NotUnique`](crate::DurableError::NotUnique), which `?` in a route turns into status
    /// 409. By default it gets [`Failed`](crate::DurableError::Failed) with the database's text, as after a
    /// panic. In both cases the turn is undone, and a stored message is tried again.
    ///
    /// The error names no index. If a state has several unique values, query `umbel_state` for the one that is taken.
    /// On SQLite, a violation in a trigger of `umbel_state` also counts.
    ///
    /// The store of the actor's holder decides, so use this on every node.
    #[must_use]
    pub fn report_unique_violations(self) -> Self {
        self.0.reports_unique_violations.store(true, Relaxed);
        self
    }

    /// Returns the database, for the program's own SQL. Unless it is in memory, durable actors go on while the program
    /// uses all its connections.
    #[must_use]
    pub fn database(&self) -> &Database {
        &self.0.pools.shared
    }

    /// Gives up the lock of a SQLite file, although clones of the store still exist.
    #[doc(hidden)]
    pub fn unlock(&self) {
        self.0.lock.lock().take();
    }

    /// Returns the same store with a small pool of its own, unless its database is in memory.
    pub(crate) fn with_own_pool(&self) -> Option<Self> {
        let database = self.database().with_own_pool(DEDICATED_CONNECTIONS)?;
        let postgres = self.postgres().map(|it| Postgres::by(it.route, &database));
        Some(Self(Arc::new(Inner {
            pools: Pools::only(database),
            event_indexing: EventIndexing::default(),
            identity: self.0.identity,
            probe: self.0.probe.clone(),
            searches: Searches::default(),
            traces: OnceLock::new(),
            postgres,
            values: self.0.values,
            lock: self.0.lock.clone(),
            reports_unique_violations: AtomicBool::new(false),
        })))
    }

    pub(crate) fn stored_identity(&self) -> i64 {
        self.0.identity
    }

    pub(crate) fn traces(&self) -> &OnceLock<Arc<dyn Traces>> {
        &self.0.traces
    }

    pub(crate) fn database_probe(&self) -> Option<&dyn DatabaseProbe> {
        self.0.probe.as_deref()
    }

    pub(crate) fn observer(&self) -> Option<Arc<dyn FeedProbe>> {
        self.database_probe().map(DatabaseProbe::feeds)
    }

    pub(crate) fn pools(&self) -> &Pools {
        &self.0.pools
    }

    pub(crate) fn searches(&self) -> &Searches {
        &self.0.searches
    }

    /// Adds the index of events by their key in the background.
    pub(crate) fn index_events(&self) {
        self.0.event_indexing.start(self.database());
    }

    /// Handles the error of a commit.
    pub(crate) fn commit_failure(&self, why: StoreError) -> StoreError {
        match why {
            StoreError::NotUnique(why) if !self.0.reports_unique_violations.load(Relaxed) => {
                StoreError::Rejected(why)
            }
            why => why,
        }
    }

    pub(crate) fn postgres(&self) -> Option<&Postgres> {
        self.0.postgres.as_ref()
    }

    pub(crate) fn route(&self) -> Route {
        self.postgres().map_or(Route::Direct, |it| it.route)
    }

    pub(crate) fn target(&self) -> sqlite::Target<'_> {
        let is_shared = self.0.lock.lock().as_ref().is_some_and(|(_, it)| *it != Deployment::Alone);
        sqlite::Target { pool: self.pools().writer(), values: self.0.values, is_shared }
    }

    /// Empties the write-ahead log of a SQLite file, which keeps earlier versions of deleted rows.
    pub(crate) async fn empty_log(&self) {
        if self.postgres().is_none() {
            sqlite::log::empty(self.database(), self.target()).await;
        }
    }

    /// Checks that SQLite can serve a deployment, and locks its file.
    pub(crate) fn lock(&self, deployment: Deployment) -> Result<(), String> {
        // The machines of a simulation can share a file, which takes the place of PostgreSQL.
        if self.postgres().is_none() && deployment == Deployment::Production && !is_simulated() {
            return Err(
                "the nodes of a production cluster cannot share SQLite; use PostgreSQL".into()
            );
        }
        let mut lock = self.0.lock.lock();
        if let (Some(path), None) = (self.database().url().path(), &*lock) {
            *lock = Some((Lock::take(path, deployment)?, deployment));
        }
        Ok(())
    }
}

impl fmt::Debug for SqlStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SqlStore").field(self.database().url()).finish()
    }
}
