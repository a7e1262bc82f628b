//! Entities of which a program knows the name and the messages, but not the type.
//!
//! A node that runs them needs their type for its own shards, and has it in its runner. Any other node
//! sends the bytes of the key as they are.

use std::any::TypeId;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tokio::time::timeout;
use umbel_actors::__private::methods::{Asking, EntityPath, Route, owner};
use umbel_actors::methods::{Error, Keyed};
use umbel_actors::{ASK_DEADLINE, AskError, RemoteMessage, System};

use super::encoding;
use super::key::{KEY_BYTES_MAX, Key};
use super::reference::Reference;
use super::router::Router;
use super::sender::Sender;
use crate::grants::{Kind, Name};
use crate::holding::AnyFamily;
use crate::holding::shared::Shared;

/// All entities of one name with messages of the type `M` and keys of the type `K`, whatever type runs
/// them. [`Ownership::find_any_entities`](crate::Ownership::find_any_entities) returns them, and
/// `AccountRef::entity` takes them. Cheap to clone.
pub struct AnyEntities<M, K> {
    shared: Arc<Shared>,
    name: Name,
    types: PhantomData<fn(M, K)>,
}

/// A function that returns the route for an encoded key. It does not keep the node alive.
type Family<M> =
    Box<dyn Fn(&Arc<Shared>, &[u8]) -> Result<Arc<dyn Route<M>>, String> + Send + Sync>;

/// The route to an entity by its path. It looks the type up for each call, because this node may begin
/// to run the entities later.
struct ByName {
    shared: Arc<Shared>,
    name: Name,
    /// The encoded key, or the reason why it has no encoding.
    key: Result<Vec<u8>, String>,
}

/// A key that is encoded already.
#[derive(Clone, PartialEq, Eq, Hash)]
struct EncodedKey(Vec<u8>);

impl<M, K> AnyEntities<M, K> {
    pub(crate) fn new(shared: Arc<Shared>, name: Name) -> Self {
        Self { shared, name, types: PhantomData }
    }
}

impl<M: RemoteMessage, K: Serialize + DeserializeOwned> Keyed<M> for AnyEntities<M, K> {
    type Key = K;

    fn route(&self, key: K) -> Arc<dyn Route<M>> {
        let Self { shared, name, .. } = self.clone();
        Arc::new(ByName { shared, name, key: encoding::encode_key(&key) })
    }
}

/// Returns the route to an entity in a message that this node is decoding.
///
/// # Errors
/// Returns the reason why this node cannot reach such an entity.
pub fn locate<M: RemoteMessage>(path: EntityPath) -> Result<Arc<dyn Route<M>>, String> {
    let shared = owner().and_then(|owner| owner.downcast().ok());
    let shared =
        shared.ok_or("the handle of an entity needs a node that has started `Ownership`")?;
    let name = Name::new(&path.name).map_err(|why| why.to_string())?;
    if path.key.len() > KEY_BYTES_MAX {
        return Err(format!("the key of an entity has more than {KEY_BYTES_MAX} bytes"));
    }
    Ok(Arc::new(ByName { shared, name, key: Ok(path.key) }))
}

/// Returns the family of entities whose keys `read` decodes.
pub(super) fn family<K: Key, M: RemoteMessage>(
    sender: Sender<K, M>,
    read: fn(&[u8]) -> Result<K, String>,
) -> AnyFamily {
    let Sender { router: Router { name, gates, shards, connect, .. }, shards: addresses } = sender;
    let family: Family<M> = Box::new(move |shared, key| {
        let router = Router {
            shared: shared.clone(),
            name: name.clone(),
            gates: gates.clone(),
            shards,
            connect,
        };
        let sender = Arc::new(Sender { router, shards: addresses.clone() });
        Ok(Arc::new(Reference { sender, key: read(key)? }))
    });
    Arc::new(family)
}

