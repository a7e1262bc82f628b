//! Nodes unload, load and reload entities, a singleton and durable actors while a client calls them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::Node;
use umbel::durable::{Durable, Durables, Failure, Options, Turn};
use umbel_durable::__private::OwnedKind;
use umbel_ownership::__private::{Declaration, find_singleton};
use umbel_ownership::{EntityContext, EntityOptions, Ownership, OwnershipBuilder};
use umbel_sims::{Faults, Host, World, sometimes};

const SECOND: Duration = Duration::from_secs(1);

/// The node that ends without the module.
const UNLOADED: usize = 0;

/// The node that never unloads in a run without faults.
const STEADY: usize = 2;

#[derive(Clone, Copy, PartialEq)]
enum Run {
    Calm,
    Faulty,
}

#[derive(Default)]
struct Oracle {
    epochs: BTreeMap<u8, u64>,
    singletons: u64,
    is_settled: [bool; 3],
}

/// The resources of one instance of a module.
#[derive(Clone)]
struct Resources {
    host: Host,
    has_ended: Arc<AtomicBool>,
}

impl Resources {
    fn node(&self) -> usize {
        assert!(
            !self.has_ended.load(Ordering::Relaxed),
            "an actor uses an instance that has ended"
        );
        self.host.number()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Cart(u64);

#[umbel::actor(entity(key = u8, resources = Resources))]
impl Cart {
    pub async fn add(&mut self, context: &mut EntityContext<'_, Self>) -> (u64, usize) {
        sleep(SECOND / 50).await;
        let oracle = context.resources().host.oracle::<Oracle>();
        let before = oracle.lock().epochs.insert(*context.key(), context.epoch());
        assert!(before <= Some(context.epoch()), "an entity runs on a former holder");
        self.0 += 1;
        (self.0, context.resources().node())
    }
}

struct Clerk(Resources, u64);

#[umbel::actor(remote)]
impl Clerk {
    pub fn node(&self) -> usize {
        assert_eq!(self.0.host.oracle::<Oracle>().lock().singletons, self.1, "two singletons run");
        self.0.node()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Account(u64);

#[umbel::actor(durable)]
impl Account {
    pub async fn add(&mut self, turn: &mut Turn<Self>) -> (u64, usize) {
        sleep(SECOND / 50).await;
        self.0 += 1;
        (self.0, turn.resource::<Resources>().unwrap().node())
    }
}

struct Instance {
    resources: Resources,
    declarations: [Declaration; 2],
    accounts: OwnedKind,
}

impl Instance {
    async fn load(host: &Host, owned: &Ownership, durables: &Durables) -> Self {
        let resources = Resources { host: host.clone(), has_ended: Arc::default() };
        let options = EntityOptions::<Cart>::with_resources(resources.clone());
        let carts = Declaration::entities("carts", options.shards(8).move_states());
        let for_clerk = resources.clone();
        let clerk = Declaration::singleton("clerk", move || {
            let oracle = for_clerk.host.oracle::<Oracle>();
            let mut oracle = oracle.lock();
            oracle.singletons += 1;
            Clerk(for_clerk.clone(), oracle.singletons)
        });
        let declarations = [carts.unwrap(), clerk.unwrap()];
        for declaration in &declarations {
            while declaration.offer(owned).await.is_err() {
                sleep(SECOND).await;
            }
            declaration.apply(owned);
        }
        let accounts =
            durables.owned::<Account>(Account::KIND, Options::new().resource(resources.clone()));
        while accounts.start().await.is_err() {
            sleep(SECOND).await;
        }
        accounts.serve().await;
        Self { resources, declarations, accounts }
    }

    async fn retire(self, owned: &Ownership) {
        join_all(self.declarations.iter().map(|it| it.unused(owned))).await;
        self.accounts.retired().await;
        self.resources.has_ended.store(true, Ordering::Relaxed);
    }

    async fn unload(self, owned: &Ownership, within: Duration) -> Vec<String> {
        let until = Instant::now() + within;
        // In a shutdown the durable actors stay callable for other modules, until the system stops them.
        let is_ending = owned.node().system().is_ending();
        let others = join_all(self.declarations.iter().map(|it| it.withdraw(owned, until)));
        let (others, mut losses) = tokio::join!(others, self.accounts.stop(until));
        losses.extend(others.concat());
        sometimes!(losses.is_empty(), "an unload is clean");
        self.resources.has_ended.store(losses.is_empty() && !is_ending, Ordering::Relaxed);
        losses
    }
}

fn ownership(node: &Node) -> OwnershipBuilder {
    Ownership::builder(node).voters(["n0", "n1", "n2"]).start_within(600 * SECOND)
}

async fn change(host: Host, node: Node, run: Run) -> Result<(), Failure> {
    // A start fails while the disk does.
    let owned = loop {
        match ownership(&node).storage(host.storage()).start().await {
            Ok(owned) => break owned,
            Err(why) if node.system().is_ending() => return Err(why.into()),
            Err(_) => sleep(SECOND).await,
        }
    };
    let durables = Durables::start(&owned, host.store()).await?;
    let draw = |count| (node.system().random() % count) as u32;
    let mut loaded = Some(Instance::load(&host, &owned, &durables).await);
    sleep(2 * SECOND).await;
    while !host.faults_are_over() || loaded.is_some() == (host.number() == UNLOADED) {
        let may_unload = run == Run::Faulty || host.number() != STEADY;
        if let Some(old) = loaded.take_if(|_| may_unload && draw(2) == 0) {
            let is_hurried = run == Run::Faulty && draw(4) == 0;
            let losses =
                old.unload(&owned, if is_hurried { SECOND / 100 } else { 10 * SECOND }).await;
            assert!(run == Run::Faulty || losses.is_empty(), "{losses:?}");
        } else if let Some(old) = loaded.replace(Instance::load(&host, &owned, &durables).await) {
            old.retire(&owned).await;
        }
        sleep(draw(4) * SECOND / 2).await;
    }
    host.oracle::<Oracle>().lock().is_settled[host.number()] = true;
    node.system().stopped().await;
    Ok(())
}

async fn found<T, E, F: Future<Output = Result<Option<T>, E>>>(find: impl Fn() -> F) -> T {
    loop {
        match find().await {
            Ok(Some(found)) => return found,
            _ => sleep(SECOND / 2).await,
        }
    }
}

async fn call(host: Host, node: Node, run: Run) -> Result<(), Failure> {
    let owned = ownership(&node).start().await?;
    let durables = Durables::start(&owned, host.store()).await?;
    let carts = &found(|| owned.find_entities::<Cart>("carts")).await;
    let clerk = &ClerkRef::of(found(|| find_singleton(&owned, "clerk")).await);
    let (host, accounts) = (&host, &durables.actors::<Account>());
    let callers = (0..6_u8).map(|key| async move {
        let (cart, account) = (CartRef::entity(carts, key), accounts.get(key.to_string()));
        let (mut count, mut settled_rounds) = (1, 0);
        while settled_rounds < 3 {
            let answers = (cart.add().await, clerk.node().await, account.add().once(count.to_string()).await);
            let is_whole = matches!(answers, (Ok((items, _)), Ok(_), Ok(_)) if items == count);
            assert!(run == Run::Faulty || is_whole, "call {count}: {answers:?}");
            if let Ok((stored, _)) = answers.2 {
                assert_eq!(stored, count);
                count += 1;
            }
            let is_settled = host.oracle::<Oracle>().lock().is_settled == [true; 3];
            let has_moved = matches!(answers, (Ok((_, a)), Ok(b), Ok((_, c))) if ![a, b, c].contains(&UNLOADED));
            settled_rounds += u32::from(is_settled && has_moved);
            sleep(SECOND / 20).await;
        }
    });
    join_all(callers).await;
    Ok(())
}

fn shop(world: World, run: Run) -> World {
    let program = move |host: Host| async move {
        host.oracle::<Oracle>().lock().is_settled[host.number()] = false;
        let node = host.node().start().await?;
        tokio::spawn(change(host, node.clone(), run));
        Ok::<_, Failure>(node)
    };
    let world = world.nodes(3, program).workload(move |host, node| call(host, node, run));
    world.lasts(15 * SECOND).settles_within(120 * SECOND)
}

#[test]
fn while_one_node_stays_unloads_and_reloads_fail_no_call_and_lose_no_state() {
    umbel_sims::check(|world| {
        shop(world, Run::Calm).faults(Faults::Random(0)).seeds(umbel_testkit::size(1, 6))
    });
}

#[test]
fn under_faults_no_actor_runs_twice_and_all_end_on_nodes_that_offer_them() {
    umbel_sims::check(|world| shop(world, Run::Faulty).seeds(umbel_testkit::size(2, 12)));
}
