//! The routing table, which can change while servers use it.

mod group;
mod index;
mod table;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use axum::Router;
use axum::http::{Method, Uri};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::watch;
use umbel_derive::DebugAsDisplay;

pub use group::Group;
use group::Groups;
use table::Table;
pub use table::{PREFIX_BYTES_MAX, ROUTES_MAX};

/// Paths that the server handles itself.
pub const RESERVED: [&str; 3] = ["/healthz", "/readyz", "/metrics"];

/// A routing table that maps path prefixes to routers. Clones share the same table, which can be
/// used by any number of servers.
///
/// A router that is mounted at `/catalog` gets `/catalog/tea` as `/tea`, and both `/catalog` and
/// `/catalog/` as `/`, like with axum's `nest_service`. No prefix can be below another one, so each
/// path has at most one router.
///
/// A request without a matching prefix gets status 404, which clients and caches may treat as
/// final. If a router was [suspended](Mounted::suspend), requests get 503 with `Retry-After` until
/// another router is mounted there.
///
/// ```
/// use umbel::http::axum::{Router, routing::get};
/// use umbel::http::Routes;
///
/// let routes = Routes::new();
/// let v1 = Router::new().route("/tea", get(|| async { "250" }));
/// let mut catalog = routes.mount("/catalog", v1)?;
/// assert!(routes.mount("/catalog/tea", Router::new()).is_err());
///
/// let v2 = Router::new().route("/tea", get(|| async { "260" }));
/// let retired = catalog.replace(v2);          // each request is handled by v1 or v2
/// assert!(retired.is_idle());
/// catalog.unmount();
/// assert_eq!(routes.prefixes().len(), 0);
/// # Ok::<(), umbel::http::MountError>(())
/// ```
#[derive(Clone, Default)]
pub struct Routes {
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    table: ArcSwap<Prefixes>,
    /// Locked while the table is changed.
    changing: Mutex<()>,
    /// True while routers are still to be mounted.
    is_incomplete: AtomicBool,
}

/// The prefixes with a router, and the suspended ones. No prefix is in both.
#[derive(Clone, Default)]
struct Prefixes {
    mounted: Table<Arc<Generation>>,
    suspended: Table<()>,
    /// The routers of modules.
    groups: Groups,
}

/// The entry for a path.
pub(crate) enum Found {
    /// A router.
    Mounted(Arc<Generation>),
    /// A prefix whose router is suspended.
    Suspended(Arc<str>),
}

/// A router mounted at its prefix. Each request holds a reference, so its drop means that all
/// requests have ended.
pub(crate) struct Generation {
    pub(crate) router: Router,
    pub(crate) prefix: Arc<str>,
    /// Reports that the router was dropped. It must be the last field, so that it is dropped last.
    _dropped: watch::Sender<()>,
}

/// Error returned when a router cannot be mounted. The table is unchanged.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MountError {
    /// The text is not a valid prefix.
    #[error("{prefix:?} is not a prefix: {why}; write it like /catalog or /shop/catalog")]
    NotAPrefix {
        /// The text.
        prefix: String,
        /// The reason.
        why: &'static str,
    },
    /// A router is already mounted at this prefix, or at one above or below it.
    #[error("cannot mount {prefix}: {by} is already mounted; unmount or replace it first")]
    Taken {
        /// The prefix.
        prefix: String,
        /// The prefix that is already mounted.
        by: String,
    },
    /// The server handles this path itself.
    #[error("cannot mount {prefix}: {by} is a path of the server itself; choose another prefix")]
    Reserved {
        /// The prefix.
        prefix: String,
        /// The server's path.
        by: &'static str,
    },
    /// The maximum number of routers is already mounted.
    #[error(
        "cannot mount {prefix}: the limit of {ROUTES_MAX} routers is reached; unmount another one first"
    )]
    Full {
        /// The prefix.
        prefix: String,
    },
    /// Another module has the same route or fallback, or one module's paths lie within those of the other.
    #[error("its routes conflict with those of module '{module}': {why}")]
    #[non_exhaustive]
    Conflict {
        /// The module that has the route.
        module: String,
        /// A description that names the route.
        why: String,
    },
}

impl Routes {
    /// Creates an empty table.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Mounts `router` at `prefix`, until the returned handle is dropped.
    ///
    /// A prefix is one or more segments of letters, digits, `-`, `.`, `_` and `~`, each after a
    /// slash.
    ///
    /// # Errors
    /// Returns an error if the prefix is invalid, or overlaps with a mounted one or with a path of
    /// the server itself.
    pub fn mount(&self, prefix: &str, router: Router) -> Result<Mounted, MountError> {
        check_prefix(prefix)?;
        let prefix: Arc<str> = prefix.into();
        let generation = Generation::new(&prefix, router);
        // The closure gets a clone: dropping a refused router may unmount others that it owns,
        // which needs the lock.
        self.change(|prefixes| {
            prefixes.mounted.insert(prefix.clone(), generation.clone())?;
            prefixes.suspended.remove_overlapping(&prefix);
            Ok(())
        })?;
        Ok(Mounted { routes: self.clone(), prefix, is_kept: false })
    }

    /// Returns the prefixes of all mounted routers, sorted.
    #[must_use]
    pub fn prefixes(&self) -> Vec<Arc<str>> {
        self.shared.table.load().mounted.prefixes().cloned().collect()
    }

    /// Says whether routers are still to be mounted, as during a start. While they are, a request without
    /// a matching prefix gets 503 with `Retry-After` instead of 404.
    pub fn set_incomplete(&self, is_incomplete: bool) {
        self.shared.is_incomplete.store(is_incomplete, Ordering::Release);
    }

