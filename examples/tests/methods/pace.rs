//! Every host lets timers fire between calls that compute, and shows which method holds its thread.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::pin::Pin;

use futures_util::future::join_all;
use futures_util::{FutureExt, StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::coop::unconstrained;
use tokio::time::{Sleep, advance, sleep};
use umbel::actors::SpawnOptions;
use umbel::durable::{Durables, MemoryStore};
use umbel::ownership::{Entities, EntityContext, EntityOptions, Ownership};
use umbel::ractor::{self, ActorRef};
use umbel::services::{HostOptions, ServiceHost, ServiceManager};
use umbel::{ActorResult, Context, Message, System};

use crate::nodes::{SECOND, nodes, owners};

const CALLS: usize = 40;

/// The computations of one test.
#[derive(Default)]
struct Record {
    system: Option<System>,
    /// A timer for each computation, which became due during it.
    timers: Vec<Pin<Box<Sleep>>>,
    /// The greatest number of computations between two polls of the timers.
    in_a_row: usize,
    names: BTreeSet<String>,
}

thread_local! {
    static RECORD: RefCell<Record> = RefCell::default();
}

/// Lets 5 ms of the paused clock pass without a yield.
fn compute() {
    let mut timer = Box::pin(sleep(SECOND / 1000));
    unconstrained(&mut timer).now_or_never();
    advance(SECOND / 200).now_or_never();
    RECORD.with_borrow_mut(|it| {
        it.timers.push(timer);
        it.in_a_row = it.in_a_row.max(it.timers.iter().filter(|it| !it.is_elapsed()).count());
        let (system, runtime) = (it.system.clone().unwrap(), Handle::current());
        let reading = std::thread::spawn(move || system.read_threads(&runtime)).join().unwrap();
        it.names.extend(reading.occupants.iter().map(|it| format!("{} {}", it.actor, it.method)));
    });
}

fn recorded(system: System) -> System {
    RECORD.with_borrow_mut(|it| it.system = Some(system.clone()));
    system
}

async fn assert_paced(computations: usize, names: &[&str]) {
    sleep(5 * SECOND).await;
    let record = RECORD.take();
    assert_eq!(record.timers.len(), computations);
    assert!(record.in_a_row <= 4, "{} computations in a row", record.in_a_row);
    assert_eq!(Vec::from_iter(&record.names), names);
}

fn named() -> SpawnOptions {
    SpawnOptions { name: Some("it".into()), ..SpawnOptions::default() }
}

struct Plain;

#[umbel::actor]
impl Plain {
    fn started(&self) {
        compute();
    }

    pub fn hash(&self) {
        compute();
    }

    pub fn skip(&self) {}

    pub fn read(&self, context: &mut Context<Self>) {
        let me = PlainRef::of(context.address().clone());
        context.attach(stream::iter(0..CALLS).map(|_| compute()), move |_| me.skip().message());
    }
}

async fn plain() -> PlainRef {
    let plain = recorded(System::new("pace")).start_with(named(), Plain).await.unwrap();
    PlainRef::of(plain)
}

#[tokio::test(start_paused = true)]
async fn an_actor_yields_in_a_backlog_and_between_the_asks_of_one_caller() {
    let plain = plain().await;
    (0..CALLS).for_each(|_| plain.hash().try_tell().unwrap());
    tokio::spawn(async move {
        for _ in 0..CALLS {
            plain.hash().await.unwrap();
        }
    });
    assert_paced(1 + 2 * CALLS, &["it hash", "it started"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_computes_yields() {
    plain().await.read().await.unwrap();
    assert_paced(1 + CALLS, &["it started"]).await;
}

#[derive(Message)]
struct Hash;

struct Classic;

impl ractor::Actor for Classic {
    type Msg = Hash;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Hash>, (): ()) -> ActorResult {
        compute();
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Hash>, _: Hash, (): &mut ()) -> ActorResult {
        compute();
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_of_ractors_trait_yields_with_and_without_batches() {
    for throughput in [1, 64].map(NonZeroUsize::new) {
        let options = SpawnOptions { throughput, ..named() };
        let actor = recorded(System::new("pace")).spawn_with(options, Classic, ()).await.unwrap();
        (0..CALLS).for_each(|_| actor.try_tell(Hash).unwrap());
        assert_paced(1 + CALLS, &["it handle", "it started"]).await;
    }
}

#[derive(Default)]
struct Keyed;

#[umbel::actor(entity(key = usize))]
impl Keyed {
    pub async fn pause(&self) {
        sleep(SECOND).await;
    }

    pub fn hash(&self) {
        compute();
    }

    pub fn plan(&self, context: &mut EntityContext<'_, Self>) {
        context.send_after("hash", SECOND, context.me().hash().message());
    }

    fn stopped(&self) {
        compute();
    }
}

async fn keyed() -> (Ownership, Entities<Keyed>) {
    let [owner] = owners(&nodes().await).await;
    recorded(owner.node().system().clone());
    let options = EntityOptions::new().shards(1).passivate_after(2 * SECOND);
    let entities = owner.entities_with("it", options).await.unwrap();
    (owner, entities)
}

#[tokio::test(start_paused = true)]
async fn an_entity_yields_in_its_queue() {
    let entity = KeyedRef::entity(&keyed().await.1, 0_usize);
    entity.pause().tell().await.unwrap();
    join_all((0..CALLS).map(async |_| entity.hash().await.unwrap())).await;
    assert_paced(CALLS + 1, &["it hash", "it stopped"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_yields_between_timers_and_between_passivations() {
    let (_, entities) = keyed().await;
    join_all((0..CALLS).map(async |key| KeyedRef::entity(&entities, key).plan().await.unwrap()))
        .await;
    assert_paced(2 * CALLS, &["it hash", "it stopped"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_queue_of_an_entity_does_not_fall_behind_later_calls_of_other_keys() {
    let (_, entities) = keyed().await;
    let [queued, other] = [0_usize, 1].map(|key| KeyedRef::entity(&entities, key));
    let calls = async |to: &KeyedRef, count: usize| {
        join_all((0..count).map(async |_| to.hash().await.unwrap())).await;
        RECORD.with_borrow(|it| it.timers.len())
    };
    queued.pause().tell().await.unwrap();
    let later = async {
        sleep(SECOND + SECOND / 50).await;
        calls(&other, 3 * CALLS).await
    };
    let (computed, _) = tokio::join!(calls(&queued, CALLS), later);
    // The two keys take turns.
    assert!(computed <= 2 * CALLS, "{computed}");
}

#[tokio::test(start_paused = true)]
async fn a_leaving_node_yields_between_the_hooks_of_its_entities() {
    let (owner, entities) = keyed().await;
    join_all((0..CALLS).map(async |key| KeyedRef::entity(&entities, key).pause().await.unwrap()))
        .await;
    owner.node().leave(30 * SECOND).await;
    assert_paced(CALLS, &["it stopped"]).await;
}

#[derive(Default, Serialize, Deserialize)]
struct Saved {}

#[umbel::actor(durable)]
impl Saved {
    pub fn hash(&mut self) {
        compute();
    }
}

#[tokio::test(start_paused = true)]
async fn the_worker_of_durable_actors_yields() {
    let durables =
        Durables::start(&recorded(System::new("pace")), MemoryStore::new()).await.unwrap();
    durables.run::<Saved>().await.unwrap();
    let saved = durables.actors::<Saved>().get("it");
    join_all((0..CALLS).map(async |_| saved.hash().await.unwrap())).await;
    assert_paced(CALLS, &["Saved hash"]).await;
}

struct Served;

#[umbel::actor(service)]
impl Served {
    pub fn hash(&self) {
        compute();
    }
}

#[tokio::test(start_paused = true)]
async fn the_worker_of_a_service_yields() {
    let services = ServiceManager::new(&recorded(System::new("pace")));
    let options = HostOptions { workers: 1, ..HostOptions::default() };
    services.start(ServiceHost::new("it", || Served).options(options)).await.unwrap();
    let served = ServedRef::service(&services, "it");
    join_all((0..CALLS).map(async |_| served.hash().await.unwrap())).await;
    assert_paced(CALLS, &["it hash"]).await;
}
