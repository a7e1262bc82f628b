//! The entities and singletons of a module.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::time::Instant;
use umbel_actors::methods::Error;
use umbel_actors::{Address, AskError, RemoteMessage};
use umbel_ownership::__private::{Declaration, find_singleton};
use umbel_ownership::entities::AsyncEntity;
use umbel_ownership::{Entities, EntityOptions, Ownable, Ownership, OwnershipError};
use umbel_services::Failure;

use crate::app::App;
use crate::modules::Registration;
use crate::modules::part::Part;

impl App {
    /// Returns the entities of a name, on whichever nodes run their module.
    ///
    /// Only the first call that finds them asks the cluster. The handle stays valid across reloads and unloads.
    ///
    /// # Errors
    /// Returns [`AskError::NoOwner`] if no node has registered the name yet, or if this node reaches no leader.
    /// Returns [`Error::Unsupported`] if the entities have other keys or messages.
    pub async fn entities<E: AsyncEntity>(&self, name: &str) -> Result<Entities<E>, Error> {
        self.find_owned(name, self.ownership().find_entities(name)).await
    }

    /// Returns the address of a singleton, on whichever node runs it.
    ///
    /// Only the first call that finds it asks the cluster. The address stays valid across reloads and unloads.
    ///
    /// # Errors
    /// Returns the errors of [`entities`](Self::entities).
    pub async fn singleton<M: RemoteMessage>(&self, name: &str) -> Result<Address<M>, Error> {
        self.find_owned(name, find_singleton(self.ownership(), name)).await
    }

    async fn find_owned<H: Clone + Send + Sync + 'static>(
        &self,
        name: &str,
        find: impl Future<Output = Result<Option<H>, OwnershipError>>,
    ) -> Result<H, Error> {
        let found = self.state::<RwLock<BTreeMap<String, H>>>();
        if let Some(handle) = found.read().get(name) {
            return Ok(handle.clone());
        }
        match find.await {
            Ok(Some(handle)) => Ok(found.write().entry(name.to_owned()).or_insert(handle).clone()),
            Ok(None) | Err(OwnershipError::NoQuorum) => Err(AskError::NoOwner.into()),
            Err(why) => Err(Error::Unsupported(why.to_string())),
        }
    }
}

/// The entities or the singleton of one instance of a module.
struct Owned {
    name: String,
    ownership: Ownership,
    declaration: Declaration,
}

/// Lets a module own the entities of a name.
pub(crate) fn entities<E: AsyncEntity>(
    module: &mut Registration,
    name: &str,
    options: EntityOptions<E>,
) -> Result<(), Failure> {
    register(module, format!("entities/{name}"), Declaration::entities(name, options))
}

/// Lets a module own a singleton.
pub(crate) fn singleton<O: Ownable<Form>, Form>(
    module: &mut Registration,
    name: &str,
    make: impl Fn() -> O + Send + Sync + 'static,
) -> Result<(), Failure> {
    register(module, format!("singleton/{name}"), Declaration::singleton(name, make))
}

fn register(
    module: &mut Registration,
    name: String,
    declaration: Result<Declaration, OwnershipError>,
) -> Result<(), Failure> {
    let declaration = declaration.map_err(|why| Failure::new(format!("{name}: {why}")))?;
    let ownership = App::of(module.context())?.ownership().clone();
    module.part(Arc::new(Owned { name, ownership, declaration }));
    Ok(())
}

impl Part for Owned {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn start(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async { Ok(self.declaration.offer(&self.ownership).await?) })
    }

    fn serve(&self) -> BoxFuture<'_, ()> {
        Box::pin(async { self.declaration.apply(&self.ownership) })
    }

    fn retired(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.declaration.unused(&self.ownership))
    }

    fn stop(&self, until: Instant) -> BoxFuture<'_, Vec<String>> {
        Box::pin(async move {
            // The leave hands everything over at once, and the hooks of other modules may still call.
            if self.ownership.node().system().is_ending() {
                return Vec::new();
            }
            self.declaration.withdraw(&self.ownership, until).await
        })
    }
}
