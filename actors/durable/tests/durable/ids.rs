//! The ids of turns whose caller uses one id again and again.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel::durable::Options;
use umbel::durable::store::Read;

use crate::bench::Bench;
use crate::script::Step::{Fail, Refuse, Sleep};
use crate::script::{KIND, SECOND, Script, Stage, send};

const KEEP: Duration = Duration::from_secs(10);

/// The time after which an answer is certainly swept.
const LATER: Duration = Duration::from_secs(120);

/// The number of uses in each test. It makes the search of the count turn in both directions.
const USES: usize = 11;

async fn stage(bench: &Bench) -> Stage {
    Stage::on(bench, Options::new().keep_answers(KEEP)).await
}

fn ids(stage: &Stage, key: &str) -> Vec<String> {
    stage.runs(key).into_iter().map(|it| it.id).collect()
}

fn distinct(stage: &Stage, key: &str) -> usize {
    BTreeSet::from_iter(ids(stage, key)).len()
}

/// Makes the same call several times at once, which sends one charge, and waits for that charge.
async fn renew(stage: &Stage) {
    let calls = (0..3).map(|_| stage.actors.ask_once("ada", "renewal", vec![send("bank", [])]));
    for answer in join_all(calls).await {
        answer.unwrap();
    }
    stage.drained().await;
}

#[tokio::test(start_paused = true)]
async fn after_each_expiry_an_ask_and_its_mail_have_new_ids() {
    let bench = Bench::new();
    let stage = stage(&bench).await;
    for _ in 0..USES {
        renew(&stage).await;
        sleep(LATER).await;
    }
    assert_eq!((distinct(&stage, "ada"), distinct(&stage, "bank")), (USES, USES));
    assert_eq!(ids(&stage, "ada")[0], "script/ada/renewal");
}

#[tokio::test(start_paused = true)]
async fn after_each_purge_an_ask_and_its_mail_have_new_ids() {
    let stage = Stage::new().await;
    for _ in 0..USES {
        renew(&stage).await;
        stage.actors.purge("ada").await.unwrap();
    }
    assert_eq!((distinct(&stage, "ada"), distinct(&stage, "bank")), (USES, USES));
}

#[tokio::test(start_paused = true)]
async fn after_each_expiry_a_tell_has_a_new_id_whether_its_holder_or_its_caller_stores_it() {
    let stage = stage(&Bench::new()).await;
    let (_system, outsider) = stage.bench.start().await;
    let callers = [stage.actors.clone(), outsider.actors::<Script<false>>()];
    for caller in callers.iter().cycle().take(USES) {
        caller.tell_once("bank", "renewal", vec![]).await.unwrap();
        caller.tell_once("bank", "renewal", vec![]).await.unwrap();
        sleep(LATER).await;
    }
    assert_eq!((ids(&stage, "bank").len(), distinct(&stage, "bank")), (USES, USES));
}

#[tokio::test(start_paused = true)]
async fn in_each_use_of_an_id_an_ask_waits_for_its_tell_and_does_not_deny_it() {
    let stage = stage(&Bench::new()).await;
    let hurried = stage.actors.clone().within(SECOND);
    for _ in 0..2 {
        let job = vec![Sleep(5 * SECOND)];
        stage.actors.tell("ada", job.clone()).await.unwrap();
        stage.actors.tell_once("ada", "renewal", job.clone()).await.unwrap();
        let why = hurried.ask_once("ada", "renewal", job).await.unwrap_err();
        assert!(!why.was_not_handled(), "{why}");
        sleep(LATER).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_refusal_uses_its_id_and_a_failure_does_not() {
    let stage = stage(&Bench::new()).await;
    stage.actors.ask_once("ada", "renewal", vec![Refuse]).await.unwrap();
    sleep(LATER).await;
    stage.actors.ask_once("ada", "renewal", vec![Fail]).await.unwrap_err();
    stage.actors.ask_once("ada", "renewal", vec![]).await.unwrap();
    let [refused, failed, repeated] = &ids(&stage, "ada")[..] else { panic!("three runs") };
    assert!(refused != failed && failed == repeated, "{refused} {failed} {repeated}");
}

#[tokio::test(start_paused = true)]
async fn each_use_that_a_restore_has_lost_gets_its_ids_again() {
    let stage = stage(&Bench::new()).await;
    for _ in 0..USES {
        let backup = stage.bench.memory.tables().clone();
        renew(&stage).await;
        *stage.bench.memory.tables() = backup;
        sleep(LATER).await;
        renew(&stage).await;
        sleep(LATER).await;
    }
    for key in ["ada", "bank"] {
        assert!(ids(&stage, key).chunks(2).all(|it| it[0] == it[1]), "{:?}", ids(&stage, key));
        assert_eq!(distinct(&stage, key), USES);
    }
}

#[tokio::test(start_paused = true)]
async fn a_use_is_counted_for_the_time_of_keep_ids() {
    let options = Options::new().keep_answers(KEEP).keep_ids(1000 * SECOND);
    let stage: Stage = Stage::on(&Bench::new(), options).await;
    for pause in [LATER, 2000 * SECOND, SECOND] {
        renew(&stage).await;
        sleep(pause).await;
    }
    let [first, second, third] = &ids(&stage, "bank")[..] else { panic!("three charges") };
    assert!(first != second && first == third, "{first} {second} {third}");
}

/// Nodes of all later versions must find these rows, and derive this id.
#[tokio::test(start_paused = true)]
async fn the_row_of_a_use_and_the_id_of_the_next_one_never_change() {
    let stage = stage(&Bench::new()).await;
    renew(&stage).await;
    sleep(LATER).await;
    renew(&stage).await;
    assert_eq!(ids(&stage, "ada")[1], "script/ada/renewal/d39cff404708f6c1");
    let receipts = vec![("".into(), "919060ee1c185bf3.1".into())];
    let found = stage.bench.memory.tables().read(&Read { kind: KIND, receipts, ..Read::default() });
    assert!(found.receipts[0].is_some());
}
