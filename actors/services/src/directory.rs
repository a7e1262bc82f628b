//! Finding services by name.

mod local;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use thiserror::Error;
use umbel_actors::Address;
use umbel_derive::DebugAsDisplay;

use crate::host::ServiceView;
use crate::message::ServiceMessage;

pub use self::local::LocalDirectory;

/// A registry in which services are registered, and found by name. It connects this crate to a
/// cluster's registry.
///
/// [`LocalDirectory`] holds the services of one system. `umbel::cluster::ClusterDirectory` uses
/// the registry of a node, and finds the services of all nodes.
pub trait Directory: Send + Sync + 'static {
    /// Returns the available instances of a service, as a list that stays up to date.
    fn follow(&self, service: &str) -> Box<dyn Follow>;

    /// Registers an instance that runs here. It is available while it [is
    /// healthy](ServiceView::is_well), and is removed when it has stopped for good.
    fn register(&self, view: ServiceView) -> BoxFuture<'_, Result<(), DirectoryError>>;

    /// Removes an instance that runs here, so that it gets no more requests.
    fn deregister(&self, view: ServiceView) -> BoxFuture<'_, ()>;

    /// Asks other nodes to prefer other instances to this one. Returns whether there are any.
    #[doc(hidden)]
    fn mark_as_leaving(&self, _view: ServiceView) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }
}

impl<D: Directory + ?Sized> Directory for Arc<D> {
    fn follow(&self, service: &str) -> Box<dyn Follow> {
        (**self).follow(service)
    }

    fn register(&self, view: ServiceView) -> BoxFuture<'_, Result<(), DirectoryError>> {
        (**self).register(view)
    }

    fn deregister(&self, view: ServiceView) -> BoxFuture<'_, ()> {
        (**self).deregister(view)
    }

    fn mark_as_leaving(&self, view: ServiceView) -> BoxFuture<'_, bool> {
        (**self).mark_as_leaving(view)
    }
}

/// The available instances of a service, kept up to date.
pub trait Follow: Send {
    /// Returns the current instances. Their order is stable, and while nothing changes, the
    /// returned list is the same `Arc`.
    fn instances(&mut self) -> Arc<[Instance]>;

    /// Waits until the instances may differ from the last result of [`Follow::instances`]. This
    /// method is cancel safe.
    fn changed(&mut self) -> BoxFuture<'_, ()>;
}

/// An instance of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The address of the instance.
    pub address: Address<ServiceMessage>,
    /// The node that the instance runs on; `None` for this node.
    pub node: Option<Arc<str>>,
    /// The instance's identifier for [`Policy::ByKey`](crate::Policy::ByKey), the same on every
    /// node.
    pub place: u64,
    /// True if the instance [is guarded](ServiceView::is_guarded).
    pub is_guarded: bool,
}

/// The reason why an instance was not registered.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum DirectoryError {
    /// The service has stopped.
    #[error("the service has stopped")]
    Ended,
    /// The directory refused the service.
    #[error("the directory refused the service: {0}")]
    Refused(String),
}
