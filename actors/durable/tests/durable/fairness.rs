//! Calls and other keys go on beside a key that is slow, large or locked.

use std::sync::mpsc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use umbel::System;
use umbel::durable::{Durables, MemoryStore, Options, Turn};

use crate::bench::{Bench, until};
use crate::script::Step::Sleep;
use crate::script::{SECOND, Stage, push, send};

#[tokio::test(start_paused = true)]
async fn the_asks_and_the_mail_of_an_actor_take_turns() {
    let bench = Bench::new();
    let stage = Stage::<false>::on(&bench, Options::new()).await;
    stage.play("source", vec![send("a", [Sleep(SECOND), push("m")]); 100]).await;
    until(|| !stage.runs("a").is_empty()).await;
    let answers = join_all((0..3).map(|_| stage.play("a", [push("a")]))).await;
    assert_eq!(answers[2].concat(), "mamama");
}

#[tokio::test(start_paused = true)]
async fn an_ask_gets_the_next_free_turn_of_its_kind() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().concurrency(2)).await;
    stage.play("source", (0..200).map(|key| send(key, [Sleep(SECOND)])).collect::<Vec<_>>()).await;
    sleep(SECOND / 2).await;
    assert!(stage.actors.within(SECOND).ask("idle", vec![]).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn the_large_messages_of_slow_actors_leave_room_for_other_mail() {
    let stage = Stage::new().await;
    let large = vec![Sleep(25 * SECOND), push("x".repeat(900_000))];
    let letter = |key: u32| {
        umbel::durable::Letter::to::<crate::script::Script<false>>(&key.to_string(), &large)
    };
    for posted in (0..6).map(|key| letter(key).into_posted(0, 0).unwrap()) {
        (0..16).for_each(|_| stage.bench.memory.tables().post(&posted));
    }
    sleep(2 * SECOND).await;
    stage.actors.tell("healthy", vec![push(1)]).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(stage.texts("healthy"), ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_locked_row_does_not_stop_its_kind_after_a_lost_answer() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new()).await;
    stage.actors.tell("locked", vec![push(1)]).await.unwrap();
    stage.bench.faults.lock().locked = Some("locked");
    stage.bench.faults.lock().lost_answers = 1;
    until(|| stage.bench.faults.lock().lost_answers == 0).await;
    assert_eq!(stage.play("other", [push(1)]).await, ["1"]);
    assert!(stage.texts("locked").is_empty());
    stage.bench.faults.lock().locked = None;
    stage.drained().await;
    assert_eq!(stage.texts("locked"), ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_locked_row_delays_only_the_turns_of_its_actor_and_repeats_none() {
    async fn check<const PURE: bool>() {
        let stage = Stage::<PURE>::on(&Bench::new(), Options::new()).await;
        stage.bench.faults.lock().locked = Some("locked");
        let waiting = join_all((1..=3).map(|it| stage.play("locked", [push(it)])));
        let others = async {
            for key in 0..20 {
                let began = Instant::now();
                stage.play(&key.to_string(), [push(1)]).await;
                assert!(began.elapsed() < SECOND / 20);
                sleep(SECOND / 4).await;
            }
            stage.actors.tell("locked", vec![]).await.unwrap();
            assert!(stage.texts("locked").is_empty());
            stage.bench.faults.lock().locked = None;
        };
        assert_eq!(tokio::join!(waiting, others).0[2], ["1", "2", "3"]);
        stage.drained().await;
        assert_eq!(stage.runs("locked").len(), 4);
    }
    check::<true>().await;
    check::<false>().await;
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_pure_actor_does_not_starve_the_mail_of_its_shard() {
    let bench = Bench::new();
    let stage = Stage::<true>::on(&bench, Options::new()).await;
    let other = crate::bounds::neighbour("a");
    let mut sends = vec![send("a", []); 999];
    sends.push(send(&other, [push(1)]));
    stage.play("source", sends).await;
    while stage.texts(&other).is_empty() {
        stage.play("writer", [push(1)]).await;
    }
    assert!(stage.runs("a").len() < 500);
}

#[derive(Default, Serialize, Deserialize)]
struct Renderer;

struct Signals {
    has_begun: std::sync::Arc<Notify>,
    may_end: Mutex<mpsc::Receiver<()>>,
}

#[umbel::actor(durable)]
impl Renderer {
    /// Keeps its thread until the test lets it end, or for this time. Returns `true` in the first case.
    pub fn render(&self, ms: u64, turn: &mut Turn<Self>) -> bool {
        let signals = turn.resource::<Signals>().unwrap();
        signals.has_begun.notify_one();
        signals.may_end.lock().recv_timeout(std::time::Duration::from_millis(ms)).is_ok()
    }

    pub fn ping(&self) {}
}

#[tokio::test]
async fn other_keys_answer_while_a_pure_actor_computes_for_long_again() {
    let ((end, may_end), has_begun) = (mpsc::channel(), std::sync::Arc::new(Notify::new()));
    let signals = Signals { has_begun: has_begun.clone(), may_end: Mutex::new(may_end) };
    let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
    let all = durables.run_with::<Renderer>(Options::new().resource(signals)).await.unwrap();
    assert!(!all.get("slow").render(20).await.unwrap());
    has_begun.notified().await;
    let other = async {
        has_begun.notified().await;
        all.get("other").ping().await.unwrap();
        end.send(()).unwrap();
    };
    assert!(tokio::join!(all.get("slow").render(20_000).ask_owned(), other).0.unwrap());
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Report;

#[umbel::actor(durable)]
impl Report {
    /// Blocks its thread, and returns the id of that.
    pub fn compute(&self) -> String {
        let began = tokio::time::Instant::now();
        while began.elapsed() < SECOND / 50 {}
        format!("{:?}", std::thread::current().id())
    }
}

#[tokio::test]
async fn a_method_that_was_slow_for_one_key_runs_on_another_thread_for_the_next() {
    let (_system, durables) = Bench::new().start().await;
    let reports = durables.run::<Report>().await.unwrap();
    let worker = reports.get("a").compute().await.unwrap();
    assert_ne!(reports.get("b").compute().await.unwrap(), worker);
}

#[derive(Default, Serialize, Deserialize)]
struct Document(String);

#[umbel::actor(durable)]
impl Document {
    /// Computes for a millisecond, and returns the id of its thread.
    pub fn edit(&mut self) -> String {
        self.0 = "x".repeat(16 << 10);
        let began = Instant::now();
        while began.elapsed() < SECOND / 1000 {}
        format!("{:?}", std::thread::current().id())
    }
}

#[tokio::test]
async fn any_number_of_costly_turns_on_large_states_leave_the_thread_of_the_worker() {
    let (_system, durables) = Bench::new().start().await;
    let documents = durables.run::<Document>().await.unwrap();
    let edit = async |key: u32| documents.get(key.to_string()).edit().await.unwrap();
    join_all((0..20).map(&edit)).await;
    edit(0).await;
    let worker = format!("{:?}", std::thread::current().id());
    assert!(!join_all((0..20).map(&edit)).await.contains(&worker));
}
