//! Kinds whose module changes their options and stops them, and the end of stored work.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel::System;
use umbel::durable::{Actors, Durables, Failover, Failure, MemoryStore, Options, Turn, When};
use umbel_actors::__private::stages::{Deadline, Stage};
use umbel_durable::__private::OwnedKind;
use umbel_testkit::clock::Paused;

const SECOND: Duration = Duration::from_secs(1);

type Log = Arc<Mutex<Vec<String>>>;

#[derive(Default, Serialize, Deserialize)]
struct Payer(u32);

#[umbel::actor(durable)]
impl Payer {
    pub async fn pay(&mut self, seconds: u32, turn: &mut Turn<Self>) -> Result<(), Failure> {
        sleep(SECOND * seconds).await;
        let line = format!("{} {} {}", turn.key(), turn.resource::<&str>()?, turn.attempt());
        turn.resource::<Log>()?.lock().push(line);
        self.0 += 1;
        Ok(())
    }

    pub async fn fail(&self, turn: &mut Turn<Self>) -> Result<(), Failure> {
        sleep(SECOND * 5).await;
        turn.resource::<Log>()?.lock().push(turn.is_last_attempt().to_string());
        Err("declined".into())
    }

    pub fn pay_soon(&self, turn: &mut Turn<Self>) {
        turn.remind("pay", When::After(SECOND), turn.me().pay(0));
    }

    pub fn paid(&self) -> u32 {
        self.0
    }
}

struct Site {
    system: System,
    durables: Durables,
    payers: Actors<Payer>,
    log: Log,
}

impl Site {
    async fn new() -> Self {
        let system = System::builder("site").clock(Paused::new()).start();
        let durables = Durables::start(&system, MemoryStore::new()).await.unwrap();
        Self { system, payers: durables.actors(), durables, log: Log::default() }
    }

    fn instance(&self, bank: &'static str, options: Options) -> OwnedKind {
        self.durables.owned::<Payer>("Payer", options.resource(bank).resource(self.log.clone()))
    }

    async fn load(&self, bank: &'static str, options: Options) -> OwnedKind {
        let kind = self.instance(bank, options);
        kind.start().await.unwrap();
        kind.serve().await;
        kind
    }

    async fn tell(&self, key: &str, seconds: u32) {
        self.payers.get(key).pay(seconds).tell().await.unwrap();
    }

