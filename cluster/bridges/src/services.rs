//! Services on the nodes of a cluster: a [`Directory`] of [`umbel_services`] that uses the registry
//! of a [`Node`].
//!
//! ```no_run
//! # use serde::{Deserialize, Serialize};
//! # use umbel::services::{CallContext, Failure, Handle, Method, Methods, Service};
//! # #[derive(Clone, Serialize, Deserialize)]
//! # struct Price { item: String }
//! # impl Method for Price { const NAME: &'static str = "price"; type Answer = u64; }
//! # struct Catalog;
//! # impl Service for Catalog {
//! #     fn methods(methods: Methods<Self>) -> Methods<Self> { methods.on::<Price>() }
//! # }
//! # impl Handle<Price> for Catalog {
//! #     async fn handle(&self, _: Price, _: &CallContext) -> Result<u64, Failure> { Ok(250) }
//! # }
//! # async fn two() -> Result<(), Box<dyn std::error::Error>> {
//! use umbel::cluster::ClusterDirectory;
//! use umbel::services::{ServiceHost, ServiceManager};
//! use umbel::Node;
//!
//! let node = Node::dev("a").listen("127.0.0.1:7401").start().await?;         // one process
//! let services = ServiceManager::builder(node.system())
//!     .directory(ClusterDirectory::new(&node))
//!     .build();
//! services.start(ServiceHost::new("catalog", || Catalog)).await?;
//!
//! let node = Node::dev("b").join(["127.0.0.1:7401"]).start().await?;         // another
//! let services = ServiceManager::builder(node.system())
//!     .directory(ClusterDirectory::new(&node))
//!     .build();
//! assert_eq!(services.call("catalog", Price { item: "tea".into() }).await?, 250);
//! # Ok(())
//! # }
//! ```
//!
//! A service is registered under its own name with the tag [`SERVICE_TAG`]. Callers can find it as
//! long as [it is healthy](ServiceView::is_well) and its node is up. Calls within a node are not
//! encoded.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use umbel_cluster::{Discovery, HealthCheck, Node, Offer, Query};
use umbel_services::{Directory, DirectoryError, Follow, Instance, ServiceMessage, ServiceView};

/// The tag of all services in the registry.
pub const SERVICE_TAG: &str = "umbel.service";

/// The metadata key of an instance's random number, by which all nodes pick the same instance for a
/// key.
const PLACE: &str = "umbel.place";

/// The metadata key of an instance that shuts down. Other nodes call it only if there is no other.
const LEAVING: &str = "umbel.leaving";

/// The metadata key of an instance that [is guarded](ServiceView::is_guarded).
const GUARDED: &str = "umbel.guarded";

/// The second name of each instance on a node that gives way. Other nodes call it only if there is no other.
const GIVING_WAY: &str = "umbel.giving-way";

/// The directory of the services on all linked nodes. Cheap to clone.
#[derive(Clone)]
pub struct ClusterDirectory {
    node: Node,
}

impl ClusterDirectory {
    /// Returns the directory of a node.
    #[must_use]
    pub fn new(node: &Node) -> Self {
        Self { node: node.clone() }
    }
}

impl Directory for ClusterDirectory {
    fn follow(&self, service: &str) -> Box<dyn Follow> {
        let discovery = self.node.discovery(Query::name(service).tag(SERVICE_TAG));
        let giving_way = self.node.discovery(Query::name(GIVING_WAY));
        Box::new(Followed { discovery, giving_way, listed: None })
    }

    fn register(&self, view: ServiceView) -> BoxFuture<'_, Result<(), DirectoryError>> {
        Box::pin(async move {
            let checked = Arc::new(Checked::new(&self.node, &view));
            let check = HealthCheck::custom(move || checked.clone().check());
            let offer = offer(&view, self.node.system().random()).check(check);
            let registered = self.node.register_with(view.name(), view.address(), offer).await;
            registered.map_err(|why| match why {
                umbel_cluster::RegisterError::Ended => DirectoryError::Ended,
                why => DirectoryError::Refused(why.to_string()),
            })
        })
    }

    fn deregister(&self, view: ServiceView) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.node.unregister(view.name(), view.address()).await;
            self.node.unregister(GIVING_WAY, view.address()).await;
        })
    }

    fn mark_as_leaving(&self, view: ServiceView) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let all = self.follow(view.name()).instances();
            let Some(own) = all.iter().find(|it| it.address == *view.address()) else {
                return false;
            };
            // A new check would hide the instance from its own node until it has passed.
            let offer = offer(&view, own.place).metadata(LEAVING, "1").check(HealthCheck::None);
            self.node.register_with(view.name(), view.address(), offer).await.is_ok()
                && all.len() > 1
        })
    }
}

