//! Each bound, with other actors that must go on.

use futures_util::future::join_all;
use tokio::time::Instant;
use umbel::durable::DurableError::{Failed, Unavailable};
use umbel::durable::Options;
use umbel::durable::store::shard_of;
use umbel_durable::{TURN_ITEMS_MAX, VALUE_BYTES_MAX};

use crate::bench::{Bench, until};
use crate::script::Step::{After, Record, Sleep};
use crate::script::{SECOND, Stage, push, send};

/// Returns another key of the shard of `key`.
pub(crate) fn neighbour(key: &str) -> String {
    (0..).map(|it: u32| it.to_string()).find(|it| shard_of(it) == shard_of(key)).unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_callers_of_a_slow_actor_are_refused_in_time_and_delay_no_other_actor() {
    let stage = Stage::new().await;
    let (slow, brief) =
        (stage.actors.ask("slow", vec![Sleep(20 * SECOND)]), stage.actors.within(2 * SECOND));
    let waiting = join_all((0..1100).map(|_| brief.ask("slow", vec![push(1)])));
    let other = async {
        let began = Instant::now();
        stage.play(&neighbour("slow"), [push(1)]).await;
        began.elapsed()
    };
    let (slow, waiting, took) = tokio::join!(biased; slow, waiting, other);
    assert!(slow.is_ok() && took < SECOND / 20, "{took:?}");
    let count = |words| {
        waiting
            .iter()
            .filter(|it| matches!(it, Err(Unavailable(why)) if why.contains(words)))
            .count()
    };
    assert_eq!((count("busy"), count("too many requests")), (1023, 77));
    assert_eq!(stage.play("slow", []).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_the_room_of_a_node_wait_and_all_succeed() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new()).await;
    let asks = (0..17_000).map(|key| {
        let actors = stage.actors.clone();
        tokio::spawn(async move { actors.ask(&key.to_string(), vec![push(1)]).await })
    });
    assert!(join_all(asks).await.into_iter().all(|it| it.unwrap().is_ok()));
    let commits = &stage.bench.faults.lock().commits;
    assert_eq!((commits.iter().sum::<usize>(), commits.iter().max()), (17_000, Some(&1000)));
}

#[tokio::test(start_paused = true)]
async fn the_backlog_of_a_slow_actor_delays_its_later_reminder_but_not_its_neighbour() {
    let (stage, other) = (Stage::new().await, neighbour("slow"));
    stage.play("slow", [After("x".into(), 3 * SECOND, vec![push("reminded")])]).await;
    stage.play("a", vec![send("slow", [Sleep(SECOND)]); 1000]).await;
    let began = Instant::now();
    stage.play("a", [send(&other, [push(1)])]).await;
    until(|| !stage.texts(&other).is_empty()).await;
    assert!(began.elapsed() < SECOND / 20, "{:?}", began.elapsed());
    until(|| !stage.texts("slow").is_empty()).await;
    assert_eq!(stage.runs("slow").len(), 1002);
}

#[tokio::test(start_paused = true)]
async fn a_turn_fails_beyond_its_number_of_effects_and_beyond_the_length_of_a_state() {
    let stage = Stage::new().await;
    stage.play("a", vec![Record(1); TURN_ITEMS_MAX]).await;
    let too_many = stage.actors.ask("a", vec![Record(1); TURN_ITEMS_MAX + 1]).await;
    assert!(
        matches!(&too_many, Err(Failed(why)) if why.contains("a turn may have")),
        "{too_many:?}"
    );
    // Two texts in a list have seven bytes around them.
    stage.play("a", [push("x".repeat(VALUE_BYTES_MAX / 2))]).await;
    let fill =
        |extra| stage.actors.ask("a", vec![push("x".repeat(VALUE_BYTES_MAX / 2 - 7 + extra))]);
    assert!(matches!(fill(1).await, Err(Failed(why)) if why.contains("1048577 bytes")));
    assert!(fill(0).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn states_beyond_the_cache_are_read_again() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new().cache_bytes_max(2000)).await;
    for round in 1..=3 {
        let answers =
            join_all((0..100).map(async |key| stage.play(&key.to_string(), [push(1)]).await));
        assert!(answers.await.iter().all(|texts| texts.len() == round));
    }
}
