//! Reminders: once, periodic, replaced and forgotten.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel::durable::DurableError::Failed;
use umbel::durable::{Options, Which};

use crate::bench::{Bench, until};
use crate::script::Step::{After, Cron, Delete, Every, Fail, Forget, Sleep};
use crate::script::{KIND, SECOND, Stage, Step, push};

fn after(name: &str, seconds: u32, text: &str) -> Step {
    After(name.into(), seconds * SECOND, vec![push(text)])
}

fn seconds<const PURE: bool>(stage: &Stage<PURE>) -> Vec<u64> {
    stage.runs("a").iter().map(|run| run.at.as_secs()).collect()
}

#[tokio::test(start_paused = true)]
async fn a_reminder_fires_at_its_time_and_not_at_the_next_poll() {
    let stage = Stage::new().await;
    stage.play("a", [After("x".into(), 5 * SECOND / 2, vec![])]).await;
    stage.drained().await;
    let [set, fired] = &stage.runs("a")[..] else { panic!("two turns") };
    assert!((2500..2520).contains(&(fired.at - set.at).as_millis()), "{set:?} {fired:?}");
}

#[tokio::test(start_paused = true)]
async fn only_the_last_reminder_of_a_name_fires_also_within_one_turn_or_one_commit() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new()).await;
    stage.play("a", [after("x", 5, "1"), after("x", 6, "2"), after("y", 9, "y")]).await;
    join_all(["3", "4"].map(|text| stage.play("a", [after("x", 7, text)]))).await;
    join_all([after("z", 1, "z"), Forget("z".into())].map(|step| stage.play("a", [step]))).await;
    stage.drained().await;
    assert_eq!(stage.texts("a"), ["4", "y"]);
}

#[tokio::test(start_paused = true)]
async fn a_reminder_that_becomes_due_during_the_turn_that_removes_it_does_not_fire() {
    for removal in [Forget("x".into()), Delete, after("x", 1, "new")] {
        let stage = Stage::new().await;
        stage.play("a", [after("x", 1, "old")]).await;
        stage.play("a", [Sleep(5 * SECOND), removal]).await;
        stage.drained().await;
        assert!(!stage.texts("a").contains(&"old".into()));
    }
}

#[tokio::test(start_paused = true)]
async fn the_missed_ticks_of_a_periodic_reminder_become_one_and_it_keeps_its_phase() {
    let first = Stage::new().await;
    first.play("a", [Every("x".into(), 10 * SECOND, vec![])]).await;
    until(|| first.runs("a").len() == 3).await;
    first.system.shutdown(SECOND).await;
    sleep(45 * SECOND).await;
    let second = Stage::<false>::on(&first.bench, Options::new()).await;
    until(|| second.runs("a").len() == 3).await;
    assert_eq!((seconds(&first), seconds(&second)), (vec![0, 10, 20], vec![65, 70, 80]));
}

#[tokio::test(start_paused = true)]
async fn a_periodic_reminder_goes_on_after_a_failure_and_ends_when_its_own_turn_forgets_it() {
    let stage = Stage::new().await;
    stage.play("a", [Every("x".into(), 10 * SECOND, vec![Fail])]).await;
    stage.play("b", [Every("x".into(), SECOND, vec![push(1), Forget("x".into())])]).await;
    sleep(35 * SECOND).await;
    let firsts = stage.runs("a").into_iter().filter(|it| it.attempt == 1).map(|it| it.at.as_secs());
    assert_eq!((firsts.collect(), stage.texts("b")), (vec![0, 10, 20, 30], vec!["1".into()]));
    let dead = stage.actors.dead(None).await.unwrap();
    assert_eq!(dead.iter().map(|it| &*it.error).collect::<Vec<_>>(), ["it was told to"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_reminder_can_be_retried_and_forgotten() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(1)).await;
    stage.play("a", [After("x".into(), Duration::ZERO, vec![Fail])]).await;
    until(|| stage.bench.mail(KIND)[0].mail.attempts == 1).await;
    assert_eq!(stage.actors.retry(Which::All).await, Ok(1));
    until(|| stage.runs("a").len() == 3).await;
    stage.play("a", [Forget("x".into())]).await;
    assert_eq!(stage.bench.mail(KIND), []);
}

#[tokio::test(start_paused = true)]
async fn a_cron_reminder_fires_by_the_clock_of_its_zone() {
    let stage = Stage::new().await;
    let wrong = stage.actors.ask("b", vec![Cron("61 * * * *".into(), vec![])]).await;
    assert!(matches!(&wrong, Err(Failed(why)) if why.contains("no cron expression")), "{wrong:?}");
    // The test begins at 09:00 in Tokyo.
    stage.play("a", [Cron("2,5 9 * * MON".into(), vec![])]).await;
    sleep(600 * SECOND).await;
    assert_eq!(seconds(&stage), [0, 120, 300]);
}
