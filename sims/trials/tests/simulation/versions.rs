//! Two versions of a program, and long times.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::Node;
use umbel::durable::{Actors, Durables, Failure, Turn, When};
use umbel::ownership::Ownership;
use umbel_sims::{Faults, Host, Operation, Plan, World};

use crate::programs::{calm, fails, passes};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Writes its version into a file, which it must be able to read.
async fn version(host: Host, writes: u8, reads: u8) -> Result<Node, Failure> {
    let path = host.directory().join("format");
    assert!(std::fs::read(&path).unwrap_or_default() <= vec![reads], "the format is too new");
    std::fs::write(path, [writes])?;
    host.oracle::<[u8; 3]>().lock()[host.number()] = writes;
    Ok(host.node().start().await?)
}

fn upgraded(world: World, old_reads: u8) -> World {
    let world = world.seeds(3).lasts(Duration::from_secs(1));
    world.nodes(3, move |host| version(host, 1, old_reads)).upgrade_to(|host| version(host, 2, 2))
}

#[test]
fn under_faults_each_seed_ends_with_the_new_version() {
    passes(|world| {
        upgraded(world, 2).finally("upgraded", |it| {
            assert_eq!(*it.oracle::<[u8; 3]>().lock(), [2; 3]);
            Ok(())
        })
    });
}

#[test]
fn a_rollback_that_cannot_read_the_new_data_is_found_and_reduced_to_one_machine() {
    let report = fails(|world| upgraded(world.faults(Faults::none()), 1));
    let counts = [r#""upgrade""#, r#""rollback""#].map(|it| report.matches(it).count());
    assert!(report.contains("the format is too new") && counts == [1, 1], "{report}");
}

#[test]
fn an_upgrade_without_a_new_version_fails() {
    let world = World::new(1).nodes(1, |host| host.node().start());
    let outcome = world.plan(Plan::new().at(0, Operation::upgrade(0))).run_once();
    assert!(outcome.to_string().contains("needs `World::upgrade_to`"), "{outcome}");
}

#[derive(Default, Serialize, Deserialize)]
struct Subscription([u32; 2]);

#[umbel::actor(durable)]
impl Subscription {
    pub fn begin(&mut self, turn: &mut Turn<Self>) {
        turn.remind("usage", When::Every(DAY), turn.me().count(0));
        turn.remind("invoice", When::After(30 * DAY), turn.me().count(1));
    }

    pub fn count(&mut self, which: usize) {
        self.0[which] += 1;
    }

    pub fn counts(&self) -> [u32; 2] {
        self.0
    }
}

#[test]
fn a_month_of_reminders_passes_within_a_minute_and_no_lease_is_lost() {
    async fn durables(host: &Host, node: &Node) -> Result<Durables, Failure> {
        Ok(Durables::start(&Ownership::start(node).await?, host.store()).await?)
    }
    let world =
        calm(World::new(1)).settles_within(Duration::from_secs(60)).nodes(3, |host| async move {
            let node = host.node().start().await?;
            durables(&host, &node).await?.run::<Subscription>().await?;
            Ok::<_, Failure>(node)
        });
    let world = world.workload(|host, node| async move {
        let all: Actors<Subscription> = durables(&host, &node).await?.actors();
        let ada = all.get("ada");
        ada.begin().once("begin").await?;
        for day in 1..=30 {
            host.skip(DAY).await;
            while ada.counts().await? != [day, day / 30] {
                sleep(Duration::from_millis(100)).await;
            }
        }
        Ok::<_, Failure>(())
    });
    let outcome = world.check_operations().run();
    assert!(outcome.ok, "{outcome}");
}
