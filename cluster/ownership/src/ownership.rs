//! The handle through which a program has the cluster own its actors.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, timeout};
use umbel_actors::__private::Erased;
use umbel_actors::{Address, RemoteMessage};
use umbel_cluster::Node;

use crate::clean_up::on_drop;
use crate::entities::{AnyEntities, AsyncEntity, Entities, EntityOptions, Revision};
use crate::error::{NotOffered, OwnershipError};
use crate::grants::{
    self as grants, Command, GATHERING, Grants, Key, Name, Purpose, Refusal, SessionId, Signature,
};
use crate::holding::database::{self, Marks};
use crate::holding::routes::Target;
use crate::holding::shared::{Runners, Shared};
use crate::holding::{Holder, Runner};
use crate::on_application::OnApplication;
use crate::placed::{ActorRunner, Kind, Ownable, Placed, arguments, trial};
use crate::table::encoding::encode_command;
use crate::table::packet::{Answer, Request};
use crate::{offers, signature};

/// A node's access to the actors that its cluster owns. See the [crate](crate) for an example.
///
/// Cheap to clone. Dropping it stops nothing. Each step of a request waits for the voters for at most
/// the lease plus 6 s.
#[derive(Clone)]
pub struct Ownership {
    pub(crate) shared: Arc<Erased<Arc<Shared>>>,
}

