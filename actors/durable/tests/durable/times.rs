//! The order of mail by its times, ticks that fail, and ids that follow from their causes.

use std::collections::BTreeSet;

use tokio::time::sleep;
use umbel::durable::store::{Overlap, shard_of};
use umbel::durable::{Options, Which};

use crate::bench::{Bench, until};
use crate::script::Step::{
    After, AfterDue, Cron, Every, Fail, FailAtFirst, Forget, Postpone, Sleep,
};
use crate::script::{KIND, SECOND, Script, Stage, Step, push, send};

#[tokio::test(start_paused = true)]
async fn after_an_outage_mail_and_reminders_run_in_the_order_of_their_times() {
    async fn check<const PURE: bool>(bench: Bench, keys: usize, each: usize) {
        let all = (0_u32..).map(|it| it.to_string()).filter(|it| shard_of(it) == 0);
        let keys: Vec<_> = all.take(keys).collect();
        let first = Stage::<PURE>::on(&bench, Options::new()).await;
        for key in &keys {
            let expiries =
                (0..each).map(|it| After(it.to_string(), 60 * SECOND, vec![push("expiry")]));
            first.play(key, expiries.collect::<Vec<_>>()).await;
        }
        first.system.shutdown(SECOND).await;
        let (_system, durables) = bench.start().await;
        for text in ["early", "late"] {
            for key in keys.iter().cycle().take(keys.len() * each) {
                durables.actors::<Script<PURE>>().tell(key, vec![push(text)]).await.unwrap();
            }
            sleep(70 * SECOND).await;
        }
        let second = Stage::<PURE>::on(&bench, Options::new()).await;
        second.drained().await;
        let expected = ["early", "expiry", "late"].map(|it| vec![it; each]).concat();
        assert!(keys.iter().all(|key| second.texts(key) == expected));
    }
    let shapes =
        umbel_testkit::size(vec![(1, 70), (70, 1)], vec![(1, 1), (1, 100), (100, 1), (5, 20)]);
    for (keys, each) in shapes {
        check::<true>(Bench::new(), keys, each).await;
        check::<false>(Bench::new(), keys, each).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tick_is_tried_until_the_next_one_and_knows_its_last_attempt() {
    let stage = Stage::new().await;
    stage.play("a", [Every("x".into(), 10 * SECOND, vec![FailAtFirst, push(1)])]).await;
    until(|| stage.texts("a").len() == 2).await;
    let runs = &stage.runs("a")[1..];
    let seen: Vec<_> = runs.iter().map(|it| (it.due.as_secs(), it.attempt)).collect();
    assert_eq!(seen, [10, 20].map(|due| [1, 2, 3, 4].map(|it| (due, it))).concat());
    assert!(runs[0].id == runs[3].id && runs[0].id != runs[4].id);
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_is_late_does_not_replace_the_next_tick() {
    let first = Stage::<false>::on(&Bench::new(), Options::new()).await;
    first.play("a", [Every("x".into(), 10 * SECOND, vec![FailAtFirst])]).await;
    until(|| first.runs("a").len() == 2).await;
    first.system.shutdown(SECOND).await;
    sleep(15 * SECOND).await;
    let second = Stage::<false>::on(&first.bench, Options::new()).await;
    until(|| second.runs("a").len() == 2).await;
    assert_eq!(second.runs("a").iter().map(|it| it.due.as_secs()).collect::<Vec<_>>(), [10, 20]);
}

#[tokio::test(start_paused = true)]
async fn a_dead_tick_keeps_its_id_and_its_time_and_a_forgotten_one_is_not_tried_again() {
    for step in [Fail, Postpone(4 * SECOND, 100)] {
        let stage = Stage::new().await;
        stage.play("a", [Every("x".into(), 10 * SECOND, vec![step])]).await;
        sleep(22 * SECOND).await;
        stage.play("a", [Forget("x".into())]).await;
        assert_eq!(stage.bench.mail(KIND).len(), 1);
        let before = stage.runs("a");
        assert_eq!(stage.actors.retry(Which::All).await, Ok(1));
        until(|| stage.runs("a").len() > before.len()).await;
        let again = &stage.runs("a")[before.len()];
        assert_eq!((&again.id, again.due), (&before[1].id, before[1].due));
    }
}

#[tokio::test(start_paused = true)]
async fn the_same_causes_lead_to_the_same_ids_and_equal_messages_have_different_ones() {
    async fn ids() -> BTreeSet<String> {
        // The id of a tick depends on its millisecond, and so on the waits for the store.
        let mut bench = Bench::new();
        bench.overlap = Overlap::None;
        let stage: Stage = Stage::on(&bench, Options::new()).await;
        let twice = vec![send("bank", []), send("bank", [])];
        stage.actors.tell_once("bank", "told", twice.clone()).await.unwrap();
        stage.actors.ask_once("a", "asked", vec![Every("x".into(), SECOND, twice)]).await.unwrap();
        until(|| stage.runs("bank").len() == 7).await;
        stage.runs("bank").into_iter().map(|it| it.id).collect()
    }
    let first = ids().await;
    assert_eq!((first.len(), &first), (7, &ids().await));
    // Nodes of all later versions must derive these.
    assert_eq!(
        first.into_iter().collect::<Vec<_>>().join(" "),
        "24835c2113071eb0 30e8050126fe3892 418c9d11d1ec7512 4da8c6fc3e5ff6ea \
         86ac33b2cef67da1 9cdb36b005c9e242 e9c58faa5178f140"
    );
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_catches_up_fires_each_tick_at_its_place_and_under_its_id() {
    async fn ids<const PURE: bool>(bench: Bench, is_away: bool) -> Vec<String> {
        let mut stage = Stage::<PURE>::on(&bench, Options::new().catch_up()).await;
        let every = Every("x".into(), 10 * SECOND, vec![push("tick")]);
        stage.actors.ask_once("a", "start", vec![every]).await.unwrap();
        if is_away {
            stage.system.shutdown(SECOND).await;
        }
        let (_system, caller) = bench.start().await;
        for step in [push("change"), Forget("x".into())] {
            sleep(22 * SECOND).await;
            let id = format!("{step:?}");
            caller.actors::<Script<PURE>>().tell_once("a", &id, vec![step]).await.unwrap();
        }
        sleep(100 * SECOND).await;
        if is_away {
            stage = Stage::on(&bench, Options::new().catch_up()).await;
        }
        stage.drained().await;
        assert_eq!(stage.texts("a"), ["tick", "tick", "change", "tick", "tick"]);
        stage.runs("a").into_iter().rev().take(6).map(|it| it.id).collect()
    }
    assert_eq!(ids::<true>(Bench::new(), true).await, ids::<true>(Bench::new(), false).await);
    assert_eq!(ids::<false>(Bench::new(), true).await, ids::<false>(Bench::new(), false).await);
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_catches_up_gives_each_tick_all_its_attempts() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(3).catch_up()).await;
    stage.play("a", [Every("x".into(), SECOND, vec![Fail])]).await;
    until(|| stage.runs("a").len() > 6).await;
    let seen: Vec<_> = stage.runs("a").iter().map(|it| (it.due.as_secs(), it.attempt)).collect();
    assert_eq!(seen[1..7], [(1, 1), (1, 2), (1, 3), (2, 1), (2, 2), (2, 3)]);
}

#[tokio::test(start_paused = true)]
async fn a_tick_that_is_slower_than_its_period_lets_other_mail_run() {
    for options in [Options::new(), Options::new().catch_up()] {
        let stage = Stage::<false>::on(&Bench::new(), options).await;
        stage.play("a", [Every("x".into(), SECOND, vec![Sleep(2 * SECOND)])]).await;
        sleep(20 * SECOND).await;
        stage.actors.tell("a", vec![Forget("x".into())]).await.unwrap();
        stage.drained().await;
    }
}

/// Tells one step each 25 s while no holder runs, and returns the texts after one has run them.
async fn told_in_an_outage<const PURE: bool>(options: Options, steps: &[Step]) -> Vec<String> {
    let bench = Bench::new();
    let (_system, caller) = bench.start().await;
    for step in steps {
        caller.actors::<Script<PURE>>().tell("a", vec![step.clone()]).await.unwrap();
        sleep(25 * SECOND).await;
    }
    let stage = Stage::<PURE>::on(&bench, options).await;
    stage.drained().await;
    stage.texts("a")
}

#[tokio::test(start_paused = true)]
async fn an_overdue_reminder_that_late_mail_sets_runs_at_its_place() {
    let first = vec![push("warning"), AfterDue(10 * SECOND, vec![push("expiry")])];
    let steps = [AfterDue(30 * SECOND, first), push("early"), push("late")];
    let expected = ["early", "warning", "expiry", "late"];
    assert_eq!(told_in_an_outage::<true>(Options::new(), &steps).await, expected);
    assert_eq!(told_in_an_outage::<false>(Options::new(), &steps).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_kind_that_catches_up_counts_periods_from_the_time_of_their_message() {
    let every = |text| Every("x".into(), 10 * SECOND, vec![push(text)]);
    let steps = [every("old"), every("new"), Forget("x".into())];
    let texts = told_in_an_outage::<true>(Options::new().catch_up(), &steps).await;
    assert_eq!(texts, ["old", "old", "new", "new"]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_a_tick_has_passed_does_not_fire_that_tick_again() {
    async fn check<const PURE: bool>(bench: Bench, is_away: bool) {
        let options = || Options::new().catch_up().attempts(2).pauses(12 * SECOND, 12 * SECOND);
        let mut stage = Stage::<PURE>::on(&bench, options()).await;
        let cron = |text| Cron("*/10 * * * * *".into(), vec![push(text)]);
        stage.play("a", [cron("old")]).await;
        stage.actors.tell("a", vec![FailAtFirst, cron("new")]).await.unwrap();
        until(|| bench.mail(KIND).iter().any(|it| it.mail.attempts == 1)).await;
        if is_away {
            stage.system.shutdown(SECOND).await;
            sleep(45 * SECOND).await;
            stage = Stage::on(&bench, options()).await;
        }
        until(|| stage.texts("a").len() >= 3).await;
        assert_eq!(stage.texts("a")[..3], ["old", "new", "new"]);
        let ticks = stage.runs("a").into_iter().map(|it| it.due.as_secs()).filter(|it| *it >= 10);
        assert_eq!(ticks.take(3).collect::<Vec<_>>(), [10, 20, 30]);
    }
    for is_away in [false, true] {
        check::<true>(Bench::new(), is_away).await;
        check::<false>(Bench::new(), is_away).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_tick_is_a_dead_letter_only_in_a_kind_that_catches_up() {
    let cases =
        [(Options::new(), 0), (Options::new().in_order(), 0), (Options::new().catch_up(), 3)];
    for (options, dead) in cases {
        let stage = Stage::<false>::on(&Bench::new(), options).await;
        stage.play("a", [Every("x".into(), 10 * SECOND, vec![push("tick"), Step::Refuse])]).await;
        sleep(35 * SECOND).await;
        let seen: Vec<_> =
            stage.runs("a").iter().map(|it| (it.due.as_secs(), it.attempt)).collect();
        assert_eq!(seen[1..], [(10, 1), (20, 1), (30, 1)]);
        assert_eq!(stage.actors.dead(None).await.unwrap().len(), dead);
        stage.actors.tell("a", vec![push("later")]).await.unwrap();
        until(|| stage.texts("a") == ["later"]).await;
    }
}
