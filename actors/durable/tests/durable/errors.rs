//! Errors of turns, which show a state as answers do.

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::durable::DurableError::{Failed, Unavailable, Unknown};
use umbel::durable::store::shard_of;
use umbel::durable::{Durable, Failure};
use umbel::methods::{Classify, Error, ErrorClass};

use crate::bench::{Bench, Hold};
use crate::script::SECOND;

#[derive(Default, Serialize, Deserialize)]
struct Purse(u64);

#[umbel::actor(durable)]
impl Purse {
    pub fn add(&mut self, cents: u64) {
        self.0 += cents;
    }

    pub fn fail(&mut self, way: Way) -> Result<(), Failure> {
        assert!(way != Way::Panic, "{} cents", self.0);
        Err(Failure::new(format!("{} cents", self.0)))
    }

    pub fn fail_by_anyhow(&mut self) -> anyhow::Result<()> {
        anyhow::bail!("{} cents", self.0)
    }

    pub fn fail_with_class(&mut self, way: Way) -> Result<(), Stated> {
        Err(Stated(self.0, way))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Way {
    Failure,
    Panic,
    Anyhow,
    NotExecuted,
    Unknown,
}

const WAYS: [Way; 5] = [Way::Failure, Way::Panic, Way::Anyhow, Way::NotExecuted, Way::Unknown];

#[derive(Debug, Serialize, Deserialize)]
struct Stated(u64, Way);

impl std::fmt::Display for Stated {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} cents", self.0)
    }
}

impl std::error::Error for Stated {}

impl Classify for Stated {
    fn class(&self) -> ErrorClass {
        if self.1 == Way::Unknown { ErrorClass::Unknown } else { ErrorClass::NotExecuted }
    }
}

/// Returns the text of a call that fails in this way.
async fn error(purse: &PurseRef, way: Way) -> String {
    match way {
        Way::Failure | Way::Panic => purse.fail(way).await.unwrap_err().to_string(),
        Way::Anyhow => purse.fail_by_anyhow().await.unwrap_err().to_string(),
        _ => purse.fail_with_class(way).await.unwrap_err().to_string(),
    }
}

/// Starts a process on which the purse `a` has one cent.
async fn purse(bench: &Bench) -> (umbel::System, PurseRef) {
    let (system, durables) = bench.start().await;
    let purse = durables.run::<Purse>().await.unwrap().get("a");
    purse.add(1).await.unwrap();
    (system, purse)
}

#[tokio::test(start_paused = true)]
async fn after_a_write_of_another_holder_no_error_shows_the_earlier_state() {
    for way in WAYS {
        let bench = Bench::new();
        let (_former, stale) = purse(&bench).await;
        assert!(error(&stale, way).await.contains("1 cents"), "{way:?}");
        let (_next, _) = purse(&bench).await;
        let text = error(&stale, way).await;
        assert!(!text.contains("1 cents"), "{way:?}: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_shows_an_uncommitted_state_waits_for_its_commit() {
    for way in WAYS {
        let bench = Bench::new();
        let (_system, purse) = purse(&bench).await;
        bench.faults.lock().holds = vec![Hold::Commit("a")];
        let write = async { purse.add(1).await.unwrap() };
        let failure = async {
            sleep(SECOND).await;
            (error(&purse, way).await, bench.state(Purse::KIND, "a"))
        };
        let release = async {
            sleep(2 * SECOND).await;
            bench.faults.lock().holds.clear();
        };
        let ((), (text, committed), ()) = tokio::join!(write, failure, release);
        assert!(text.contains("2 cents"), "{way:?}: {text}");
        assert_eq!(committed.as_deref(), Some("2"), "{way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_shows_a_rejected_state_is_replaced_by_that_of_a_new_turn() {
    let bench = Bench::new();
    let (_system, purse) = purse(&bench).await;
    bench.faults.lock().poison = Some("7");
    let (write, text) = tokio::join!(async { purse.add(6).await }, error(&purse, Way::Anyhow));
    assert!(matches!(write, Err(Error::Durable(Failed(_)))), "{write:?}");
    assert!(text.contains("1 cents"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_former_holder_keeps_the_class_unknown_and_reports_other_errors_as_unavailable() {
    let bench = Bench::new();
    let (_system, purse) = purse(&bench).await;
    let take_shard = || bench.memory.tables().claim(Purse::KIND, &[shard_of("a")], 1);
    take_shard();
    let failure = purse.fail(Way::Failure).await;
    assert!(matches!(failure, Err(Error::Durable(Unavailable(_)))), "{failure:?}");
    purse.add(1).await.unwrap();
    take_shard();
    let unknown = purse.fail_with_class(Way::Unknown).await;
    assert!(matches!(unknown, Err(Error::Durable(Unknown(_)))), "{unknown:?}");
}
