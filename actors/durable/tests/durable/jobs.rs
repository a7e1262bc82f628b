//! The control over jobs, tells without a holder, and the answers of stored calls.

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel::durable::DurableError::{Failed, IdReused, Unknown};
use umbel::durable::{Failure, Keys, Options};

use crate::bench::{Bench, until};
use crate::script::Step::{After, Fail, FailAtFirst, Postpone, Sleep};
use crate::script::{KIND, SECOND, Script, Stage, push, send};

#[tokio::test(start_paused = true)]
async fn a_postponed_message_returns_at_its_time_and_uses_no_attempt() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().attempts(1)).await;
    stage.actors.tell("a", vec![Postpone(7 * SECOND, 2)]).await.unwrap();
    stage.drained().await;
    let runs =
        stage.runs("a").into_iter().map(|it| (it.at.as_secs(), it.due.as_secs(), it.attempt));
    assert_eq!(runs.collect::<Vec<_>>(), [(0, 0, 1), (7, 0, 1), (14, 0, 1)]);
    assert!(matches!(stage.actors.ask("b", vec![Postpone(SECOND, 1)]).await, Err(Failed(_))));
}

#[tokio::test(start_paused = true)]
async fn in_order_a_failed_message_holds_its_key_also_over_a_restart() {
    async fn check<const PURE: bool>() {
        let options = Options::new().in_order().attempts(3);
        let first = Stage::<PURE>::on(&Bench::new(), options.clone()).await;
        first.play("a", [After("x".into(), SECOND / 2, vec![push("x")])]).await;
        let jobs =
            [FailAtFirst, push(""), Postpone(SECOND, 2), Fail, push("")].into_iter().zip(0..);
        let jobs = jobs.map(|(step, number)| send("a", [step, push(number)]));
        first.play("source", jobs.chain([send("b", [push(1)])]).collect::<Vec<_>>()).await;
        sleep(2 * SECOND).await;
        assert_eq!((first.play("a", []).await.len(), first.texts("b").len()), (0, 1));
        first.system.shutdown(SECOND).await;
        let second = Stage::<PURE>::on(&first.bench, options).await;
        until(|| second.bench.mail(KIND).len() == 1).await;
        assert_eq!(second.texts("a").concat(), "0124x");
    }
    check::<true>().await;
    check::<false>().await;
}

