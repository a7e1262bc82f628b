//! Asks, their ids, and the commits of their turns.

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use umbel::durable::DurableError::{Failed, IdReused, Invalid};
use umbel::durable::{Options, StartError};
use umbel_durable::KEY_BYTES_MAX;

use crate::bench::{Bench, until};
use crate::script::Step::{Delete, Fail, Panic, Record, Sleep};
use crate::script::{KIND, SECOND, Script, Stage, push, send};

#[tokio::test(start_paused = true)]
async fn an_error_a_panic_and_the_deadline_each_undo_all_of_a_turn() {
    let stage = Stage::new().await;
    stage.play("a", [push("kept")]).await;
    for (end, words) in
        [(Fail, "told to"), (Panic, "panicked: it was"), (Sleep(60 * SECOND), "within 30s")]
    {
        let steps = vec![push("lost"), send("b", [push("lost")]), Record(1), end];
        let result = stage.actors.within(60 * SECOND).ask("a", steps).await;
        assert!(matches!(&result, Err(Failed(why)) if why.contains(words)), "{result:?}");
    }
    assert_eq!(stage.play("a", []).await, ["kept"]);
    assert!(stage.bench.mail(KIND).is_empty() && stage.runs("b").is_empty());
    assert_eq!(stage.actors.events(&Default::default()).await.unwrap().events, []);
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_changes_nothing_writes_nothing() {
    let stage = Stage::new().await;
    stage.play("a", [push(1)]).await;
    for key in ["a", "never changed"] {
        stage.play(key, []).await;
    }
    assert_eq!(stage.bench.faults.lock().commits, [1]);
}

#[tokio::test(start_paused = true)]
async fn the_turns_of_many_actors_share_a_commit() {
    let stage = Stage::new().await;
    join_all((0..500).map(async |key| stage.play(&key.to_string(), [push(1)]).await)).await;
    assert!(stage.bench.faults.lock().commits.len() <= 5, "{:?}", stage.bench.faults);
}

#[tokio::test(start_paused = true)]
async fn only_a_pure_actor_has_several_turns_in_a_commit() {
    async fn commits<const PURE: bool>() -> usize {
        let stage = Stage::<PURE>::on(&Bench::new(), Options::new()).await;
        join_all((0..100).map(|number| stage.play("hot", [push(number)]))).await;
        assert_eq!(stage.texts("hot"), (0..100).map(|it| it.to_string()).collect::<Vec<_>>());
        stage.bench.faults.lock().commits.len()
    }
    assert_eq!((commits::<true>().await, commits::<false>().await), (1, 100));
}

#[tokio::test(start_paused = true)]
async fn requests_with_one_id_take_effect_once_also_at_the_same_time_and_after_a_restart() {
    let bench = Bench::new();
    for _ in 0..2 {
        let stage = Stage::<true>::on(&bench, Options::new()).await;
        let answers = join_all((0..20).map(async |delay| {
            sleep(SECOND / 1000 * delay).await;
            stage.actors.ask_once("a", "id", vec![push(1)]).await.unwrap()
        }));
        assert!(answers.await.iter().all(|answer| answer == &["1"]));
        assert_eq!(stage.actors.ask_once("a", "id", vec![push(2)]).await, Err(IdReused));
        assert_eq!(stage.actors.tell_once("a", "id", vec![push(1)]).await, Err(IdReused));
        assert_eq!(stage.actors.ask_once("b", "id", vec![push(3)]).await.unwrap(), ["3"]);
        stage.system.shutdown(10 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_id_is_free_again_after_a_failure_and_after_its_answer_has_expired() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().keep_answers(60 * SECOND)).await;
    let ask = |steps| stage.actors.ask_once("a", "id", steps);
    assert!(matches!(ask(vec![Fail]).await, Err(Failed(_))));
    for (pause, texts) in [(0, 1), (55, 1), (15, 2)] {
        sleep(pause * SECOND).await;
        assert_eq!(ask(vec![push(1)]).await.unwrap().len(), texts);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_actor_has_no_row_and_begins_anew() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new()).await;
    stage.play("a", [push(1)]).await;
    stage.play("a", [Delete, push(2)]).await;
    assert_eq!(stage.bench.state(KIND, "a"), None);
    join_all([push(3), Delete, push(4)].map(|step| stage.play("a", [step]))).await;
    assert_eq!(stage.texts("a"), ["4"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_an_id_or_a_message_that_cannot_be_stored_is_not_sent() {
    let (stage, long) = (Stage::new().await, "é".repeat(KEY_BYTES_MAX / 2));
    stage.actors.ask_once(&long, &long, vec![push("\\u0000")]).await.unwrap();
    for wrong in ["", "a\0b", &format!("{long}a")] {
        assert!(matches!(stage.actors.ask(wrong, vec![]).await, Err(Invalid(_))), "{wrong}");
        assert!(
            matches!(stage.actors.tell_once("a", wrong, vec![]).await, Err(Invalid(_))),
            "{wrong}"
        );
        let sent = stage.actors.ask("a", vec![send(wrong.replace('\0', &long), [])]).await;
        assert!(matches!(sent, Err(Failed(_))), "{sent:?}");
    }
    assert!(matches!(stage.actors.tell("a", vec![push('\0')]).await, Err(Invalid(_))));
}

#[tokio::test(start_paused = true)]
async fn the_hashes_of_turns_do_not_count_toward_the_length_of_an_id() {
    let stage = Stage::<false>::new().await;
    let hashed = |bytes: usize, hashes: usize| {
        format!("{}{}-1", "x".repeat(bytes - 2), "/0123456789abcdef".repeat(hashes))
    };
    for id in [hashed(KEY_BYTES_MAX, 1), hashed(KEY_BYTES_MAX, 2)] {
        for _ in 0..2 {
            stage.actors.ask_once("a", &id, vec![push(1)]).await.unwrap();
        }
    }
    assert_eq!(stage.runs("a").len(), 2);
    for id in [hashed(KEY_BYTES_MAX + 1, 1), hashed(KEY_BYTES_MAX, 46)] {
        assert!(matches!(stage.actors.tell_once("a", &id, vec![]).await, Err(Invalid(_))), "{id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_commits_the_running_turns_and_refuses_the_waiting_ones() {
    let stage = Stage::new().await;
    let ask = |text| stage.actors.ask("a", vec![Sleep(SECOND), push(text)]);
    let shutdown = async {
        until(|| !stage.runs("a").is_empty()).await;
        stage.system.shutdown(10 * SECOND).await
    };
    let began = Instant::now();
    let (running, waiting, report) = tokio::join!(biased; ask(1), ask(2), shutdown);
    assert_eq!(running.unwrap(), ["1"]);
    assert!(waiting.unwrap_err().was_not_handled() && report.is_clean());
    assert!(began.elapsed() < 2 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_kind_with_a_wrong_option_or_a_taken_name_does_not_start() {
    let (_system, durables) = Bench::new().start().await;
    let why = |result| match result {
        Err(StartError::Invalid { why, .. }) => why,
        other => panic!("{other:?}"),
    };
    let without_turns = durables.run_with::<Script<true>>(Options::new().concurrency(0)).await;
    assert!(why(without_turns.map(drop)).contains("concurrency"));
    for _ in 0..2 {
        durables.run::<Script<true>>().await.unwrap();
    }
    assert!(why(durables.run::<Script<false>>().await.map(drop)).contains("same name"));
}

#[tokio::test(start_paused = true)]
async fn a_request_to_a_kind_that_does_not_run_fails_with_that_reason() {
    let (_system, durables) = Bench::new().start().await;
    let why = durables.actors::<Script<true>>().ask("a", vec![]).await.unwrap_err();
    assert!(why.was_not_handled() && why.to_string().contains("does not run"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn the_turns_of_two_actors_never_have_the_same_id() {
    let (stage, mut ids) = (Stage::<false>::new().await, std::collections::BTreeSet::new());
    for (key, id) in [("a/b", "c"), ("a", "b/c"), ("a%2Fb", "c")] {
        stage.actors.ask_once(key, id, vec![push(1)]).await.unwrap();
        assert!(ids.insert(stage.runs(key).remove(0).id), "{key} {id}");
    }
}
