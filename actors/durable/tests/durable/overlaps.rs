//! Calls of the store that are in progress together.

use futures_util::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use umbel::durable::DurableError::{self, Failed, Unavailable, Unknown};
use umbel::durable::Options;
use umbel::durable::store::{Overlap, shard_of};

use crate::bench::Hold::{self, Answer, Commit, Load};
use crate::bench::{Bench, until};
use crate::script::Step::{self, After, Forget};
use crate::script::{KIND, SECOND, Stage, push, send};

type Asked = JoinHandle<Result<Vec<String>, DurableError>>;

/// Returns a process whose actors `a` and `b` have a state.
async fn stage(overlap: Overlap) -> Stage<true> {
    assert_ne!(shard_of("a"), shard_of("b"));
    let mut bench = Bench::new();
    bench.overlap = overlap;
    let stage = Stage::on(&bench, Options::new()).await;
    for key in ["a", "b"] {
        stage.play(key, [push(0)]).await;
    }
    stage
}

/// Returns another key in the shard of `a`.
fn neighbour() -> &'static str {
    (0..1000).map(|it| it.to_string()).find(|it| shard_of(it) == shard_of("a")).unwrap().leak()
}

impl Stage<true> {
    /// Begins an ask, and gives it a second of the paused clock.
    async fn begin(&self, key: &'static str, steps: impl Into<Vec<Step>>) -> Asked {
        let (actors, steps) = (self.actors.clone(), steps.into());
        let asked = tokio::spawn(async move { actors.ask(key, steps).await });
        sleep(SECOND).await;
        asked
    }

    fn hold(&self, holds: impl Into<Vec<Hold>>) {
        self.bench.faults.lock().holds = holds.into();
    }

    fn take_shard_of(&self, key: &str) {
        self.bench.memory.tables().claim(KIND, &[shard_of(key)], 7);
    }
}

async fn answer(asked: Asked) -> Vec<String> {
    asked.await.unwrap().unwrap()
}