impl Ownership {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        Self { shared: Arc::new(Box::new(shared)) }
    }

    /// Returns the address of an actor that runs on exactly one of the nodes that make this call.
    ///
    /// `make` is called for each start. The address stays valid when the actor changes its node. A
    /// second call on one node keeps the first `make`.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Taken`] if a claimed or spawned actor has the name, or if the
    /// singleton is being [stopped](Self::stop). Returns [`OwnershipError::Mismatch`] if another node
    /// declares it with other messages.
    pub async fn singleton<O: Ownable<Form>, Form>(
        &self,
        name: &str,
        make: impl Fn() -> O + Send + Sync + 'static,
    ) -> Result<Address<O::Message>, OwnershipError> {
        let name = checked(name)?;
        let runner = ActorRunner::new(move |()| make());
        let signature = signature::of::<(), O::Message>();
        let index = self.add(grants::Kind::Singleton(name.clone()), runner, signature).await?;
        Ok(Address::owned(self.shared.locator(name.into(), index)))
    }

    /// Starts an actor on this node, unless its name is taken anywhere in the cluster.
    ///
    /// The actor is never restarted. Its name becomes free when it or its node ends. It is never frozen,
    /// and ends with the lease. The address then stays closed, also if another actor takes the name.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Taken`] with the holder if the name is in use.
    pub async fn claim<O: Ownable<Form>, Form>(
        &self,
        name: &str,
        actor: O,
    ) -> Result<Address<O::Message>, OwnershipError> {
        let (shared, name, session) = (&self.shared, checked(name)?, self.session().await?);
        let actor = Mutex::new(Some(actor));
        let runner = ActorRunner::new(move |()| actor.lock().take().expect("it starts only once"));
        let token = shared.node.system().random();
        shared.state.lock().runners.claimed.insert(token, runner.clone());
        let _claiming = on_drop(|| drop(shared.state.lock().runners.claimed.remove(&token)));
        let index =
            self.create(&name, Command::Claim { name: name.clone(), session, token }).await?;
        let key = Key::from(name);
        let started = shared.until(|state| {
            let is_lost = state.lease() != Some(session) || has_ended(&state.table, &key, index);
            let lost = || is_lost.then(|| Err("it has lost its name".to_owned()));
            runner.first_start.get().cloned().or_else(lost)
        });
        self.in_time(started, OwnershipError::Unknown)
            .await?
            .map_err(OwnershipError::NotStarted)?;
        Ok(self.address(key, index))
    }

    /// Lets the cluster run actors of a kind on this node. `make` is called for each start.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Mismatch`] if another node offers the kind with other types.
    pub async fn offer<A: DeserializeOwned, O: Ownable<Form>, Form>(
        &self,
        kind: &Kind<A, O::Message>,
        make: impl Fn(A) -> O + Send + Sync + 'static,
    ) -> Result<(), OwnershipError> {
        let kind = grants::Kind::Actor(checked(kind.name)?);
        self.add(kind, ActorRunner::new(make), signature::of::<A, O::Message>()).await.map(drop)
    }

    /// Has the cluster start an actor on a node that [offers](Self::offer) its kind, and keep it running.
    ///
    /// The actor outlives the calling node, and restarts of the whole cluster: end it by
    /// [`stop`](Self::stop). The encoded arguments may have 4 KiB. Messages wait until it has started.
    /// A permanent actor can move to a node that joins later, and starts anew there.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Taken`] if the name is in use, and [`OwnershipError::NotOffered`] if no
    /// node can run the actor.
    pub async fn spawn<A: Serialize, M: RemoteMessage>(
        &self,
        kind: &Kind<A, M>,
        arguments: A,
        placed: Placed,
    ) -> Result<Address<M>, OwnershipError> {
        (kind.check)(&arguments).map_err(|why| OwnershipError::invalid("arguments", why))?;
        let (name, kind, policy) = (checked(&placed.name)?, checked(kind.name)?, placed.policy()?);
        let offered = grants::Kind::Actor(kind.clone());
        let reader = trial::reader(&self.shared, &offered);
        let mut encoded = arguments::encode(&arguments, reader)
            .map_err(|why| OwnershipError::invalid("arguments", why))?;
        if reader.is_none()
            && let Some(named) = arguments::alternative(&arguments, &encoded)
        {
            let chosen = trial::choose(&self.shared, &name, &offered, encoded, named);
            encoded = self.in_time(chosen, OwnershipError::NoQuorum).await??;
        }
        let spawn = Command::Spawn { name: name.clone(), kind, arguments: encoded, policy };
        let index = self.create(&name, spawn).await?;
        // An older copy of the table could still have the previous actor of this name.
        self.in_time(self.shared.catch_up(index), OwnershipError::Unknown).await?;
        Ok(self.address(name.into(), index))
    }

    /// Returns the entities of a name. They are spread over the nodes that make this call.
    ///
    /// The first call in a cluster waits for up to a second while other nodes are starting, so that
    /// those get their shards from the beginning.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Mismatch`] if another node declares them with other keys or messages.
    pub async fn entities<E: AsyncEntity>(&self, name: &str) -> Result<Entities<E>, OwnershipError>
    where
        E::Resources: Default,
    {
        self.entities_with(name, EntityOptions::new()).await
    }

    /// Returns entities as [`Ownership::entities`] does, with options. A second call on one node keeps
    /// the first options.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Shards`] if the entities already have another number of shards, and
    /// [`OwnershipError::Mismatch`] if another node declares them with other keys or messages.
    pub async fn entities_with<E: AsyncEntity>(
        &self,
        name: &str,
        options: EntityOptions<E>,
    ) -> Result<Entities<E>, OwnershipError> {
        let (name, shards) = (checked(name)?, options.check()?);
        let signature = signature::of::<E::Key, E::Message>();
        let runner = Revision::new(options).runner();
        let index = self.add_entities(&name, shards, runner, signature).await?;
        Ok(Entities::new(&self.shared, name, shards, index))
    }

    /// Offers entities, and returns an index at which they existed.
    pub(crate) async fn add_entities(
        &self,
        name: &Name,
        shards: u16,
        runner: Arc<dyn Runner>,
        signature: Signature,
    ) -> Result<u64, OwnershipError> {
        let index =
            self.add(grants::Kind::Entities(name.clone(), shards), runner, signature).await?;
        // The first ask should not spend its deadline on the wait for starting nodes.
        let first = Key { name: name.clone(), shard: Some(0) };
        let placed = self.shared.until(|state| state.table.holder(&first).map(drop));
        let _ = timeout(2 * GATHERING, placed).await;
        Ok(index)
    }

    /// Returns the entities of a name without running any on this node, or `None` if no node has
    /// declared them.
    ///
    /// # Errors
    /// Returns [`OwnershipError::NoQuorum`] if no majority answers, and [`OwnershipError::Mismatch`] if
    /// the nodes that run them have other keys or messages.
    pub async fn find_entities<E: AsyncEntity>(
        &self,
        name: &str,
    ) -> Result<Option<Entities<E>>, OwnershipError> {
        let found = self.find_shards(name, &signature::of::<E::Key, E::Message>()).await?;
        Ok(found.map(|(name, shards, index)| Entities::new(&self.shared, name, shards, index)))
    }

    /// Finds entities as [`Ownership::find_entities`] does, by the types of their messages and keys. A
    /// program that knows only the trait of an interface calls them in this way.
    ///
    /// # Errors
    /// Returns the errors of [`Ownership::find_entities`].
    pub async fn find_any_entities<M: RemoteMessage, K: DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<Option<AnyEntities<M, K>>, OwnershipError> {
        let found = self.find_shards(name, &signature::of::<K, M>()).await?;
        Ok(found.map(|(name, ..)| AnyEntities::new(Arc::<Shared>::clone(&self.shared), name)))
    }

    /// Returns the name and the number of shards of entities, and an index at which they existed.
    async fn find_shards(
        &self,
        name: &str,
        signature: &Signature,
    ) -> Result<Option<(Name, u16, u64)>, OwnershipError> {
        let name = checked(name)?;
        let (shards, index) = self.read(|table| (table.shards(&name), table.index())).await?;
        self.shared.agree(&grants::Kind::Entities(name.clone(), shards), signature).await?;
        Ok((shards > 0).then_some((name, shards, index)))
    }

    /// Returns the address of the singleton, claimed or spawned actor with this name, if there is one.
    ///
    /// `M` is not checked here. Asks of another type fail with `Undecodable`, or with `Closed` on the holder.
    ///
    /// # Errors
    /// Returns [`OwnershipError::NoQuorum`] if no majority answers.
    pub async fn find<M: RemoteMessage>(
        &self,
        name: &str,
    ) -> Result<Option<Address<M>>, OwnershipError> {
        let key = Key::from(checked(name)?);
        let row = self.read(|table| table.rows().get(&key).cloned()).await?;
        Ok(row.map(|row| match row.purpose {
            Purpose::Placed { kind: grants::Kind::Singleton(_), .. } => {
                Address::owned(self.shared.locator(key, row.created))
            }
            _ => self.address(key, row.created),
        }))
    }

    /// Returns the holder of a name. The answer includes every change that was complete before the call.
    ///
    /// # Errors
    /// Returns [`OwnershipError::NoQuorum`] if no majority answers.
    pub async fn holder(&self, name: &str) -> Result<Option<Holder>, OwnershipError> {
        let key = Key::from(checked(name)?);
        self.read(|table| Holder::of(table, &key)).await
    }

    /// Stops the actor with this name on any node, and waits until the name is free. Returns `false` if
    /// there was none. A singleton returns when a node declares it, or starts anew after the cluster has ended its session.
    ///
    /// Of concurrent calls, one returns `true`. Several can if they have to repeat their request, as
    /// they do when the leader changes.
    ///
    /// # Errors
    /// Returns [`OwnershipError::NoQuorum`] or [`OwnershipError::Unknown`] if no majority answers.
    pub async fn stop(&self, name: &str) -> Result<bool, OwnershipError> {
        let key = Key::from(checked(name)?);
        let created = self.read(|table| table.rows().get(&key).map(|row| row.created)).await?;
        let Some(created) = created else { return Ok(false) };
        let stopped = async {
            let (stop, attempts) =
                (Command::Stop { name: key.name.clone(), created }, AtomicU32::new(0));
            let permit = self.shared.links.calls.acquire().await;
            let decided = self.shared.links.retry(|| {
                attempts.fetch_add(1, Ordering::Relaxed);
                Request::Propose(encode_command(&stop))
            });
            // A repeated request may be refused because the first one, whose answer was lost, succeeded.
            let is_cause = decided.await.is_ok() || attempts.load(Ordering::Relaxed) > 1;
            drop(permit);
            self.shared.until(|it| has_ended(&it.table, &key, created).then_some(is_cause)).await
        };
        self.in_time(stopped, OwnershipError::Unknown).await
    }

    /// Returns the node.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.shared.node
    }

    /// Returns whether the cluster is one for development, which has no named voters.
    #[doc(hidden)]
    #[must_use]
    pub fn is_dev(&self) -> bool {
        self.shared.first_voters.is_empty() && has_dev_name(&self.shared.node)
    }

    /// Returns whether this node has a lease. Without one it neither runs nor reaches owned actors.
    #[must_use]
    pub fn has_lease(&self) -> bool {
        self.shared.state.lock().lease().is_some()
    }

    /// Returns the name of the node that leads the voters, if this node reaches one, directly or through
    /// another node.
    #[must_use]
    pub fn leader(&self) -> Option<String> {
        self.shared.links.leader.borrow().as_ref().map(|(path, _)| path.node.to_string())
    }

    /// Returns the names of the voters. Empty if this node reaches no leader.
    #[must_use]
    pub fn voters(&self) -> Vec<String> {
        let status = self.shared.links.status_of_leader().unwrap_or_default();
        status.voters.iter().map(ToString::to_string).collect()
    }

    /// Sets the number of voters to 1, 3 or 5. The leader chooses them among the nodes with a storage, as
    /// soon as there are enough.
    ///
    /// # Errors
    /// Returns [`OwnershipError::Unknown`] if no majority answers.
    pub async fn set_voter_count(&self, count: u8) -> Result<(), OwnershipError> {
        let decided = self.shared.links.decide(Command::Voters { count });
        let decided = self.in_time(decided, OwnershipError::Unknown).await?;
        decided
            .map(drop)
            .map_err(|_| OwnershipError::invalid("number of voters", "choose 1, 3 or 5"))
    }

    /// Returns the format in which the cluster stores its table. A table of an earlier release gets it at the first start.
    #[must_use]
    pub fn format(&self) -> u8 {
        grants::FORMAT_MAX
    }

    /// Offers a kind in this and all later sessions. Returns an index at which its rows existed.
    pub(crate) async fn add(
        &self,
        kind: grants::Kind,
        runner: Arc<dyn Runner>,
        signature: Signature,
    ) -> Result<u64, OwnershipError> {
        let shared = &self.shared;
        let (known, is_same) = {
            let Runners { offered, signatures, .. } = &mut shared.state.lock().runners;
            let known = offered.entry(kind.clone()).or_insert(runner.clone()).clone();
            (known, signatures.entry(kind.clone()).or_insert(signature.clone()).matches(&signature))
        };
        if !is_same || known.messages() != runner.messages() {
            return Err(OwnershipError::OtherType(kind.name().to_string()));
        }
        let offered = async {
            let mut lapsed = None;
            loop {
                let session =
                    shared.until(|it| it.session().filter(|id| Some(*id) != lapsed)).await;
                match shared.offer(session, &kind, &signature).await {
                    Ok(index) => {
                        shared.catch_up(index).await;
                        offers::resume(shared, session, &kind).await;
                        return Ok(index);
                    }
                    Err(NotOffered::Refused(Refusal::Outdated)) => lapsed = Some(session),
                    Err(why) => return Err(why),
                }
            }
        };
        self.in_time(offered, OwnershipError::Unknown).await?.map_err(|why| {
            if Arc::ptr_eq(&known, &runner) {
                let runners = &mut shared.state.lock().runners;
                runners.offered.remove(&kind);
                runners.signatures.remove(&kind);
            }
            match (why, &kind) {
                (
                    NotOffered::Refused(Refusal::Shards(existing)),
                    grants::Kind::Entities(name, wanted),
                ) => OwnershipError::Shards { name: name.to_string(), existing, wanted: *wanted },
                (NotOffered::Refused(why), _) => OwnershipError::refused(kind.name(), why),
                (NotOffered::Mismatch(why), _) => why,
            }
        })
    }

    /// Proposes a command that creates the row of a name. Returns its index.
    async fn create(&self, name: &Name, command: Command) -> Result<u64, OwnershipError> {
        match self
            .shared
            .links
            .decide_once(command, Instant::now() + self.shared.request_timeout())
            .await
        {
            Answer::Done(index) => Ok(index),
            Answer::Refused(why) => Err(OwnershipError::refused(name, why)),
            Answer::NotExecuted => Err(OwnershipError::NoQuorum),
            Answer::Unknown => Err(OwnershipError::Unknown),
        }
    }

    /// Reads the table when it has all commands that were committed before this call.
    pub(crate) async fn read<R>(
        &self,
        read: impl FnOnce(&Grants) -> R,
    ) -> Result<R, OwnershipError> {
        let current = async {
            let _permit = self.shared.links.calls.acquire().await;
            self.shared.refresh().await.map_err(|_| OwnershipError::NoQuorum)?;
            Ok(read(&self.shared.state.lock().table))
        };
        self.in_time(current, OwnershipError::NoQuorum).await?
    }

    async fn session(&self) -> Result<SessionId, OwnershipError> {
        self.in_time(self.shared.until(|state| state.lease()), OwnershipError::NoQuorum).await
    }

    async fn in_time<F: Future>(
        &self,
        work: F,
        late: OwnershipError,
    ) -> Result<F::Output, OwnershipError> {
        timeout(self.shared.request_timeout(), work).await.map_err(|_| late)
    }

    /// Returns the address of the claimed or spawned actor that was created at an index.
    fn address<M: RemoteMessage>(&self, key: Key, created: u64) -> Address<M> {
        Address::owned(self.shared.route(Target { key, created: Some(created) }, created))
    }
}

