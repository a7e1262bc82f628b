//! The pools of one database.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use sqlx::any::AnyConnectOptions;
use sqlx::postgres::PgConnectOptions;
use sqlx::{AnyPool, PgPool, Pool};
use tokio::sync::Notify;

use crate::freshness::Freshness;
use crate::options::DatabaseOptions;
use crate::pool::{self, Shared};
use crate::url::DatabaseKind;

/// A pool for each driver. They connect to the same host, and close together.
pub(crate) struct Pools {
    pub(crate) any: AnyPool,
    /// `None` on SQLite, and if there is a parent.
    native: Option<PgPool>,
    /// True once the program has asked for the native pool.
    is_native_used: AtomicBool,
    /// Notified when a caller of any of the database's pools has waited in vain for a connection.
    pub(crate) timed_out: Arc<Notify>,
    pub(crate) shared: Arc<Shared>,
    /// The pools of [`Self::add`].
    further: Mutex<Vec<Weak<Self>>>,
    /// The pools that these were added to, through which they learn of a new primary.
    parent: Option<Arc<Self>>,
}

impl Pools {
    pub(crate) fn new(
        options: &DatabaseOptions,
        connect: AnyConnectOptions,
        shared: Arc<Shared>,
    ) -> Result<Arc<Self>, sqlx::Error> {
        let mut any = pool::options(options, shared.clone());
        let mut native = None;
        if options.url.kind() == DatabaseKind::Postgres {
            let connect = PgConnectOptions::try_from(&connect)?;
            native = Some(pool::postgres(options, shared.clone()).connect_lazy_with(connect));
        } else if !options.url.is_memory() {
            any = pool::watch_sqlite_schema(any);
        }
        let any = any.connect_lazy_with(connect);
        Ok(Arc::new(Self {
            any,
            native,
            is_native_used: AtomicBool::new(false),
            timed_out: Arc::default(),
            shared,
            further: Mutex::default(),
            parent: None,
        }))
    }

    /// Adds a pool for Umbel's own statements. Their columns never change, so it does not watch the schema.
    pub(crate) fn add(self: &Arc<Self>, options: &DatabaseOptions) -> Arc<Self> {
        // The host is read under the lock, so the pool cannot miss a redirection.
        let mut further = self.further.lock().unwrap_or_else(PoisonError::into_inner);
        let connect = Arc::unwrap_or_clone(self.any.connect_options());
        let shared =
            Arc::new(Shared { freshness: Freshness::without_history(), ..Shared::default() });
        let added = Arc::new(Self {
            any: pool::options(options, shared.clone()).connect_lazy_with(connect),
            native: None,
            is_native_used: AtomicBool::new(false),
            timed_out: self.timed_out.clone(),
            shared,
            further: Mutex::default(),
            parent: Some(self.clone()),
        });
        further.retain(|it| it.strong_count() > 0);
        further.push(Arc::downgrade(&added));
        added
    }

    /// Returns the pool of the native driver for the program, or `None` on SQLite.
    pub(crate) fn use_native(&self) -> Option<&PgPool> {
        self.root().is_native_used.store(true, Ordering::Relaxed);
        self.native()
    }

    /// Returns the pool of the native driver, if the program uses it.
    pub(crate) fn native(&self) -> Option<&PgPool> {
        let root = self.root();
        root.native.as_ref().filter(|_| root.is_native_used.load(Ordering::Relaxed))
    }

    fn root(&self) -> &Self {
        self.parent.as_deref().map_or(self, Self::root)
    }

    fn further(&self) -> Vec<Arc<Self>> {
        let further = self.further.lock().unwrap_or_else(PoisonError::into_inner);
        further.iter().filter_map(Weak::upgrade).collect()
    }

    /// Gives all new connections other options.
    pub(crate) fn renew(&self, connect: &AnyConnectOptions) -> Result<(), sqlx::Error> {
        if let Some(native) = &self.native {
            native.set_connect_options(connect.try_into()?);
        }
        self.any.set_connect_options(connect.clone());
        self.further().iter().try_for_each(|it| it.renew(connect))
    }

    /// Sends all new connections to another host, and replaces the open ones.
    pub(crate) fn redirect(&self, connect: &AnyConnectOptions) -> Result<(), sqlx::Error> {
        self.renew(connect)?;
        self.shared.freshness.expire();
        self.further().iter().try_for_each(|it| it.redirect(connect))
    }

    pub(crate) async fn close(&self) {
        let further = self.further();
        // A pool refuses new work from the call on, before its future is polled.
        let native = self.native.as_ref().map(Pool::close);
        let mut closing = vec![self.any.close()];
        closing.extend(further.iter().map(|it| it.any.close()));
        for pool in closing {
            pool.await;
        }
        if let Some(native) = native {
            native.await;
        }
    }
}

/// Returns the number of connections that are in use or being opened.
pub(crate) fn in_use(pool: &Pool<impl sqlx::Database>) -> u32 {
    pool.size().saturating_sub(u32::try_from(pool.num_idle()).unwrap_or(u32::MAX))
}