#[tokio::test(start_paused = true)]
async fn only_the_calls_that_the_store_allows_pass_a_held_commit() {
    for overlap in [Overlap::None, Overlap::Reads, Overlap::Commits] {
        for hold in [Commit("a"), Answer("a")] {
            let stage = stage(overlap).await;
            stage.hold([hold]);
            let write = stage.begin("a", [push(1)]).await;
            let own_read = stage.begin("a", []).await;
            // The neighbour is cold at first, and then cached.
            for key in ["b", neighbour(), neighbour()] {
                assert_eq!(stage.begin(key, []).await.is_finished(), overlap != Overlap::None);
            }
            let near = stage.begin(neighbour(), [push(1)]).await;
            let far = stage.begin("b", [push(1)]).await;
            assert_eq!(far.is_finished(), overlap == Overlap::Commits);
            assert!(!write.is_finished() && !own_read.is_finished() && !near.is_finished());
            stage.hold([]);
            for asked in [write, own_read, far] {
                assert_eq!(answer(asked).await, ["0", "1"]);
            }
            assert_eq!(answer(near).await, ["1"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_behind_a_write_of_its_actor_waits_for_no_later_commit() {
    let stage = stage(Overlap::Reads).await;
    stage.hold([Commit("a")]);
    stage.begin("a", [push(1)]).await;
    let other = stage.begin("b", [push(1)]).await;
    let read = stage.begin("a", []).await;
    stage.hold([Commit("b")]);
    assert_eq!(answer(read).await, ["0", "1"]);
    assert!(!other.is_finished());
}

#[tokio::test(start_paused = true)]
async fn a_read_beside_a_commit_notices_a_new_holder_and_a_restore() {
    for is_restored in [false, true] {
        let stage = stage(Overlap::Commits).await;
        let backup = stage.bench.memory.tables().clone();
        stage.play(neighbour(), [push(1)]).await;
        stage.hold([Commit("a")]);
        let write = stage.begin("a", [push(1)]).await;
        if is_restored {
            *stage.bench.memory.tables() = backup;
        } else {
            stage.take_shard_of("a");
        }
        assert!(matches!(stage.actors.ask(neighbour(), vec![]).await, Err(Unavailable(_))));
        stage.hold([]);
        assert!(matches!(write.await.unwrap(), Err(Unavailable(_))));
        assert_eq!(stage.play(neighbour(), []).await.is_empty(), is_restored);
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_that_several_commits_overtake_keeps_its_shard() {
    let stage = stage(Overlap::Reads).await;
    stage.hold([Load(neighbour())]);
    let read = stage.begin(neighbour(), []).await;
    for text in 1..4 {
        assert!(stage.begin("a", [push(text)]).await.is_finished());
    }
    let running = stage.begin("a", [Step::Sleep(5 * SECOND)]).await;
    stage.hold([]);
    assert!(answer(read).await.is_empty());
    assert_eq!(answer(running).await.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_purge_waits_for_a_read_that_has_the_old_state() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new().cache_bytes_max(0)).await;
    stage.play("a", [push("secret")]).await;
    stage.hold([Load("a")]);
    stage.begin("a", []).await;
    let later = async {
        let read = stage.begin("a", []).await;
        stage.hold([]);
        answer(read).await
    };
    let (purged, texts) = tokio::join!(biased; stage.actors.purge("a"), later);
    assert!(purged.is_ok() && texts.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_claim_waits_for_the_commit_of_its_lost_shard() {
    let stage = stage(Overlap::Commits).await;
    stage.hold([Answer("a")]);
    let write = stage.begin("a", [push(1)]).await;
    stage.take_shard_of("a");
    stage.begin(neighbour(), []).await;
    let next = stage.begin("a", [push(2)]).await;
    stage.hold([]);
    assert_eq!(answer(write).await, ["0", "1"]);
    assert_eq!(answer(next).await, ["0", "1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn the_fault_of_one_of_two_commits_spares_the_other() {
    for fault in ["rejected", "locked", "lost", "fenced", "lost and fenced"] {
        let stage = stage(Overlap::Commits).await;
        stage.hold([Commit("a"), Commit("b")]);
        let first = stage.begin("a", [push("x")]).await;
        let second = stage.begin("b", [push(1)]).await;
        match fault {
            "rejected" => stage.bench.faults.lock().poison = Some("x"),
            "locked" => stage.bench.faults.lock().locked = Some("a"),
            "fenced" => stage.take_shard_of("a"),
            _ => stage.bench.faults.lock().lost_answers = 1,
        }
        stage.hold([Commit("b")]);
        sleep(SECOND).await;
        if fault == "lost and fenced" {
            stage.take_shard_of("a");
        }
        stage.hold([]);
        assert_eq!(answer(second).await, ["0", "1"]);
        stage.bench.faults.lock().locked = None;
        let texts = match (fault, first.await.unwrap()) {
            ("rejected", Err(Failed(_))) | ("fenced", Err(Unavailable(_))) => 1,
            ("locked" | "lost", Ok(_)) | ("lost and fenced", Err(Unknown(_))) => 2,
            other => panic!("{other:?}"),
        };
        assert_eq!(stage.play("a", []).await.len(), texts, "{fault}");
    }
}

#[tokio::test(start_paused = true)]
async fn two_commits_in_doubt_each_take_effect_once() {
    let stage = stage(Overlap::Commits).await;
    stage.hold([Commit("a"), Commit("b")]);
    let first = stage.begin("a", [push(1), send("b", [push(2)])]).await;
    let second = stage.begin("b", [push(1), send("a", [push(2)])]).await;
    stage.bench.faults.lock().lost_answers = 5;
    stage.hold([]);
    assert_eq!(answer(first).await, answer(second).await);
    stage.drained().await;
    assert_eq!([stage.texts("a"), stage.texts("b")], [["0", "1", "2"]; 2]);
}

#[tokio::test(start_paused = true)]
async fn during_a_commit_only_the_mail_of_other_shards_runs() {
    let stage = stage(Overlap::Commits).await;
    for key in ["a", "b"] {
        stage.play(key, [After("x".into(), SECOND, vec![push("fired")])]).await;
    }
    stage.hold([Commit("a")]);
    let forgets = stage.begin("a", [push(1), Forget("x".into())]).await;
    until(|| stage.texts("b").len() == 2).await;
    stage.hold([]);
    assert_eq!(answer(forgets).await, ["0", "1"]);
    assert_eq!(stage.runs("a").len(), 3);
}

#[tokio::test(start_paused = true)]
async fn small_writes_share_a_commit_and_large_ones_spread() {
    for (bytes, commits) in [(10, 1), (300_000, 2)] {
        let stage = stage(Overlap::Commits).await;
        stage.bench.faults.lock().commits.clear();
        join_all(["a", "b", "c", "d"].map(|key| stage.play(key, []))).await;
        join_all(["a", "b", "c", "d"].map(|key| stage.play(key, [push("x".repeat(bytes))]))).await;
        assert_eq!(stage.bench.faults.lock().commits.len(), commits);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fifth_commit_waits() {
    let stage = stage(Overlap::Commits).await;
    let mut keys = vec!["a", "b", "c", "d", "e", "f", "g"];
    keys.sort_by_key(|it| shard_of(it));
    keys.dedup_by_key(|it| shard_of(it));
    for &key in &keys[..4] {
        assert!(stage.begin(keys[4], [push(1)]).await.is_finished());
        stage.bench.faults.lock().holds.push(Commit(key));
        stage.begin(key, [push(1)]).await;
    }
    assert!(stage.begin(keys[4], []).await.is_finished());
    assert!(!stage.begin(keys[4], [push(1)]).await.is_finished());
}
