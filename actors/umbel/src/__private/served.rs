//! Durable actors as a service. Its two crates do not know each other.

use std::sync::Arc;

use umbel_durable::{Actors, Implements};
use umbel_services::{Keyed, ServeKeyed, ServiceHost};

/// Returns the host of a service for all actors of a kind with `#[umbel::actor(durable, service)]` or
/// `(durable, tools)`.
///
/// A request has the arguments of its method, and the actor's `key`. The service passes on the call's deadline,
/// and its id as [`once`](umbel_actors::methods::Call::once) does. A repeated call therefore takes effect once,
/// on any instance of the service. The service has 128 workers by default.
///
/// ```
/// use umbel::durable::{self, Actors};
/// use umbel::services::{Failure, ServiceManager};
///
/// use self::account::Deposit;
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// struct Account(u64);
///
/// #[umbel::actor(durable, service)]
/// impl Account {
///     pub fn deposit(&mut self, cents: u64) -> u64 {
///         self.0 += cents;
///         self.0
///     }
/// }
///
/// async fn open(services: &ServiceManager, accounts: Actors<Account>) -> Result<u64, Failure> {
///     services.start(durable::serve("accounts", accounts)).await?;
///     Ok(services.call("accounts", Deposit { key: "ada".into(), cents: 5 }).await?)
/// }
/// # fn main() {}
/// ```
pub fn serve<A: Implements<Interface: ServeKeyed>>(
    name: impl Into<Arc<str>>,
    actors: Actors<A>,
) -> ServiceHost<Keyed<A::Interface>> {
    Keyed::host(name.into(), move |key| actors.get(key).as_ref().clone())
}
