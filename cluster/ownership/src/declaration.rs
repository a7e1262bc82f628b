//! Entities or a singleton that a node can offer, replace and withdraw while it runs.

use std::any::TypeId;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use umbel_actors::{Address, RemoteMessage};

use crate::entities::{AsyncEntity, EntityOptions, Revision};
use crate::error::OwnershipError;
use crate::grants::{Key, Kind, Signature};
use crate::holding::Runner;
use crate::ownership::{Ownership, checked};
use crate::placed::{ActorRunner, Ownable};
use crate::{offers, signature};

/// The time for which a declaration outlasts the lack of a leader.
const DECLARE_WITHIN: Duration = Duration::from_secs(60);

/// Entities with their options, or a singleton with its constructor. Calls for one name must not overlap.
pub struct Declaration {
    kind: Kind,
    signature: Signature,
    code: Code,
}

enum Code {
    Entities(Revision),
    Singleton(Arc<dyn Runner>),
}

impl Declaration {
    /// Describes entities.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Invalid`] if the name or an option is out of range.
    pub fn entities<E: AsyncEntity>(
        name: &str,
        options: EntityOptions<E>,
    ) -> Result<Self, OwnershipError> {
        Ok(Self {
            kind: Kind::Entities(checked(name)?, options.check()?),
            signature: signature::of::<E::Key, E::Message>(),
            code: Code::Entities(Revision::new(options)),
        })
    }

    /// Describes a singleton.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Invalid`] if no actor can have the name.
    pub fn singleton<O: Ownable<Form>, Form>(
        name: &str,
        make: impl Fn() -> O + Send + Sync + 'static,
    ) -> Result<Self, OwnershipError> {
        Ok(Self {
            kind: Kind::Singleton(checked(name)?),
            signature: signature::of::<(), O::Message>(),
            code: Code::Singleton(ActorRunner::new(move |()| make())),
        })
    }

    /// Offers the kind. If the node does so already, this only checks that [`apply`](Self::apply) can follow.
    ///
    /// # Errors
    /// Returns the errors of [`Ownership::entities_with`] or [`Ownership::singleton`], and
    /// [`OwnershipError::Invalid`] for an option that cannot change.
    pub async fn offer(&self, owned: &Ownership) -> Result<(), OwnershipError> {
        let kind = &self.kind;
        let (running, is_declared, is_confirmed) = {
            let state = owned.shared.state.lock();
            let is_declared = state.runners.offered.contains_key(kind);
            let is_confirmed = !state.runners.withdrawn.contains_key(kind)
                && (state.session().is_none() || offers::is_on_offer(&state, kind));
            let is_used = is_declared || offers::is_used(&state, kind);
            (state.runners.get(kind).filter(|_| is_used), is_declared, is_confirmed)
        };
        if let Some(running) = &running {
            self.check(&**running)?;
        }
        if is_declared && is_confirmed {
            return Ok(());
        }
        let runner = match &self.code {
            Code::Singleton(runner) => runner.clone(),
            Code::Entities(revision) => {
                // The entities that a withdrawal has not moved yet keep their states.
                let runner = running.unwrap_or_else(|| revision.runner());
                if !is_declared {
                    revision.apply(runner.clone(), &owned.shared);
                }
                runner
            }
        };
        let began = Instant::now();
        loop {
            let (runner, signature) = (runner.clone(), self.signature.clone());
            let added = match &self.code {
                Code::Singleton(_) => owned.add(kind.clone(), runner, signature).await,
                Code::Entities(revision) => {
                    owned.add_entities(kind.name(), revision.shards(), runner, signature).await
                }
            };
            if !matches!(added, Err(OwnershipError::Unknown)) || !lease_returns(owned, began).await
            {
                return added.map(drop);
            }
        }
    }

