//! A database that fails, and a second holder.

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use umbel::durable::DurableError::{Failed, Unavailable, Unknown, Unreadable};
use umbel::durable::Options;
use umbel::durable::store::{NEVER, shard_of};

use crate::bench::{Bench, until};
use crate::script::Step::Sleep;
use crate::script::{KIND, SECOND, Stage, push, send};

/// Takes the shard of a key, as another holder would.
fn claim(stage: &Stage, key: &str) {
    stage.bench.memory.tables().claim(KIND, &[shard_of(key)], 1);
}

#[tokio::test(start_paused = true)]
async fn during_an_outage_a_request_waits_and_uses_no_attempt() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(1)).await;
    stage.play("a", [send("b", [Sleep(SECOND), push(1)])]).await;
    stage.bench.faults.lock().is_down = true;
    sleep(2 * SECOND).await;
    for steps in [vec![], vec![push(2)]] {
        let result = stage.actors.within(5 * SECOND).ask("a", steps).await;
        assert!(
            matches!(&result, Err(Unavailable(why)) if why.contains("switched off")),
            "{result:?}"
        );
    }
    let (began, faults) = (Instant::now(), &stage.bench.faults);
    let recovery = async {
        sleep(20 * SECOND).await;
        faults.lock().is_down = false;
    };
    assert_eq!(tokio::join!(stage.play("a", [push(3)]), recovery).0, ["3"]);
    assert!(began.elapsed() < 21 * SECOND);
    stage.drained().await;
    assert_eq!(stage.texts("b"), ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_whose_answers_are_lost_takes_effect_once_and_is_answered() {
    let stage = Stage::new().await;
    stage.bench.faults.lock().lost_answers = 3;
    assert_eq!(stage.play("a", [push(1), send("b", [push(2)])]).await, ["1"]);
    stage.drained().await;
    assert_eq!((stage.runs("a").len(), stage.texts("b")), (1, vec!["2".into()]));
}

#[tokio::test(start_paused = true)]
async fn a_claim_after_a_lost_answer_leaves_only_a_plain_ask_in_doubt() {
    for has_id in [false, true] {
        let stage = Stage::new().await;
        stage.bench.faults.lock().lost_answers = 1;
        let ask = async {
            match has_id {
                true => stage.actors.ask_once("a", "id", vec![push(1)]).await,
                false => stage.actors.ask("a", vec![push(1)]).await,
            }
        };
        let rival = async {
            until(|| !stage.texts("a").is_empty()).await;
            claim(&stage, "a");
        };
        let (result, ()) = tokio::join!(ask, rival);
        assert_eq!(matches!(result, Err(Unknown(_))), !has_id, "{result:?}");
        assert_eq!(stage.play("a", []).await, ["1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_fenced_turn_has_no_effect_and_spares_the_other_shards_of_its_commit() {
    let stage = Stage::new().await;
    assert_ne!(shard_of("a"), shard_of("b"));
    join_all(["a", "b"].map(|key| stage.play(key, []))).await;
    claim(&stage, "a");
    let asks = ["a", "b"].map(|key| stage.actors.ask(key, vec![push(1)]));
    assert!(matches!(join_all(asks).await[..], [Err(Unavailable(_)), Ok(_)]));
    assert_eq!(stage.play("a", [push(2)]).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn after_a_restore_no_answer_shows_the_lost_state() {
    let stage = Stage::new().await;
    stage.play("a", [push(1)]).await;
    let backup = stage.bench.memory.tables().clone();
    stage.play("a", [push(2)]).await;
    *stage.bench.memory.tables() = backup;
    assert!(matches!(stage.actors.ask("a", vec![]).await, Err(Unavailable(_))));
    assert_eq!(stage.play("a", []).await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn two_processes_that_fight_for_an_actor_lose_and_double_nothing() {
    let bench = Bench::new();
    let stages = join_all([(); 2].map(|()| Stage::<true>::on(&bench, Options::new()))).await;
    let callers = stages.iter().enumerate().map(async |(process, stage)| {
        for number in 0..50 {
            let id = format!("{process}.{number}");
            stage.actors.ask_once("a", &id, vec![send("b", [push(&id)])]).await.unwrap();
            sleep(SECOND / 10).await;
        }
    });
    join_all(callers).await;
    stages[0].drained().await;
    let mut texts = stages[0].texts("b");
    texts.sort();
    texts.dedup();
    assert_eq!((texts.len(), stages[0].texts("b").len()), (100, 100));
}

#[tokio::test(start_paused = true)]
async fn a_value_that_the_database_rejects_fails_only_its_own_turn() {
    let stage = Stage::<true>::on(&Bench::new(), Options::new().attempts(2)).await;
    stage.bench.faults.lock().poison = Some("bad");
    let asks = (0..40).map(async |number: u32| {
        let text = if number == 17 { "bad".into() } else { number.to_string() };
        stage.actors.ask_once(&(number % 4).to_string(), &text, vec![push(&text)]).await
    });
    for (number, result) in join_all(asks).await.into_iter().enumerate() {
        match result {
            Ok(texts) => assert!(!texts.contains(&"bad".into())),
            Err(why) => assert!(number == 17 && matches!(why, Failed(_)), "{number}: {why}"),
        }
    }
    assert_eq!(stage.texts("1"), ["1", "5", "9", "13", "21", "25", "29", "33", "37"]);

    stage.play("a", ["good", "bad", "fine"].map(|text| send("b", [push(text)]))).await;
    until(|| stage.bench.mail(KIND).iter().all(|it| it.mail.due == NEVER)).await;
    assert_eq!(stage.texts("b"), ["good", "fine"]);
    assert!(stage.actors.dead(None).await.unwrap()[0].error.contains("contains bad"));
}

#[tokio::test(start_paused = true)]
async fn a_malformed_result_fails_requests_at_once_and_only_that_of_a_commit_leaves_a_doubt() {
    let stage = Stage::new().await;
    for (key, steps) in [("reader", vec![]), ("writer", vec![push(2)])] {
        let writes = !steps.is_empty();
        stage.play(key, [push(1)]).await;
        // After a read, the next call is the commit.
        stage.play(key, []).await;
        stage.bench.faults.lock().is_malformed = true;
        let began = Instant::now();
        let first = stage.actors.ask(key, steps).await;
        assert!(
            matches!((&first, writes), (Err(Unknown(_)), true) | (Err(Unreadable(_)), false)),
            "{first:?}"
        );
        for key in [key, "new"] {
            let later = stage.actors.ask_once(key, "id", vec![push(3)]).await;
            assert!(
                matches!(&later, Err(Unreadable(why)) if why.contains("malformed")),
                "{later:?}"
            );
        }
        assert!(began.elapsed() < SECOND);
        stage.bench.faults.lock().is_malformed = false;
        assert_eq!(stage.play(key, [push(4)]).await.concat(), if writes { "124" } else { "14" });
    }
}
