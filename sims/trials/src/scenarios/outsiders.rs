//! The scenario `outsiders`: two nodes serve, while three others start on a copy of their database, or on the same one.

use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_bridges::durable::{OnCluster, StoreLog};
use umbel_cluster::{Node, StartError};
use umbel_durable::{Actors, Durable, Durables, Failure, MemoryStore, Store, Turn};
use umbel_ownership::Ownership;
use umbel_sims::__private::{Chance, TrialStore, TrialWorld, address};
use umbel_sims::{Fault, Host, Plan, World};

use super::durable::persist;
use super::planted::Planted;
use crate::mutant::HasMutant;

pub(super) const NAME: &str = "outsiders";

/// The number of the cluster's own nodes. They have the first machines.
const MEMBERS: usize = 2;

const OUTSIDERS: usize = 3;

/// The time of the copy, and of the first outsider's start. The members serve by then.
const START_MS: u64 = 5_000;

const LASTS_MS: u64 = 26_000;

/// The choices of one seed.
#[derive(Clone, Copy)]
struct Story {
    /// True if the outsiders have a copy. Otherwise they have the cluster's database, and no path to its nodes.
    has_copy: bool,
    /// The time between the starts of two outsiders.
    stagger_ms: u64,
}

/// The knowledge of the test.
#[derive(Default)]
struct Facts {
    copy: Option<MemoryStore>,
    /// The first harm to a member.
    harm: Option<String>,
    /// The number of outsiders that have failed to start, or have stopped.
    stopped: usize,
}

#[derive(Default, Serialize, Deserialize)]
struct Account(u64);

/// Returns a world whose outsiders have a copy if the seed is even. In half of the seeds, a member leaves meanwhile.
pub(super) fn world(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let story = Story { has_copy: seed.is_multiple_of(2), stagger_ms: chance.below(3_000) as u64 };
    // The path opens before, while or after the outsiders take the copy over.
    let ms = if story.has_copy { START_MS + chance.below(12_000) as u64 } else { LASTS_MS };
    let side = (MEMBERS..MEMBERS + OUTSIDERS).collect();
    let mut plan = Plan::new().at(0, Fault::Partition { side, ms });
    if seed % 4 >= 2 {
        // The first node usually leads.
        let at_ms = START_MS + 7_000 + chance.below(6_000) as u64;
        plan = plan.at(at_ms, Fault::Leave { node: 0, down_ms: 3_000 });
    }
    let mut world = World::new(seed)
        .named(NAME)
        .nodes(MEMBERS + OUTSIDERS, move |host| start(host, story))
        .plan(plan)
        .lasts(Duration::from_millis(LASTS_MS))
        .invariant("members-serve", |it| {
            it.oracle::<Facts>().lock().harm.clone().map_or(Ok(()), Err)
        })
        .finally("outsiders-stop", |it| match it.oracle::<Facts>().lock().stopped {
            OUTSIDERS.. => Ok(()),
            stopped => Err(format!("only {stopped} of {OUTSIDERS} outsiders have stopped")),
        });
    world = world.step(Duration::from_millis(10));
    world
}

async fn start(host: Host, story: Story) -> Result<Node, StartError> {
    let is_member = host.number() < MEMBERS;
    let seeds = (host.number() > MEMBERS).then(|| address(MEMBERS));
    let node = host.node().join(seeds).start().await?;
    let started = node.clone();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = node.system().stopped() => {}
            () = serve(&host, &node), if is_member => {}
            () = intrude(&host, &node, story), if !is_member => {}
        }
    });
    Ok(started)
}

async fn open(
    host: &Host,
    node: &Node,
    store: impl Store + Clone,
    within: Duration,
) -> Result<(Ownership, Actors<Account>), Failure> {
    let builder = Ownership::builder(node).probe(Planted(host.mutant())).start_within(within);
    let owned = builder.shared_log(StoreLog::new(store.clone())).start().await?;
    let accounts = Durables::start::<OnCluster>(&owned, store).await?.run().await?;
    Ok((owned, accounts))
}

/// Runs a member. It must keep its lease, and no call may fail, until it leaves.
async fn serve(host: &Host, node: &Node) {
    let (owned, accounts) =
        persist(host, || open(host, node, host.store(), Duration::from_secs(60))).await;
    let harm = |what: String| {
        if !node.system().is_ending() {
            host.oracle::<Facts>().lock().harm.get_or_insert(format!("{} {what}", host.name()));
        }
    };
    let deposit = async |key: u8| {
        while !host.faults_are_over() {
            let id = format!("{} {:?}", host.name(), host.now());
            if let Err(why) = accounts.ask_once(&key.to_string(), &id, ()).await {
                harm(format!("has failed a call: {why}"));
            }
            sleep(Duration::from_millis(500)).await;
        }
    };
    let watch_lease = async {
        while owned.has_lease() {
            sleep(Duration::from_millis(100)).await;
        }
        harm("has lost its lease".to_owned());
    };
    tokio::join!(join_all((0..4).map(deposit)), watch_lease);
}

/// Runs an outsider until its start fails, or until it gives up.
async fn intrude(host: &Host, node: &Node, story: Story) {
    sleep(Duration::from_millis(START_MS).saturating_sub(host.now())).await;
    let facts = host.oracle::<Facts>();
    let copy = facts.lock().copy.get_or_insert_with(|| host.store().copy()).clone();
    sleep(Duration::from_millis(story.stagger_ms * (host.number() - MEMBERS) as u64)).await;
    if story.has_copy {
        let runs = async {
            if let Ok(_running) = open(host, node, copy, Duration::from_secs(12)).await {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            biased;
            _ = umbel_cluster::__private::refusal(node) => {}
            () = runs => {}
        }
    } else if open(host, node, host.store(), Duration::from_secs(14)).await.is_ok() {
        return;
    }
    facts.lock().stopped += 1;
}

impl Durable for Account {
    const KIND: &str = "account";
    const PURE: bool = true;
    type Message = ();
    type Answer = ();

    async fn handle(&mut self, (): (), _: &mut Turn<Self>) -> Result<(), Failure> {
        self.0 += 1;
        Ok(())
    }
}
