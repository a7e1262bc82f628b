//! Applications that make no progress at all.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::sleep;
use umbel::durable::store::shard_of;
use umbel::durable::{Durable, Durables, Failure, StoreLog, Turn};
use umbel_cluster::{Node, NodeConfig};
use umbel_ownership::{EntityOptions, Ownership};
use umbel_sims::{Host, Operation, Plan, ProcessFault, World};

const SECOND: Duration = Duration::from_secs(1);

/// The default of `hung_after`.
const DEFAULT: Duration = Duration::from_secs(30);

/// A value of `hung_after` that keeps a run short.
const SOON: Duration = Duration::from_secs(6);

/// The time at which applications block.
const BLOCK_MS: u64 = 4_000;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Tally(u64);

impl Durable for Tally {
    const KIND: &str = "tally";
    const PURE: bool = true;
    type Message = ();
    type Answer = u64;

    async fn handle(&mut self, (): (), _: &mut Turn<Self>) -> Result<u64, Failure> {
        self.0 += 1;
        Ok(self.0)
    }
}

#[derive(Default)]
struct Cart(u64);

#[umbel::actor(entity(key = u64))]
impl Cart {
    pub fn add(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }
}

struct Sink(usize);

#[umbel::actor(remote)]
impl Sink {
    pub fn add(&mut self, item: String) -> usize {
        self.0 += item.len();
        self.0
    }
}

async fn until(host: &Host, ms: u64) {
    sleep(Duration::from_millis(ms).saturating_sub(host.now())).await;
}

async fn ownership(host: &Host, node: &Node) -> Result<Ownership, Failure> {
    Ok(Ownership::builder(node).shared_log(StoreLog::new(host.store())).start().await?)
}

/// Returns two nodes, of which the first `carts` run carts, and the first `tallies` run tallies.
fn owners(carts: usize, tallies: usize, hung_after: Duration) -> World {
    World::new(1).nodes(2, move |host| async move {
        let node = host.node().config(NodeConfig::default()).hung_after(hung_after).start().await?;
        let owned = ownership(&host, &node).await?;
        if host.number() < tallies {
            Durables::start(&owned, host.store()).await?.run::<Tally>().await?;
        }
        if host.number() < carts {
            owned.entities_with("carts", EntityOptions::<Cart>::new().shards(2)).await?;
        }
        Ok::<_, Failure>(node)
    })
}

/// Adds to some carts before the block, and at `at_ms`. Returns the number of those that have lost their state.
async fn lost_carts(host: &Host, owned: &Ownership, at_ms: u64) -> Result<usize, Failure> {
    let mut totals = Vec::new();
    for ms in [BLOCK_MS - 500, at_ms] {
        until(host, ms).await;
        let carts = owned.find_entities::<Cart>("carts").await?.ok_or("no carts")?;
        totals.clear();
        for key in 0..8_u64 {
            totals.push(CartRef::entity(&carts, key).add().await?);
        }
    }
    Ok(totals.into_iter().filter(|total| *total != 2).count())
}

/// Calls tallies of both nodes for the `nth` time, and returns the time that this took.
async fn count(host: &Host, durables: &Durables, nth: u64) -> Result<Duration, Failure> {
    let key = |shard| (0_u32..999).map(|it| it.to_string()).find(|it| shard_of(it) == shard);
    let keys: Vec<_> = (0..4).filter_map(key).collect();
    let (tallies, id, began) = (durables.actors::<Tally>(), nth.to_string(), host.now());
    assert_eq!(
        try_join_all(keys.iter().map(|key| tallies.ask_once(key, &id, ()))).await?,
        [nth; 4]
    );
    Ok(host.now().saturating_sub(began))
}