    /// Replaces the declaration that the node offers. Entities keep their states, and a singleton on this node restarts.
    pub fn apply(&self, owned: &Ownership) {
        let shared = &owned.shared;
        let Some(running) = self.offered(owned) else { return };
        match &self.code {
            Code::Entities(revision) => revision.apply(running, shared),
            Code::Singleton(runner) if Arc::ptr_eq(runner, &running) => {}
            Code::Singleton(runner) => {
                let mut state = shared.state.lock();
                state.runners.offered.insert(self.kind.clone(), runner.clone());
                state.revise(&self.kind);
                drop(state);
                shared.changed.send_replace(());
            }
        }
    }

    /// Waits until no actor uses this declaration, after another one has replaced it.
    pub async fn unused(&self, owned: &Ownership) {
        match &self.code {
            Code::Entities(revision) => revision.unused().await,
            Code::Singleton(runner) => {
                let key = Key::from(self.kind.name().clone());
                let own = Arc::downgrade(runner);
                let ended = offers::poll(&owned.shared, |state| {
                    let running = state.holdings.as_ref().and_then(|it| it.runner(&key));
                    running.is_none_or(|it| !it.ptr_eq(&own)).then_some(())
                });
                ended.await;
            }
        }
    }

    /// Hands the actors to the other nodes that offer them, or else stops them. Returns one line for each loss.
    pub async fn withdraw(&self, owned: &Ownership, until: Instant) -> Vec<String> {
        if self.offered(owned).is_none() {
            return Vec::new();
        }
        offers::withdraw(&owned.shared, &self.kind, until).await
    }

    /// Returns the runner that the node offers, if this declaration can stand for it.
    fn offered(&self, owned: &Ownership) -> Option<Arc<dyn Runner>> {
        let running = owned.shared.state.lock().runners.offered.get(&self.kind).cloned();
        running.filter(|it| self.check(&**it).is_ok())
    }

    fn check(&self, running: &dyn Runner) -> Result<(), OwnershipError> {
        if running.messages() != self.id() {
            return Err(OwnershipError::OtherType(self.kind.name().to_string()));
        }
        match &self.code {
            Code::Entities(revision) => revision.check(running),
            Code::Singleton(_) => Ok(()),
        }
    }

    fn id(&self) -> TypeId {
        match &self.code {
            Code::Entities(revision) => revision.id(),
            Code::Singleton(runner) => runner.messages(),
        }
    }
}

impl fmt::Debug for Declaration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Declaration").field(&self.kind).finish()
    }
}

/// Waits until the node has a lease. Returns `false` if it stops, or a minute after a declaration `began`.
pub async fn lease_returns(owned: &Ownership, began: Instant) -> bool {
    let until = began + DECLARE_WITHIN;
    tokio::select! {
        biased;
        () = owned.node().system().stopped() => false,
        _ = timeout_at(until, owned.shared.until(|state| state.lease())) => Instant::now() < until,
    }
}

/// Withdraws entities as [`Declaration::withdraw`] does. Their jobs are cancelled at `until`.
pub async fn withdraw_entities(
    owned: &Ownership,
    name: &str,
    shards: u16,
    until: Instant,
) -> Vec<String> {
    let Ok(name) = checked(name) else { return Vec::new() };
    offers::withdraw(&owned.shared, &Kind::Entities(name, shards), until).await
}

/// Returns the address of a singleton without offering it, or `None` if no node has declared it.
///
/// # Errors
/// Returns the errors of [`Ownership::find_entities`].
pub async fn find_singleton<M: RemoteMessage>(
    owned: &Ownership,
    name: &str,
) -> Result<Option<Address<M>>, OwnershipError> {
    let key = Key::from(checked(name)?);
    let kind = Kind::Singleton(key.name.clone());
    let row = owned.read(|table| table.rows().get(&key).cloned()).await?;
    owned.shared.agree(&kind, &signature::of::<(), M>()).await?;
    let row = row.filter(|it| it.kind() == Some(&kind));
    Ok(row.map(|row| Address::owned(owned.shared.locator(key, row.created))))
}
