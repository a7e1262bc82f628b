//! Stored messages, their attempts, and dead letters.

use std::time::Duration;

use tokio::time::Instant;
use umbel::durable::store::NEVER;
use umbel::durable::{Options, Which};

use crate::bench::{Bench, until};
use crate::script::Step::{Fail, FailAtFirst, Sleep};
use crate::script::{KIND, SECOND, Stage, push, send};

#[tokio::test(start_paused = true)]
async fn the_messages_of_one_sender_take_effect_once_and_in_order() {
    async fn check<const PURE: bool>() {
        let stage = Stage::<PURE>::on(&Bench::new(), Options::new()).await;
        for turn in 0..3 {
            let sends: Vec<_> = (0..100).map(|it| send("b", [push(turn * 100 + it)])).collect();
            stage.play("a", sends).await;
        }
        stage.drained().await;
        assert_eq!(stage.texts("b"), (0..300).map(|it| it.to_string()).collect::<Vec<_>>());
    }
    check::<true>().await;
    check::<false>().await;
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_messages_does_not_wait_for_the_poll() {
    let (stage, began) = (Stage::new().await, Instant::now());
    stage.play("first", [(0..20).fold(push("end"), |step, key| send(key, [step]))]).await;
    stage.drained().await;
    assert_eq!(stage.texts("0"), ["end"]);
    assert!(began.elapsed() < SECOND / 2, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_tell_returns_while_its_actor_is_busy_and_outlives_the_process() {
    let first = Stage::new().await;
    first.actors.tell("a", vec![Sleep(20 * SECOND), push(1)]).await.unwrap();
    until(|| !first.runs("a").is_empty()).await;
    first.actors.within(SECOND).tell("a", vec![push(2)]).await.unwrap();
    first.system.shutdown(Duration::ZERO).await;
    let second = Stage::<false>::on(&first.bench, Options::new().attempts(1)).await;
    second.drained().await;
    assert_eq!(second.texts("a"), ["1", "2"]);
    assert_eq!(first.runs("a")[0].id, second.runs("a")[0].id);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_fails_steps_aside_and_returns_after_growing_pauses() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(5)).await;
    stage.play("a", [send("b", [FailAtFirst, push("late")]), send("b", [push("early")])]).await;
    stage.drained().await;
    assert_eq!(stage.texts("b"), ["early", "late"]);
    let mut runs = stage.runs("b");
    runs.remove(1);
    for (pair, pause) in runs.windows(2).zip([1, 2, 4, 8]) {
        let range = pause * SECOND..pause * SECOND * 5 / 4 + SECOND / 50;
        assert!(range.contains(&(pair[1].at - pair[0].at)) && pair[0].id == pair[1].id, "{runs:?}");
    }
    assert_eq!(runs.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_stay_until_they_are_retried_or_discarded() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(2)).await;
    let all_are_dead = || until(|| stage.bench.mail(KIND).iter().all(|it| it.mail.due == NEVER));
    stage.play("a", (0..150).map(|key| send(key, [Fail])).collect::<Vec<_>>()).await;
    all_are_dead().await;
    let page = stage.actors.dead(None).await.unwrap();
    assert_eq!((page.len(), stage.actors.dead(page.last()).await.unwrap().len()), (100, 50));
    assert_eq!((page[0].attempts, &*page[0].error), (2, "it was told to"));

    assert_eq!(stage.actors.retry(Which::One(page[0].id)).await, Ok(1));
    all_are_dead().await;
    assert_eq!((stage.runs(&page[0].key).len(), stage.runs(&page[1].key).len()), (4, 2));
    assert_eq!(stage.actors.discard(Which::One(page[1].id)).await, Ok(1));
    assert_eq!(stage.actors.discard(Which::All).await, Ok(149));
    assert_eq!(stage.bench.mail(KIND), []);
}

#[tokio::test(start_paused = true)]
async fn a_work_queue_runs_as_many_turns_at_once_as_its_concurrency() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().concurrency(4)).await;
    stage.play("a", (0..12).map(|key| send(key, [Sleep(10 * SECOND)])).collect::<Vec<_>>()).await;
    stage.drained().await;
    let mut starts: Vec<_> =
        (0..12).map(|key| stage.runs(&key.to_string())[0].at.as_secs()).collect();
    starts.sort_unstable();
    assert_eq!(starts, [0, 0, 0, 0, 10, 10, 10, 10, 20, 20, 20, 20]);
}
