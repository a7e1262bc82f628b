//! The application on each node: a singleton, spawned actors, a name that all nodes compete for, and
//! entities that count.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::sleep;
use umbel_actors::Address;
use umbel_actors::storage::Storage;
use umbel_cluster::Node;
use umbel_ownership::{Entities, EntityOptions, Kind, Ownership, OwnershipBuilder};

use super::actors::{Beacon, Count, Counter, Dud, SINK, Signal, Sink};
use super::{Event, PAUSE, Stage, VOTERS, persist};
use crate::mutant::Mutant;

pub(super) const SINGLETON: &str = "singleton";
pub(super) const SPAWNED: &str = "spawned";
pub(super) const LOCK: &str = "lock";
pub(super) const COUNTERS: &str = "counters";
pub(super) const BEACON: Kind<(), Signal> = Kind::new("beacon");
pub(super) const DUD: Kind<String, Signal> = Kind::new("dud");

/// Number of restarts that the intensity of a [`Dud`] allows.
pub(super) const RESTARTS: u32 = 2;

/// Number of counters.
pub(super) const KEYS: u64 = 8;

pub(super) type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The application on one node.
pub(crate) struct Application {
    stage: Stage,
    node: Node,
    pub(super) owned: Ownership,
    singleton: Address<Signal>,
    counters: Entities<Counter>,
}

impl Application {
    /// Starts the ownership and declares everything, however long that takes.
    pub(crate) async fn start(stage: &Stage, node: &Node, storage: Arc<dyn Storage>) -> Self {
        let builder = || Ownership::builder(node).voters(VOTERS).storage(storage.clone());
        Self::start_by(stage, node, builder).await
    }

    pub(super) async fn start_by(
        stage: &Stage,
        node: &Node,
        builder: impl Fn() -> OwnershipBuilder,
    ) -> Self {
        if stage.process.0 == 1 {
            let sink = persist(stage, || node.system().start(Sink(stage.clone()))).await;
            persist(stage, || node.register(SINK, &sink)).await;
        }
        let builder = || match stage.mutant {
            Some(Mutant::LapseKills) => builder().freeze_max(Duration::ZERO),
            _ => builder(),
        };
        let owned = persist(stage, || builder().probe(stage.clone()).start()).await;
        persist(stage, || Self::declare(stage.clone(), node.clone(), owned.clone())).await
    }

    async fn declare(stage: Stage, node: Node, owned: Ownership) -> Checked<Self> {
        let [singleton, spawned] =
            [SINGLETON, SPAWNED].map(|name| Beacon::new(&stage, &node, name));
        let (of_duds, of_counters) = (stage.clone(), stage.clone());
        let options = EntityOptions::new().shards(8).workers(2);
        let options = options.prepare(move |it: &mut Counter| it.stage = Some(of_counters.clone()));
        let forgets = stage.mutant == Some(Mutant::LosesStates);
        let (singleton, (), (), counters) = tokio::try_join!(
            owned.singleton(SINGLETON, move || singleton.clone()),
            owned.offer(&BEACON, move |()| spawned.clone()),
            owned.offer(&DUD, move |name| Dud(of_duds.clone(), name)),
            owned.entities_with(COUNTERS, if forgets { options } else { options.move_states() }),
        )?;
        Ok(Self { stage, node, owned, singleton, counters })
    }

    /// Competes for the lock for ever, and sends to the entities as long as `sends` returns true.
    pub(crate) async fn run(&self, sends: impl Fn() -> bool) {
        tokio::join!(self.compete(), self.count(sends));
    }

    /// Asks the singleton and every entity.
    pub(crate) async fn ask_all(&self) -> Checked<()> {
        self.singleton.ask(Signal::Ping).await?;
        sum(&self.counters).await.map(drop)
    }

    /// Claims, reads and releases one name.
    async fn compete(&self) {
        let (Self { stage, node, owned, .. }, mut cached) = (self, None);
        loop {
            stage.report(Event::Invoked);
            match node.system().random() % 4 {
                // The actor reports the success, by its first act.
                0 => drop(owned.claim(LOCK, Beacon::new(stage, node, LOCK)).await),
                1 if owned.stop(LOCK).await.is_ok() => stage.report(Event::Returned(None)),
                _ => {
                    if let Ok(holder) = owned.holder(LOCK).await {
                        let epoch = holder.map(|holder| holder.epoch);
                        let stale = std::mem::replace(&mut cached, epoch);
                        let is_stale = stage.mutant == Some(Mutant::StaleRead);
                        stage.report(Event::Returned(if is_stale { stale } else { epoch }));
                    }
                }
            }
            sleep(4 * PAUSE).await;
        }
    }

    /// Sends numbered messages to two entities at a time, two to each.
    async fn count(&self, sends: impl Fn() -> bool) {
        let sender = self.stage.process;
        for next in (0..).take_while(|_| sends()) {
            let number = next ^ u64::from(self.stage.mutant == Some(Mutant::Reorders));
            if self.counters.tell(next / 2 % KEYS, Count::Add { sender, number }).await.is_ok() {
                self.stage.report(Event::Sent);
            }
            if next % 4 == 3 {
                sleep(PAUSE).await;
            }
        }
    }
}

/// Asks every entity. Returns the sum of their counts.
pub(super) async fn sum(counters: &Entities<Counter>) -> Checked<u64> {
    Ok(try_join_all((0..KEYS).map(|key| counters.ask(key, Count::Total))).await?.into_iter().sum())
}