    pub(crate) fn is_incomplete(&self) -> bool {
        self.shared.is_incomplete.load(Ordering::Acquire)
    }

    /// Returns the entry for a request.
    pub(crate) fn find(&self, method: &Method, uri: &Uri, is_incomplete: bool) -> Option<Found> {
        let path = uri.path();
        // The guard keeps the old table alive if it is replaced meanwhile.
        let table = self.shared.table.load();
        let mounted = table.mounted.find(path).map(|(_, router)| Found::Mounted(router.clone()));
        let suspended = || Some(Found::Suspended(table.suspended.find(path)?.0.clone()));
        mounted.or_else(suspended).or_else(|| table.groups.find(method, uri, is_incomplete))
    }

    fn change<T>(&self, change: impl FnOnce(&mut Prefixes) -> T) -> T {
        let _changing = self.shared.changing.lock();
        let mut table = Prefixes::clone(&self.shared.table.load());
        let outcome = change(&mut table);
        self.shared.table.store(Arc::new(table));
        outcome
    }
}

/// Checks that a prefix is valid, and overlaps with no path of the server itself.
fn check_prefix(prefix: &str) -> Result<(), MountError> {
    table::check(prefix)?;
    match RESERVED.into_iter().find(|reserved| table::overlap(reserved, prefix)) {
        Some(by) => Err(MountError::Reserved { prefix: prefix.into(), by }),
        None => Ok(()),
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Routes").field(&self.prefixes()).finish()
    }
}

impl Generation {
    fn new(prefix: &Arc<str>, router: Router) -> Arc<Self> {
        // Nested in a router of its own, it keeps its own fallbacks, together with the layers that
        // guard them.
        let router = match &**prefix {
            "/" => router.with_state(()),
            _ => Router::new().nest_service(prefix, router),
        };
        Arc::new(Self { router, prefix: prefix.clone(), _dropped: watch::channel(()).0 })
    }

    fn retired(self: Arc<Self>) -> Retired {
        Retired { prefix: self.prefix.clone(), dropped: self._dropped.subscribe() }
    }
}

/// A handle to a mounted router. Dropping it unmounts the router.
#[must_use = "dropping the handle unmounts the router; see `Mounted::keep`"]
pub struct Mounted {
    routes: Routes,
    prefix: Arc<str>,
    is_kept: bool,
}

impl Mounted {
    /// Returns the prefix.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Replaces the router in one step: each request is handled by either the old or the new one.
    /// Requests in progress are completed by the old router.
    pub fn replace(&mut self, router: Router) -> Retired {
        let generation = Generation::new(&self.prefix, router);
        let old = self.routes.change(|table| table.mounted.replace(&self.prefix, generation));
        old.expect("a mounted prefix stays in the table until it is unmounted").retired()
    }

    /// Unmounts the router. New requests get status 404, requests in progress are completed.
    pub fn unmount(mut self) -> Retired {
        self.is_kept = true;
        self.remove().expect("a mounted prefix stays in the table until it is unmounted").retired()
    }

    /// Unmounts the router temporarily. New requests get status 503 with `Retry-After` until a
    /// router is mounted at this prefix again, or at one that overlaps with it. Requests in
    /// progress are completed.
    ///
    /// At most [`ROUTES_MAX`] prefixes can be suspended. Requests to any further one get status
    /// 404.
    pub fn suspend(mut self) -> Retired {
        self.is_kept = true;
        let removed = self.routes.change(|table| {
            let removed = table.mounted.remove(&self.prefix);
            // The prefix was mounted, so it overlaps with no other one. The only possible error is
            // a full table.
            let _ = table.suspended.insert(self.prefix.clone(), ());
            removed
        });
        removed.expect("a mounted prefix stays in the table until it is unmounted").retired()
    }

    /// Keeps the router mounted as long as the table exists.
    pub fn keep(mut self) {
        self.is_kept = true;
    }

    fn remove(&self) -> Option<Arc<Generation>> {
        self.routes.change(|table| table.mounted.remove(&self.prefix))
    }
}

impl Drop for Mounted {
    fn drop(&mut self) {
        if !self.is_kept {
            self.remove();
        }
    }
}

impl fmt::Debug for Mounted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Mounted").field(&self.prefix).finish()
    }
}

/// A router that was replaced or unmounted. It gets no new requests.
#[derive(Clone)]
pub struct Retired {
    prefix: Arc<str>,
    dropped: watch::Receiver<()>,
}

impl Retired {
    /// Waits up to `within` for all requests of the router to end. Returns whether they have ended.
    ///
    /// A request ends when its response has been passed on to the connection, which may still be
    /// sending it. The router is dropped after the last one, unless there is another clone of it.
    ///
    /// Upgraded connections (WebSockets) are not waited for.
    pub async fn idle(&self, within: Duration) -> bool {
        let mut dropped = self.dropped.clone();
        let all = async { while dropped.changed().await.is_ok() {} };
        tokio::time::timeout(within, all).await.is_ok()
    }

    /// Returns whether all requests of the router have ended.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.dropped.has_changed().is_err()
    }

    /// Returns the prefix that the router was mounted at.
    #[must_use]
    pub fn prefix(&self) -> &str {
        &self.prefix
    }
}

impl fmt::Debug for Retired {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Retired");
        debug.field("prefix", &self.prefix).field("is_idle", &self.is_idle()).finish()
    }
}
