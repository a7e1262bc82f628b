//! New voters.

use tokio::time::{sleep, timeout};

use super::group::{LEASE, all, fill, has, propose, run};

#[test]
fn a_new_voter_gets_no_vote_before_it_has_the_table() {
    run(async |group| {
        let mut voters = group.led(3).await;
        voters.push(group.start("d").await);
        group.isolate("d");
        timeout(LEASE, voters[0].change_voters(all(&voters))).await.expect_err("it waits");
        assert_eq!(voters[0].voters().len(), 3);
        // Two of four would be no majority.
        group.isolate("c");
        propose(&voters[0], 2).await;
    });
}

#[test]
fn a_table_that_takes_longer_to_send_than_one_call_waits_arrives_after_several() {
    run(async |group| {
        let mut voters = group.led(3).await;
        fill(&voters[0], 5000).await;
        for _ in 0..20 {
            voters[0].propose(vec![1; 8192]).await.unwrap();
        }
        let index = propose(&voters[0], 2).await;
        voters.push(group.start("d").await);
        group.switch.lock().round_trip = LEASE / 25;
        let mut calls = 1;
        while timeout(LEASE / 5, voters[0].change_voters(all(&voters))).await != Ok(Ok(())) {
            calls += 1;
            assert!(calls < 10, "the table does not arrive");
            sleep(LEASE / 50).await;
        }
        assert!(calls > 1);
        has(&voters[3], index).await;
    });
}
