//! The order of one caller's tells and asks, and asks that are cancelled.

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use umbel::durable::store::shard_of;
use umbel::durable::{Actors, Options};

use crate::bench::{Bench, until};
use crate::script::Step::{Fail, Sleep};
use crate::script::{KIND, SECOND, Script, Stage, push, send};

/// Tells jobs of a second each.
async fn tell_jobs(stage: &Stage, jobs: usize) {
    for job in 0..jobs {
        stage.actors.tell("a", vec![Sleep(SECOND), push(job)]).await.unwrap();
    }
}

/// Lets the holder lose its shard and claim it again.
async fn change_holder(stage: &Stage) {
    stage.bench.memory.tables().claim(KIND, &[shard_of("a")], 1);
    sleep(5 * SECOND).await;
}

/// Returns the number of finished jobs, as another caller sees it.
async fn progress(stage: &Stage) -> usize {
    let actors = stage.actors.clone();
    tokio::spawn(async move { actors.ask("a", vec![]).await.unwrap().len() }).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_ask_follows_all_tells_that_its_caller_has_made_side_by_side() {
    async fn check<const PURE: bool>() {
        let stage = Stage::<PURE>::on(&Bench::new(), Options::new()).await;
        let mut told = 0;
        for tells in [1, 1, 3, 300] {
            told +=
                join_all((0..tells).map(|it| stage.actors.tell("a", vec![push(it)]))).await.len();
            assert_eq!(stage.play("a", []).await.len(), told);
        }
    }
    check::<true>().await;
    check::<false>().await;
}

#[tokio::test(start_paused = true)]
async fn an_ask_follows_the_last_tell_although_an_earlier_one_was_repeated() {
    let stage = Stage::new().await;
    stage.actors.tell_once("a", "id", vec![]).await.unwrap();
    tell_jobs(&stage, 20).await;
    stage.actors.tell_once("a", "id", vec![]).await.unwrap();
    assert_eq!(stage.play("a", []).await.len(), 20);
}

#[tokio::test(start_paused = true)]
async fn an_ask_follows_a_repeated_tell_that_another_process_has_stored() {
    let first = Stage::new().await;
    tell_jobs(&first, 25).await;
    first.actors.tell_once("a", "id", vec![push("last")]).await.unwrap();
    first.system.shutdown(SECOND).await;
    let second = Stage::<false>::on(&first.bench, Options::new()).await;
    second.actors.tell_once("a", "id", vec![push("last")]).await.unwrap();
    assert_eq!(second.play("a", []).await.len(), 26);
}

#[tokio::test(start_paused = true)]
async fn the_ask_of_a_caller_without_tells_passes_a_backlog_and_the_asks_that_wait_for_it() {
    let stage = Stage::new().await;
    tell_jobs(&stage, 100).await;
    // These asks alone would take all the room of the actor.
    let own = join_all((0..1024).map(|_| stage.actors.ask("a", vec![push("early")])));
    let other = async {
        sleep(SECOND).await;
        progress(&stage).await
    };
    let (own, other) = tokio::join!(own, other);
    assert!(other < 20, "{other}");
    for why in own.into_iter().map(Result::unwrap_err) {
        assert!(why.was_not_handled() && why.to_string().contains("another task"), "{why}");
    }
    assert_eq!(stage.actors.within(100 * SECOND).ask("a", vec![]).await.unwrap().len(), 100);
}

#[tokio::test(start_paused = true)]
async fn an_ask_whose_tell_has_run_passes_a_later_backlog_and_only_a_new_holder_searches_that() {
    for is_new in [false, true] {
        let stage = Stage::new().await;
        tell_jobs(&stage, 1).await;
        stage.drained().await;
        if is_new {
            change_holder(&stage).await;
        }
        stage.play("b", vec![send("a", [Sleep(SECOND), push("job")]); 500]).await;
        assert!(stage.play("a", []).await.len() < 20);
        assert_eq!(stage.bench.faults.lock().listings > 0, is_new);
    }
}

#[tokio::test(start_paused = true)]
async fn an_ask_follows_a_tell_although_a_restore_has_lowered_the_version_of_its_shard() {
    let stage = Stage::new().await;
    let backup = stage.bench.memory.tables().clone();
    tell_jobs(&stage, 50).await;
    *stage.bench.memory.tables() = backup;
    sleep(5 * SECOND).await;
    for id in ["1", "2", "3"] {
        stage.actors.tell_once("a", id, vec![Sleep(SECOND), push(id)]).await.unwrap();
    }
    assert_eq!(stage.play("a", []).await, ["1", "2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn an_ask_waits_neither_for_the_retry_of_its_tell_nor_for_the_further_steps_of_a_job() {
    let options = Options::new().pauses(600 * SECOND, 600 * SECOND);
    let stage = Stage::<false>::on(&Bench::new(), options).await;
    let job = (0..20).fold(push("end"), |rest, _| send("a", [Sleep(SECOND), rest]));
    for (step, pause) in [(Fail, 0), (Fail, 5), (job, 0)] {
        stage.actors.tell("a", vec![step]).await.unwrap();
        sleep(pause * SECOND).await;
        let began = Instant::now();
        assert!(stage.play("a", []).await.is_empty());
        assert!(began.elapsed() < 2 * SECOND, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn an_ask_after_a_tell_outlasts_an_outage() {
    let stage = Stage::new().await;
    tell_jobs(&stage, 1).await;
    stage.drained().await;
    change_holder(&stage).await;
    stage.bench.faults.lock().is_down = true;
    let repair = async {
        sleep(5 * SECOND).await;
        stage.bench.faults.lock().is_down = false;
    };
    assert_eq!(tokio::join!(stage.play("a", []), repair).0, ["0"]);
}

#[tokio::test(start_paused = true)]
async fn an_ask_that_is_cancelled_in_the_queue_is_skipped_and_leaves_its_id_unused() {
    let stage = Stage::new().await;
    tell_jobs(&stage, 1).await;
    until(|| !stage.runs("a").is_empty()).await;
    timeout(SECOND / 2, stage.actors.ask_once("a", "id", vec![push("early")])).await.unwrap_err();
    assert_eq!(stage.actors.ask_once("a", "id", vec![push("late")]).await.unwrap(), ["0", "late"]);
}

struct Manager(Actors<Script<false>>);

#[umbel::actor]
impl Manager {
    async fn started(&mut self) {
        for job in 0..20 {
            self.0.tell("a", vec![Sleep(SECOND / 10), push(job)]).await.unwrap();
        }
    }

    pub async fn progress(&self) -> usize {
        self.0.ask("a", vec![]).await.unwrap().len()
    }
}

#[tokio::test(start_paused = true)]
async fn the_ask_of_an_actor_follows_the_tells_of_its_start_which_ran_on_another_task() {
    let stage = Stage::new().await;
    let manager = ManagerRef::start(&stage.system, Manager(stage.actors.clone())).await.unwrap();
    assert_eq!(manager.progress().await, Ok(20));
}