impl ByName {
    fn resolve<M: RemoteMessage>(&self) -> Result<Arc<dyn Route<M>>, Error> {
        let Self { shared, name, key } = self;
        let key = key.as_ref().map_err(|why| AskError::Unencodable(why.clone()))?;
        let state = shared.state.lock();
        let shards = state.table.shards(name);
        let since = state.table.index();
        let runner = state.runners.get(&Kind::Entities(name.clone(), shards));
        let id = (name.clone(), TypeId::of::<M>(), runner.is_some());
        let known = state.families.get(&id).cloned();
        drop(state);
        let family = match known {
            Some(family) => family,
            None if shards == 0 => return Err(AskError::NoOwner.into()),
            None => {
                let new =
                    runner.and_then(|it| it.family(shared, name, since)).unwrap_or_else(|| {
                        let sender = Sender::<_, M>::new(shared, name.clone(), shards, since);
                        family(sender, |key| Ok(EncodedKey(key.to_vec())))
                    });
                shared.state.lock().families.entry(id).or_insert(new).clone()
            }
        };
        let other = || format!("the entities {name} do not have the methods of {}", M::NAME);
        let family = family.downcast_ref::<Family<M>>().ok_or_else(other);
        family.and_then(|family| family(shared, key)).map_err(Error::Unsupported)
    }
}

impl<M: RemoteMessage> Route<M> for ByName {
    fn send(
        &self,
        message: M,
        ask: Option<Asking>,
        within: Option<Duration>,
    ) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut route = self.resolve::<M>();
            if matches!(route, Err(Error::Ask(AskError::NoOwner))) {
                // The handle may have arrived before this node's copy of the table had the entities.
                let wait = ask.as_ref().map(|ask| ask.within).or(within);
                let known = self.shared.until(|it| (it.table.shards(&self.name) > 0).then_some(()));
                let wait = wait.unwrap_or(Duration::MAX).min(self.shared.request_timeout());
                timeout(wait, known).await.map_err(|_| AskError::NoOwner)?;
                route = self.resolve();
            }
            route?.send(message, ask, within).await
        })
    }

    fn deadline(&self) -> Duration {
        self.resolve::<M>().map_or(ASK_DEADLINE, |route| route.deadline())
    }

    fn try_send(&self, message: M) -> Result<(), Error> {
        self.resolve()?.try_send(message)
    }

    fn is_own(&self) -> bool {
        self.resolve::<M>().is_ok_and(|route| route.is_own())
    }

    fn until_moved(&self) -> BoxFuture<'static, ()> {
        let shared = self.shared.clone();
        let name = self.name.clone();
        match self.resolve::<M>() {
            Ok(route) => route.until_moved(),
            Err(_) => Box::pin(async move {
                shared.until(|it| (it.table.shards(&name) > 0).then_some(())).await;
            }),
        }
    }

    fn system(&self) -> &System {
        self.shared.node.system()
    }

    fn path(&self) -> Result<EntityPath, String> {
        Ok(EntityPath { name: self.name.to_string(), key: self.key.clone()? })
    }
}

/// A tuple has no length in the encoding, so these are the bytes of the real key.
impl Serialize for EncodedKey {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut bytes = to.serialize_tuple(self.0.len())?;
        self.0.iter().try_for_each(|byte| bytes.serialize_element(byte))?;
        bytes.end()
    }
}

impl<'de> Deserialize<'de> for EncodedKey {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Err(D::Error::custom("only the holder of an entity reads its key"))
    }
}

impl fmt::Display for ByName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.name, self.key.as_deref().unwrap_or_default().escape_ascii())
    }
}

impl<M, K> Clone for AnyEntities<M, K> {
    fn clone(&self) -> Self {
        Self::new(self.shared.clone(), self.name.clone())
    }
}

impl<M, K> fmt::Debug for AnyEntities<M, K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AnyEntities").field(&self.name).finish()
    }
}
