//! The voters of an ownership under faults that random ones rarely produce.

use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel::Node;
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