    /// Returns the new lines after some seconds, sorted.
    async fn after(&self, seconds: u32) -> Vec<String> {
        sleep(SECOND * seconds).await;
        let mut lines = std::mem::take(&mut *self.log.lock());
        lines.sort();
        lines
    }
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_does_not_serve_yet_answers_calls_and_runs_no_stored_work() {
    let site = Site::new().await;
    let kind = site.instance("old", Options::new());
    kind.start().await.unwrap();
    site.tell("a", 0).await;
    site.payers.get("b").pay_soon().await.unwrap();
    site.tell("c", 0).await;
    assert_eq!(site.payers.get("c").paid().await.unwrap(), 1, "an ask follows its tell");
    assert_eq!(site.after(60).await, ["c old 1"]);
    kind.serve().await;
    assert_eq!(site.after(1).await, ["a old 1", "b old 1"]);
}

#[tokio::test(start_paused = true)]
async fn at_a_reload_a_running_job_keeps_its_resources_and_later_ones_get_the_new_options() {
    let site = Site::new().await;
    let old = site.load("old", Options::new().concurrency(1).rate(1, SECOND * 600)).await;
    site.tell("a", 10).await;
    sleep(SECOND).await;
    site.tell("b", 0).await;
    site.tell("c", 20).await;
    site.load("new", Options::new().cache_bytes_max(0)).await;
    assert_eq!(site.after(1).await, ["b new 1"]);
    old.retired().await;
    assert_eq!(site.after(0).await, ["a old 1"]);
    assert!(old.stop(Instant::now()).await.is_empty());
    assert_eq!(site.after(60).await, ["c new 1"]);
}

#[tokio::test(start_paused = true)]
async fn when_a_reload_lowers_the_attempts_a_running_job_still_gets_a_last_one() {
    let site = Site::new().await;
    site.load("old", Options::new()).await;
    site.payers.get("a").fail().tell().await.unwrap();
    sleep(SECOND).await;
    site.load("new", Options::new().attempts(1)).await;
    assert_eq!(site.after(60).await, ["false", "true"]);
}

#[tokio::test(start_paused = true)]
async fn a_reload_that_changes_a_fixed_option_fails_and_the_old_instance_goes_on() {
    let site = Site::new().await;
    site.load("old", Options::new()).await;
    for (name, options) in [
        ("failover", Options::new().failover(Failover::OnEvidence)),
        ("in_order", Options::new().in_order()),
        ("catch_up", Options::new().catch_up()),
    ] {
        let new = site.instance("new", options);
        assert!(new.start().await.unwrap_err().to_string().contains(name));
        new.pause().await;
        new.stop(Instant::now()).await;
    }
    site.tell("a", 0).await;
    assert_eq!(site.after(1).await, ["a old 1"]);
}

#[tokio::test(start_paused = true)]
async fn an_unload_reports_a_cancelled_job_and_the_next_load_runs_all_stored_work() {
    let site = Site::new().await;
    let old = site.load("old", Options::new()).await;
    site.tell("a", 20).await;
    sleep(SECOND).await;
    site.payers.get("b").pay_soon().await.unwrap();
    assert_eq!(old.stop(Instant::now() + SECOND * 5).await.len(), 1);
    let why = site.payers.get("b").paid().await.unwrap_err();
    assert!(why.was_not_handled() && why.to_string().contains("is not loaded"), "{why}");
    site.tell("c", 0).await;
    assert!(site.after(60).await.is_empty());
    site.load("new", Options::new()).await;
    assert_eq!(site.after(60).await, ["a new 1", "b new 1", "c new 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_module_cannot_own_or_stop_a_kind_that_the_program_runs() {
    let site = Site::new().await;
    site.durables.run::<Payer>().await.unwrap();
    let kind = site.instance("old", Options::new());
    kind.start().await.unwrap_err();
    kind.stop(Instant::now()).await;
    site.payers.get("a").paid().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_any_handle_the_end_of_stored_work_awaits_jobs_and_reports_late_ones() {
    let site = Site::new().await;
    let options = Options::new().resource("old").resource(site.log.clone());
    site.durables.run_with::<Payer>(options).await.unwrap();
    for (key, seconds) in [("a", 3), ("a", 0), ("b", 20)] {
        site.tell(key, seconds).await;
    }
    sleep(SECOND).await;
    let (system, log) = (site.system.clone(), site.log.clone());
    drop(site);

    let _ending = system.begin_end(SECOND * 10);
    let losses = system.run_stage(Stage::StoredWork, Deadline::after(SECOND * 10)).await;
    assert!(matches!(&losses[..], [it] if it.contains("cancelled")), "{losses:?}");
    sleep(SECOND * 60).await;
    assert_eq!(*log.lock(), ["a old 1"]);

    system.staged(Stage::StoredWork)[0].resume();
    sleep(SECOND * 60).await;
    assert_eq!(*log.lock(), ["a old 1", "a old 1", "b old 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_resource_that_owns_the_durables_is_dropped_at_the_shutdown() {
    let site = Site::new().await;
    site.load("old", Options::new().resource(site.durables.clone())).await;
    assert!(site.system.shutdown(SECOND).await.is_clean());
    sleep(SECOND).await;
    assert_eq!(Arc::strong_count(&site.log), 1);
}

#[tokio::test(start_paused = true)]
async fn a_tell_through_the_store_that_a_kind_has_left_for_another_one_fails() {
    let site = Site::new().await;
    site.load("old", Options::new()).await.stop(Instant::now() + SECOND).await;
    let second = Durables::start(&site.system, MemoryStore::new()).await.unwrap();
    second.run::<Payer>().await.unwrap().get("a").paid().await.unwrap();
    let why = site.payers.get("a").pay(0).tell().await.unwrap_err();
    assert!(why.to_string().contains("another `Durables`"), "{why}");
}