/// Returns the tag and the metadata of an instance.
fn offer(view: &ServiceView, place: u64) -> Offer {
    let offer = Offer::new().tag(SERVICE_TAG).metadata(PLACE, format!("{place:016x}"));
    if view.is_guarded() { offer.metadata(GUARDED, "1") } else { offer }
}

/// A registered instance on this node.
struct Checked {
    node: Node,
    view: ServiceView,
    /// True if it has the name [`GIVING_WAY`].
    gives_way: AtomicBool,
}

impl Checked {
    fn new(node: &Node, view: &ServiceView) -> Self {
        Self { node: node.clone(), view: view.clone(), gives_way: AtomicBool::new(false) }
    }

    /// Reports to the other nodes whether this one gives way, and returns whether the instance is healthy.
    async fn check(self: Arc<Self>) -> bool {
        let Self { node, view, .. } = &*self;
        let gives_way = node.owner().is_some_and(|it| it.gives_way().is_some());
        if gives_way != self.gives_way.load(Ordering::Relaxed) {
            let has_name = if gives_way {
                let offer = Offer { check: HealthCheck::None, ..Offer::default() };
                // A wait for a slow peer would fail this check. The next one tries again.
                let registration = node.register_with(GIVING_WAY, view.address(), offer);
                registration.now_or_never().is_some_and(|it| it.is_ok())
            } else {
                node.unregister(GIVING_WAY, view.address()).await;
                false
            };
            self.gives_way.store(has_name, Ordering::Relaxed);
        }
        view.is_well()
    }
}

/// The instances of one service, as the registry reports them.
struct Followed {
    discovery: Discovery<ServiceMessage>,
    giving_way: Discovery<ServiceMessage>,
    /// The current instances. `None` if they may have changed since they were last read.
    listed: Option<Arc<[Instance]>>,
}

impl Follow for Followed {
    fn instances(&mut self) -> Arc<[Instance]> {
        while self.next_change().now_or_never().is_some() {}
        let Self { discovery, giving_way, listed } = self;
        let list = || preferred(discovery.instances(), giving_way.instances());
        listed.get_or_insert_with(list).clone()
    }

    fn changed(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(self.next_change())
    }
}

impl Followed {
    async fn next_change(&mut self) {
        select(pin!(self.discovery.changed()), pin!(self.giving_way.changed())).await;
        self.listed = None;
    }
}

type Found = umbel_cluster::Instance<ServiceMessage>;

/// Leaves out the instances on other nodes that shut down or give way, unless there are no others.
fn preferred(all: &[Found], giving_way: &[Found]) -> Arc<[Instance]> {
    let is_avoided = |it: &Found| {
        it.metadata.contains_key(LEAVING)
            || giving_way.iter().any(|other| other.address == it.address)
    };
    let staying = all.iter().filter(|it| it.address.node().is_none() || !is_avoided(it));
    let staying: Arc<[Instance]> = staying.map(instance).collect();
    if staying.is_empty() { all.iter().map(instance).collect() } else { staying }
}

fn instance(found: &Found) -> Instance {
    let place = found.metadata.get(PLACE).and_then(|place| u64::from_str_radix(place, 16).ok());
    Instance {
        address: found.address.clone(),
        node: found.address.node().map(Into::into),
        place: place.unwrap_or_default(),
        is_guarded: found.metadata.contains_key(GUARDED),
    }
}

impl fmt::Debug for ClusterDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterDirectory").field(&self.node.id()).finish()
    }
}