#[tokio::test(start_paused = true)]
async fn a_rate_spaces_the_turns_of_mail_and_delays_no_ask() {
    for (turns, period, keys, seconds) in [(100, 1, 1, 2), (100, 1, 50, 2), (2, 10, 3, 995)] {
        let stage =
            Stage::<true>::on(&Bench::new(), Options::new().rate(turns, period * SECOND)).await;
        stage
            .play("source", (0..200).map(|it| send(it % keys, [push(1)])).collect::<Vec<_>>())
            .await;
        sleep(seconds * SECOND * 95 / 100).await;
        stage.actors.within(SECOND / 20).ask("0", vec![]).await.unwrap();
        assert!(
            (8..20).contains(&stage.bench.mail(KIND).len()),
            "{}",
            stage.bench.mail(KIND).len()
        );
        stage.drained().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rate_holds_over_a_change_of_the_holder() {
    let options = Options::new().rate(1, 60 * SECOND);
    let first = Stage::<false>::on(&Bench::new(), options.clone()).await;
    first.play("source", [send("a", []), send("a", [])]).await;
    sleep(SECOND).await;
    first.system.shutdown(SECOND).await;
    let second = Stage::<false>::on(&first.bench, options).await;
    second.drained().await;
    assert_eq!(second.runs("a")[0].at.as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn a_pause_from_another_process_stops_mail_that_was_read_and_no_ask() {
    // With many keys, the holder has no room for a further read.
    for (keys, others) in [(Keys::One("a"), 1), (Keys::All, 1), (Keys::All, 1500)] {
        let stage = Stage::<false>::on(&Bench::new(), Options::new().concurrency(2)).await;
        let (_system, durables) = stage.bench.start().await;
        let operator = durables.actors::<Script<false>>();
        let job = vec![Sleep(SECOND / 2)];
        stage.play("source", vec![send("a", job.clone()); 20]).await;
        join_all(
            (0..others).map(async |key| stage.actors.tell(&key.to_string(), job.clone()).await),
        )
        .await;
        operator.pause(keys).await.unwrap();
        sleep(2 * SECOND).await;
        let left = stage.bench.mail(KIND).len();
        stage.actors.tell("b", vec![]).await.unwrap();
        stage.play("a", []).await;
        sleep(10 * SECOND).await;
        assert_eq!(stage.bench.mail(KIND).len(), left + usize::from(keys == Keys::All));
        assert_eq!(operator.paused(None).await.unwrap().len(), 1);
        operator.resume(keys).await.unwrap();
        until(|| stage.bench.mail(KIND).len() < left - 10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_tell_without_a_holder_is_stored_once_and_its_callers_ask_follows_it() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let actors = durables.actors::<Script<false>>();
    for _ in 0..2 {
        actors.tell_once("a", "id", vec![push("once")]).await.unwrap();
    }
    assert_eq!(actors.tell_once("a", "id", vec![]).await, Err(IdReused));
    bench.faults.lock().lost_answers = 1;
    assert!(matches!(actors.tell("a", vec![push("lost")]).await, Err(Unknown(_))));
    join_all((0..20).map(|it| actors.tell("a", vec![Sleep(SECOND), push(it)]))).await;
    durables
        .run_with::<Script<false>>(Options::new().resource(crate::script::Runs::default()))
        .await
        .unwrap();
    actors.tell_once("a", "id", vec![push("once")]).await.unwrap();
    assert_eq!(actors.ask("a", vec![]).await.unwrap().len(), 22);
}

#[tokio::test(start_paused = true)]
async fn the_id_of_a_tell_without_a_holder_is_kept_for_the_time_of_its_kind() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new().keep_answers(10 * SECOND)).await;
    let (_system, durables) = stage.bench.start().await;
    for pause in [1, 5, 20] {
        sleep(pause * SECOND).await;
        durables.actors::<Script<false>>().tell_once("a", "id", vec![push(1)]).await.unwrap();
    }
    stage.drained().await;
    assert_eq!(stage.texts("a").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_ask_with_the_id_of_a_tell_gets_its_answer_after_all_attempts() {
    let bench = Bench::new();
    let stage = Stage::<false>::on(&bench, Options::new().attempts(3)).await;
    let job = || vec![Sleep(2 * SECOND), FailAtFirst, push("file")];
    stage.actors.tell_once("a", "id", job()).await.unwrap();
    let actors = stage.actors.clone();
    let other = tokio::spawn(async move { actors.ask_once("a", "id", job()).await });
    assert!(matches!(
        stage.actors.within(SECOND).ask_once("a", "id", job()).await,
        Err(Unknown(_))
    ));
    assert_eq!(stage.actors.ask_once("a", "id", job()).await.unwrap(), ["file"]);
    assert_eq!(other.await.unwrap().unwrap(), ["file"]);
    assert_eq!(stage.actors.ask_once("a", "id", vec![]).await, Err(IdReused));
    let (_system, web) = bench.start().await;
    assert_eq!(web.actors::<Script<false>>().ask_once("a", "id", job()).await.unwrap(), ["file"]);
    assert_eq!(stage.runs("a").len(), 3);
    for id in ["first", "second"] {
        stage.actors.tell_once("a", id, vec![Fail]).await.unwrap();
        let dead = stage.actors.ask_once("a", id, vec![Fail]).await;
        assert!(matches!(&dead, Err(Failed(why)) if why.contains("it was told to")), "{dead:?}");
    }
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Hook;

type HookResult = Result<(), Failure>;

#[umbel::actor(durable)]
impl Hook {
    pub fn plain(&self) -> Result<(), Failure> {
        Err(Failure::retry_after(60 * SECOND))
    }

    pub fn aliased(&self) -> HookResult {
        self.plain()
    }
}

#[tokio::test(start_paused = true)]
async fn a_method_postpones_its_message_also_under_an_alias_of_result() {
    let bench = Bench::new();
    let (_system, durables) = bench.start().await;
    let hook = durables.run::<Hook>().await.unwrap().get("a");
    hook.plain().tell().await.unwrap();
    hook.aliased().tell().await.unwrap();
    sleep(10 * SECOND).await;
    let rows = bench
        .mail("Hook")
        .into_iter()
        .map(|it| (it.mail.attempts, (it.mail.due - it.mail.sent) / 1000));
    assert_eq!(rows.collect::<Vec<_>>(), [(0, 60); 2]);
}

#[tokio::test(start_paused = true)]
async fn an_ask_that_waits_for_a_tell_learns_of_its_purge() {
    let stage = Stage::new().await;
    let job = || vec![Sleep(20 * SECOND)];
    stage.actors.tell_once("a", "id", job()).await.unwrap();
    let purge = async {
        sleep(SECOND).await;
        stage.actors.purge("a").await.unwrap();
    };
    let (answer, ()) = tokio::join!(stage.actors.ask_once("a", "id", job()), purge);
    assert!(answer.unwrap_err().to_string().contains("purged"));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_is_not_clean_if_a_finished_job_cannot_be_committed() {
    let stage = Stage::new().await;
    stage.actors.tell("a", vec![Sleep(5 * SECOND)]).await.unwrap();
    until(|| !stage.runs("a").is_empty()).await;
    stage.bench.faults.lock().is_down = true;
    assert!(!stage.system.shutdown(60 * SECOND).await.is_clean());
}