/// Sets the database of the entities that this node declares next under a name.
pub fn require_database(owned: &Ownership, name: &str, marks: Box<dyn Marks>) {
    database::require(&owned.shared, name, OnApplication::new(marks, owned.shared.runtime.clone()));
}

/// Returns whether the nodes that run some entities have the database of these marks, if one of them can prove that.
pub async fn compare_database(
    owned: &Ownership,
    name: &str,
    shards: u16,
    marks: Box<dyn Marks>,
) -> Option<bool> {
    let kind = grants::Kind::Entities(checked(name).ok()?, shards);
    database::compare(&owned.shared, &kind, marks).await
}

pub(crate) fn has_dev_name(node: &Node) -> bool {
    node.cluster().as_str() == "dev"
}

pub(crate) fn checked(name: &str) -> Result<Name, OwnershipError> {
    if name.is_empty() {
        return Err(OwnershipError::invalid("name", "it is empty"));
    }
    let name = Name::new(name).map_err(|why| OwnershipError::invalid("name", why))?;
    if Key::from(name.clone()).is_reserved() {
        return Err(OwnershipError::invalid("name", format!("`{name}` is reserved")));
    }
    Ok(name)
}

/// Returns whether the row that was created at this index has been removed.
fn has_ended(table: &Grants, key: &Key, created: u64) -> bool {
    table.index() >= created && table.rows().get(key).is_none_or(|row| row.created != created)
}

impl fmt::Debug for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ownership")
            .field("node", &self.shared.links.me)
            .field("has_lease", &self.has_lease())
            .field("leader", &self.leader())
            .finish()
    }
}
