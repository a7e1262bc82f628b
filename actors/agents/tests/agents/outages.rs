//! A store of sessions that fails only after its deadline, as a silent database does.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use umbel_agents::*;
use umbel_testkit::agents::*;

const PAY: &str = r#"pay {"cents": 1}"#;
const DEADLINE: Duration = Duration::from_secs(5);

/// A store that fails to open the journals with a prefix, for a number of times.
struct Silent(FileSessions, &'static str, Arc<Mutex<u32>>);

impl SessionStore for Silent {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        if !agent.starts_with(self.1) || *self.2.lock() == 0 {
            return self.0.open(agent);
        }
        *self.2.lock() -= 1;
        Box::pin(async {
            sleep(DEADLINE).await;
            Err(StoreError::Failed("no answer".into()))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        self.0.busy()
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        self.0.dated(until_ms)
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.0.remove(agent)
    }
}

/// Starts agents that may pay nine times, and returns the number of failures that are left.
async fn silent(place: &Place, prefix: &'static str, times: u32) -> (Agents, Arc<Mutex<u32>>) {
    let files = FileSessions::new(place.storage.clone()).await.unwrap();
    let (left, limit) = (Arc::new(Mutex::new(times)), Condition::AtMost { calls: 9, per: MINUTE });
    let builder = place.builder(obedient()).policy(lenient().require(Action::Call, "*", limit));
    (start(builder.sessions(Silent(files, prefix, left.clone())), desk()).await.0, left)
}

#[tokio::test(start_paused = true)]
async fn a_single_failure_of_a_count_denies_no_call() {
    let place = Place::new().await;
    let (agents, _) = silent(&place, "~tally", 1).await;
    assert_eq!(say(&agents.get("desk", "ada").unwrap(), PAY).await, "paid 1");
    assert!(agents.health().problems.is_empty());
}

#[tokio::test(start_paused = true)]
async fn calls_that_wait_for_a_failing_count_are_denied_together_and_the_health_reports_it() {
    let place = Place::new().await;
    let ((agents, left), began) = (silent(&place, "~tally", u32::MAX).await, Instant::now());
    let mut calls = tokio::task::JoinSet::new();
    for key in 0..8 {
        let agent = agents.get("desk", &key.to_string()).unwrap();
        calls.spawn(async move { has(say(&agent, PAY).await, "cannot be counted: no answer") });
    }
    calls.join_all().await;
    assert!(began.elapsed() < 3 * DEADLINE, "{:?}", began.elapsed());
    has(&agents.health().problems["sessions"], "no answer");
    *left.lock() = 0;
    assert_eq!(say(&agents.get("desk", "ada").unwrap(), PAY).await, "paid 1");
    assert!(agents.health().problems.is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_health_reports_a_failed_session_until_it_is_read_again() {
    let place = Place::new().await;
    let (agents, left) = silent(&place, "desk", u32::MAX).await;
    agents.get("desk", "ada").unwrap().status().await.unwrap_err();
    let before = *left.lock();
    until(async || *left.lock() < before).await;
    has(&agents.health().problems["sessions"], "no answer");
    *left.lock() = 0;
    until(async || agents.health().problems.is_empty()).await;
}
