//! Long jobs while nodes join, leave and shut down.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use umbel::System;
use umbel::durable::store::{shard_of, shards};
use umbel::durable::{Actors, Durables, Failure, Home, MemoryStore, Options, Turn};
use umbel_durable::__private::{Outcome, Request};

use crate::nodes::{Cluster, Member};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

#[derive(Default, Serialize, Deserialize)]
struct Export(u32);

#[umbel::actor(durable)]
impl Export {
    pub async fn write(&mut self, work: Duration, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let runs = turn.resource::<Runs>()?;
        runs.0.send_modify(|it| it.started += 1);
        sleep(work).await;
        runs.0.send_modify(|it| it.ended += 1);
        self.0 += 1;
        Ok(())
    }

    pub async fn write_and_bill(&self, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let runs = turn.resource::<Runs>()?;
        let bills = turn.resource::<Actors<Bill>>()?;
        runs.0.send_modify(|it| it.started += 1);
        sleep(10 * SECOND).await;
        bills.get("a").add().await?;
        runs.0.send_modify(|it| it.ended += 1);
        Ok(())
    }

    pub fn holder(&self, turn: &mut Turn<Self>) -> String {
        turn.system().name().into()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Bill(u32);

#[umbel::actor(durable)]
impl Bill {
    pub fn add(&mut self) {
        self.0 += 1;
    }
}

#[derive(Clone, Default)]
struct Runs(Arc<watch::Sender<Counts>>);

#[derive(Default)]
struct Counts {
    started: usize,
    ended: usize,
}

impl Runs {
    async fn host(&self, durables: &Durables) -> Actors<Export> {
        let options = Options::new().resource(self.clone()).resource(durables.actors::<Bill>());
        durables.run_with(options.turn_within(2 * HOUR)).await.unwrap()
    }

    /// Starts one job in each shard.
    async fn start(&self, exports: &Actors<Export>, work: Duration) {
        for key in keys("job") {
            exports.get(key).write(work).tell().await.unwrap();
        }
        until(|| self.counts().0 >= 64).await;
    }

    /// Returns the numbers of starts and of ends.
    fn counts(&self) -> (usize, usize) {
        let counts = self.0.borrow();
        (counts.started, counts.ended)
    }
}

/// Returns a key of each shard.
fn keys(prefix: &str) -> Vec<String> {
    let key =
        |shard| (0..u32::MAX).map(|it| format!("{prefix}{it}")).find(|it| shard_of(it) == shard);
    shards().filter_map(key).collect()
}

async fn until(holds: impl Fn() -> bool) {
    let wait = async {
        while !holds() {
            sleep(SECOND / 10).await;
        }
    };
    timeout(200 * SECOND, wait).await.expect("the condition holds in time");
}

/// Asks an idle key of each shard for its node.
async fn holders(caller: &Member) -> Vec<String> {
    let exports = caller.durables.actors::<Export>();
    let ask = async |key| exports.get(key).holder().within(SECOND).await.unwrap();
    join_all(keys("idle").into_iter().map(ask)).await
}

/// Starts three nodes. The last one runs a job in each shard.
async fn busy(work: Duration) -> (Cluster, [Member; 3], Runs) {
    let cluster = Cluster::new();
    let (a, b, c) = tokio::join!(cluster.member("a"), cluster.member("b"), cluster.member("c"));
    let runs = Runs::default();
    runs.start(&runs.host(&c.durables).await, work).await;
    (cluster, [a, b, c], runs)
}

fn committed(store: &MemoryStore) -> usize {
    store.tables().states("Export", None, usize::MAX).len()
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_jobs_and_reports_those_that_it_cancels() {
    for (work, ended) in [(80 * SECOND, 64), (HOUR, 0)] {
        let (system, store, runs) = (System::new("a"), MemoryStore::new(), Runs::default());
        let exports = runs.host(&Durables::start(&system, store.clone()).await.unwrap()).await;
        runs.start(&exports, work).await;
        exports.get(&keys("job")[0]).write(work).tell().await.unwrap();
        let report = timeout(90 * SECOND, system.shutdown(120 * SECOND)).await.unwrap();
        assert_eq!((runs.counts(), committed(&store)), ((64, ended), ended));
        assert!(report.is_clean() == (ended > 0) && report.killed.is_empty(), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn in_a_shutdown_a_job_can_call_a_younger_kind() {
    let (system, runs) = (System::new("a"), Runs::default());
    let durables = Durables::start(&system, MemoryStore::new()).await.unwrap();
    runs.host(&durables).await.get("a").write_and_bill().tell().await.unwrap();
    durables.run::<Bill>().await.unwrap();
    until(|| runs.counts().0 == 1).await;
    assert!(system.shutdown(Duration::MAX).await.is_clean());
    assert_eq!(runs.counts(), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn the_shutdown_of_a_node_waits_for_jobs_and_reports_those_that_it_cancels() {
    for (work, ended) in [(20 * SECOND, 64), (HOUR, 0)] {
        let (cluster, [_a, _b, c], runs) = busy(work).await;
        let report = c.node.system().shutdown(30 * SECOND).await;
        assert_eq!((runs.counts(), committed(&cluster.1)), ((64, ended), ended));
        assert!(report.is_clean() == (ended > 0) && report.killed.is_empty(), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_jobs_while_other_keys_answer_and_reports_those_that_it_cancels() {
    for has_taker in [true, false] {
        for (work, ended) in [(20 * SECOND, 64), (HOUR, 0)] {
            let (cluster, [a, b, c], runs) = busy(work).await;
            if has_taker {
                runs.host(&b.durables).await;
            }
            let calls = async {
                sleep(10 * SECOND).await;
                assert_eq!(holders(&a).await, ["c"; 64]);
            };
            let (report, ()) = tokio::join!(c.node.leave(30 * SECOND), calls);
            assert_eq!(committed(&cluster.1), ended);
            assert!(report.is_clean() == (ended > 0) && report.killed.is_empty(), "{report}");
            assert!(report.failed.iter().all(|it| it.contains("were cancelled")), "{report}");
            if has_taker {
                assert_eq!(holders(&a).await, ["b"; 64]);
                until(|| runs.counts() == (128 - ended, ended)).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_all_leave_at_once_report_no_success_for_a_cancelled_job() {
    let (cluster, members, _) = busy(15 * SECOND).await;
    let reports = join_all(members.iter().map(|it| it.node.leave(30 * SECOND))).await;
    assert_eq!(reports[2].is_clean(), committed(&cluster.1) == 64, "{}", reports[2]);
}

#[tokio::test(start_paused = true)]
async fn a_join_cancels_no_job_and_delays_no_call_or_mail_of_other_keys() {
    let (_cluster, [a, b, _c], runs) = busy(100 * SECOND).await;
    let exports = runs.host(&b.durables).await;
    until(|| !a.owned.moves().is_empty()).await;
    for key in keys("mail") {
        exports.get(&key).write(Duration::ZERO).tell().await.unwrap();
        assert_eq!(exports.get(&key).holder().within(SECOND).await.unwrap(), "c");
    }
    assert_eq!(runs.counts(), (128, 64));
    until(|| runs.counts().1 == 128).await;
    sleep(3 * SECOND).await;
    assert_eq!(holders(&a).await.iter().filter(|it| *it == "b").count(), 32);
    assert_eq!(runs.counts(), (128, 128));
}

#[tokio::test(start_paused = true)]
async fn a_shard_whose_jobs_always_overlap_moves_and_cancels_none() {
    let (_cluster, [a, b, _c], runs) = busy(4 * SECOND).await;
    let exports = runs.host(&b.durables).await;
    for prefix in ["early", "late"] {
        for _ in 0..5 {
            exports.get(&keys(prefix)[0]).write(10 * SECOND).tell().await.unwrap();
        }
        sleep(5 * SECOND).await;
    }
    sleep(25 * SECOND).await;
    assert_eq!(holders(&a).await[0], "b");
    until(|| runs.counts() == (74, 74)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_leaves_without_a_wait_for_the_shards_that_were_to_come() {
    let (_cluster, [a, b, _c], runs) = busy(30 * SECOND).await;
    runs.host(&b.durables).await;
    until(|| !a.owned.moves().is_empty()).await;
    assert!(b.node.leave(HOUR).await.is_clean());
    assert_eq!(runs.counts(), (64, 0));
    until(|| a.owned.moves().is_empty()).await;
    assert_eq!(holders(&a).await, ["c"; 64]);
    until(|| runs.counts() == (64, 64)).await;
}

#[tokio::test(start_paused = true)]
async fn without_a_reachable_holder_a_tell_is_returned_within_a_second() {
    let (_cluster, [a, b, c], _) = busy(Duration::ZERO).await;
    let nodes = a.owned.parts().2.unwrap();
    let is_returned = async |kind| {
        let (key, message) = ("a".into(), "null".into());
        let tell = Request {
            key,
            message,
            is_tell: true,
            once: None,
            token: 1,
            after: None,
            trace: None,
            erases: None,
            wants_position: false,
        };
        matches!(timeout(SECOND, nodes.send(kind, tell, HOUR)).await, Ok(Outcome::Later(_)))
    };
    // First the holder is dead and then expired. After that the cluster has no leader.
    for ending in [c, b] {
        ending.node.system().shutdown(Duration::ZERO).await;
        for _ in 0..10 {
            sleep(SECOND).await;
            assert!(is_returned("Export").await && is_returned("Bill").await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_leave_of_the_only_node_waits_for_its_jobs() {
    let (cluster, runs) = (Cluster::new(), Runs::default());
    let only = cluster.member("a").await;
    runs.start(&runs.host(&only.durables).await, 20 * SECOND).await;
    let report = only.node.leave(30 * SECOND).await;
    assert!(report.is_clean() && committed(&cluster.1) == 64, "{report}");
}
