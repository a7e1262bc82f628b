//! The voters of an ownership under faults that random ones rarely produce.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel::{Context, Node};
use umbel_ownership::Ownership;
use umbel_sims::{Fault, Faults, Host, Planned, World};

const VOTERS: [&str; 5] = ["n0", "n1", "n2", "n3", "n4"];

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Checks that the voters decide a command in each of these seconds. `n0` is their first leader.
fn decide_at(seconds: &'static [u64], voters: usize, faults: Vec<(u64, Fault)>) {
    let voter = move |host: Host| async move {
        let node = host.node().start().await?;
        tokio::spawn(
            Ownership::builder(&node)
                .voters(VOTERS[..voters].to_vec())
                .storage(host.storage())
                .start(),
        );
        Checked::Ok(node)
    };
    let client = move |host: Host, node: Node| async move {
        let since = tokio::time::Instant::now();
        let owned = Ownership::builder(&node).voters(VOTERS[..voters].to_vec()).start().await?;
        for second in seconds {
            sleep(Duration::from_secs(*second).saturating_sub(since.elapsed())).await;
            owned.set_voter_count(voters as u8).await?;
        }
        assert!(!host.faults_are_over());
        Checked::Ok(())
    };
    let faults = faults.into_iter().map(|(at_ms, fault)| Planned { at_ms, fault }).collect();
    let world =
        World::new(1).strict().nodes(voters, voter).workload(client).lasts(Duration::from_secs(20));
    let outcome = world.faults(Faults::Planned(faults)).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_voter_whose_disk_was_full_votes_again() {
    let full = |node, ms| Fault::DiskFull { node, ms };
    decide_at(&[4, 13], 3, vec![(3_000, full(0, 6_000)), (12_000, full(1, 8_000))]);
}

#[test]
fn a_leader_that_reaches_only_one_of_five_voters_does_not_block_the_others() {
    let mut faults = vec![(3_000, Fault::Kill { node: 4, down_ms: 17_000 })];
    for (from, to) in [(0, 2), (2, 0), (0, 3), (3, 0)] {
        faults.push((3_000, Fault::Cut { from, to, ms: 17_000 }));
    }
    decide_at(&[5], 5, faults);
}

/// The machines on which a [`Beacon`] has run.
#[derive(Default)]
struct Runners(BTreeSet<usize>);

struct Beacon(Host);

#[umbel::actor(remote)]
impl Beacon {
    fn started(&mut self, context: &Context<Self>) {
        context.me().mark().every(Duration::from_millis(500));
    }

    pub fn mark(&self) {
        self.0.oracle::<Runners>().lock().0.insert(self.0.number());
    }
}

#[test]
fn a_quorum_that_has_formed_in_a_partition_does_not_run_beside_the_first_one_whatever_its_clock() {
    let member = |host: Host| async move {
        if host.now() > Duration::from_secs(10) {
            host.storage().remove(&"ownership.journal".parse()?).await?;
        }
        let node = host.node().start().await?;
        let builder = Ownership::builder(&node).voters(["n0"]).storage(host.storage());
        tokio::spawn(async move {
            let owned = builder.start_within(Duration::from_secs(16)).start().await.unwrap();
            owned.singleton("beacon", move || Beacon(host.clone())).await.unwrap();
        });
        Checked::Ok(node)
    };
    for (seed, by_ms) in [(1, 0), (2, -3_600_000)] {
        let client = move |host: Host, _: Node| async move {
            let runners_at = async |second| {
                sleep(Duration::from_secs(second).saturating_sub(host.now())).await;
                host.oracle::<Runners>().lock().0.clear();
                sleep(Duration::from_secs(2)).await;
                host.oracle::<Runners>().lock().0.clone()
            };
            assert_eq!(runners_at(25).await.len(), 2);
            let runners = runners_at(50).await;
            assert_eq!((runners.len(), runners.contains(&0)), (1, by_ms < 0));
            Checked::Ok(())
        };
        let faults = [
            Fault::Kill { node: 0, down_ms: 1_000 },
            Fault::ClockJump { node: 0, by_ms },
            Fault::Partition { side: vec![0], ms: 16_000 },
        ];
        let faults = faults.map(|fault| Planned { at_ms: 12_000, fault }).into();
        let world =
            World::new(seed).nodes(3, member).workload(client).lasts(Duration::from_secs(53));
        let outcome = world.faults(Faults::Planned(faults)).run_once();
        assert!(outcome.ok, "{outcome}");
    }
}