/// Runs a world in which each of `blocks` gives a node, a beginning and a length.
fn run(world: World, blocks: &[(usize, u64, u64)]) {
    let add = |plan: Plan, &(node, at_ms, ms)| plan.at(at_ms, ProcessFault::busy(node, ms));
    let end_ms = blocks.iter().map(|(_, at_ms, ms)| at_ms + ms).max().unwrap();
    let world = world.plan(blocks.iter().fold(Plan::new(), add));
    let outcome = world.lasts(Duration::from_millis(end_ms) + SECOND).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_hung_node_gives_up_the_entities_that_another_node_can_run() {
    let world = owners(2, 0, SOON).workload(|host, node| async move {
        let lost = lost_carts(&host, &ownership(&host, &node).await?, BLOCK_MS + 11_000).await?;
        assert!((1..8).contains(&lost), "{lost}");
        Ok::<_, Failure>(())
    });
    run(world, &[(0, BLOCK_MS, 17_000)]);
}

#[test]
fn nodes_that_all_hang_keep_their_entities() {
    let world = owners(2, 0, SOON).workload(|host, node| async move {
        assert_eq!(lost_carts(&host, &ownership(&host, &node).await?, BLOCK_MS + 15_000).await?, 0);
        Ok::<_, Failure>(())
    });
    run(world, &[(0, BLOCK_MS, 13_000), (1, BLOCK_MS, 14_000)]);
}

#[test]
fn a_hung_node_loses_its_pure_durable_actors_within_a_lease_and_keeps_what_only_it_can_run() {
    let world = owners(1, 2, DEFAULT).workload(|host, node| async move {
        let owned = ownership(&host, &node).await?;
        let durables = Durables::start(&owned, host.store()).await?;
        let pause = async {
            until(&host, BLOCK_MS).await;
            count(&host, &durables, 1).await
        };
        let (pause, lost) = tokio::try_join!(pause, lost_carts(&host, &owned, BLOCK_MS + 38_000))?;
        assert!((4_000..5_500).contains(&pause.as_millis()), "{pause:?}");
        assert_eq!(lost, 0);
        Ok::<_, Failure>(())
    });
    run(world, &[(0, BLOCK_MS, 37_000)]);
}

/// The second node blocks just after it has got the shards of the first, as it would in the repetition of a long turn.
#[test]
fn a_shard_that_stalls_its_next_holder_too_stays_there() {
    let world = owners(0, 2, DEFAULT).workload(|host, node| async move {
        let durables = Durables::start(&ownership(&host, &node).await?, host.store()).await?;
        until(&host, BLOCK_MS).await;
        assert!(count(&host, &durables, 1).await? < 6 * SECOND);
        until(&host, BLOCK_MS + 6_000).await;
        assert!(count(&host, &durables, 2).await? > 7 * SECOND);
        Ok::<_, Failure>(())
    });
    run(world, &[(0, BLOCK_MS, 8_000), (1, BLOCK_MS + 6_000, 8_000)]);
}

#[test]
fn a_node_that_blocks_at_its_goodbye_still_delivers_its_last_messages() {
    let world = World::new(1).nodes(2, |host| async move {
        let node = host.node().config(NodeConfig::default()).start().await?;
        if host.number() == 0 {
            SinkRef::start(node.system(), Sink(0)).await?.register(&node, "sink").await?;
        } else {
            let sink = SinkRef::resolve(&node, "sink").await?;
            tokio::spawn(async move {
                // The goodbye follows 20 ms after the beginning of the leave.
                until(&host, 1_017).await;
                for _ in 0..10 {
                    sink.add("x".repeat(50_000)).tell().await.unwrap();
                }
            });
        }
        Ok::<_, Failure>(node)
    });
    let world = world.workload(|host, node| async move {
        host.wait_for_end_of_faults().await;
        assert_eq!(SinkRef::resolve(&node, "sink").await?.add(String::new()).await?, 500_000);
        Ok::<_, Failure>(())
    });
    let plan = Plan::new()
        .at(1_000, Operation::Remove { node: 1 })
        .at(1_023, ProcessFault::busy(1, 3_000));
    let outcome = world.lasts(5 * SECOND).plan(plan).run_once();
    assert!(outcome.ok, "{outcome}");
}
