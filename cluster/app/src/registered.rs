//! The actors of a module that other nodes find in the registry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use umbel_actors::simple::Actor;
use umbel_actors::{Address, RemoteMessage};
use umbel_cluster::{Instance, Node, Offer, RegisterError};

use crate::app::App;
use crate::modules::part::Part;
use crate::modules::registration::tolerated_child;
use crate::modules::{Failure, Registration};

/// The entry of one instance's actor.
struct Registered<M: RemoteMessage> {
    module: String,
    name: String,
    node: Node,
    address: Address<M>,
    offer: Offer,
    /// The time in which it has to pass a health check, if it replaces a healthy actor.
    healthy_within: Option<Duration>,
    /// A second registration would hide the actor until its next health check.
    is_registered: AtomicBool,
}

/// Adds an actor to a module's supervisor, and registers it while that instance of the module serves.
pub(crate) fn register<A: Actor<Message: RemoteMessage>>(
    module: &mut Registration,
    name: &str,
    make: impl Fn() -> A + Send + Sync + 'static,
    offer: impl FnOnce(&Address<A::Message>) -> Offer,
) -> Result<(), Failure> {
    let node = App::of(module.context())?.node().clone();
    let child = module.system().supervised(module.actor_name(name), make);
    let address = child.handle().clone();
    let offer = offer(&address);
    let checks_take = offer.health.interval.saturating_mul(offer.health.passes.saturating_sub(1));
    let part = Registered {
        module: module.name().into(),
        name: name.into(),
        node,
        offer,
        address,
        healthy_within: (module.generation() > 1)
            .then(|| module.context().options().healthy.saturating_add(checks_take)),
        is_registered: false.into(),
    };
    // Bad input can make an actor panic, and retries would take it to each replica until all had exited.
    tolerated_child(module, child);
    module.part(Arc::new(part));
    Ok(())
}

impl<M: RemoteMessage> Registered<M> {
    async fn enter(&self) -> Result<(), RegisterError> {
        if !self.is_registered.load(Ordering::SeqCst) {
            self.node.register_with(&self.name, &self.address, self.offer.clone()).await?;
            self.is_registered.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    fn is_only_another_here(&self, healthy: &[Instance<M>]) -> bool {
        let node = self.node.id();
        healthy.iter().any(|it| it.node == node)
            && healthy.iter().all(|it| it.address != self.address)
    }

    /// Waits until callers can find this actor, if they can find its predecessor on this node.
    async fn replace_healthy(&self, within: Duration) -> Result<(), Failure> {
        let mut healthy = self.node.discovery::<M>(self.name.as_str());
        let passed = async {
            while self.is_only_another_here(healthy.instances()) {
                healthy.changed().await;
            }
        };
        timeout(within, passed)
            .await
            .map_err(|_| Failure::new(format!("it has not become healthy within {within:?}; its check has to pass before the module's tasks run")))
    }
}

impl<M: RemoteMessage> Part for Registered<M> {
    fn name(&self) -> String {
        format!("registered/{}/{}", self.module, self.name)
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(()) })
    }

    /// Registers the actor here, because an invalid offer must fail the load.
    fn check(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async {
            self.enter().await?;
            match self.healthy_within {
                Some(within) => self.replace_healthy(within).await,
                None => Ok(()),
            }
        })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if let Err(why) = self.enter().await {
                tracing::warn!(target: "umbel", name = self.name, %why, "an actor of a module is not registered");
            }
        })
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        self.pause()
    }

    fn pause(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            self.is_registered.store(false, Ordering::SeqCst);
            self.node.unregister(&self.name, &self.address).await;
        })
    }

    fn stop(&self, _: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async {
            self.pause().await;
            Vec::new()
        })
    }
}
