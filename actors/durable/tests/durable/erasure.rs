//! The inspection of one actor, and the deletion of its rows.

use std::assert_matches;

use tokio::join;
use tokio::time::sleep;
use umbel::durable::DurableError::{Failed, Invalid};
use umbel::durable::store::shard_of;
use umbel::durable::{Cursor, Inspection, Keys, Options, Which};

use crate::bench::{Bench, until};
use crate::script::Step::{Every, Fail, Record, Sleep};
use crate::script::{SECOND, Stage, push, send};

#[tokio::test(start_paused = true)]
async fn a_purge_at_any_moment_leaves_nothing_and_spares_a_job_in_the_same_shard() {
    async fn check<const PURE: bool>(moment: u32) {
        let stage = Stage::<PURE>::on(&Bench::new(), Options::new()).await;
        let near =
            (0..1000).map(|it| it.to_string()).find(|it| shard_of(it) == shard_of("a")).unwrap();
        let first = vec![push("secret"), Record(1), Every("x".into(), SECOND, vec![push(1)])];
        stage.actors.ask_once("a", "id", first).await.unwrap();
        stage.actors.tell(&near, vec![Sleep(5 * SECOND), Record(2)]).await.unwrap();
        let job = [Sleep(moment % 2 * SECOND / 500), Record(1), push(1), send("a", [push(2)])];
        stage.play("source", vec![send("a", job); 600]).await;
        sleep(moment * SECOND / 1000).await;
        stage.bench.faults.lock().lost_answers = moment as usize % 3;
        stage.actors.purge("a").await.unwrap();
        sleep(10 * SECOND).await;
        assert_eq!(stage.actors.inspect("a").await, Ok(Inspection::default()));
        let page = stage.actors.events(&Cursor::default()).await.unwrap();
        assert_eq!((page.events.len(), page.missed, stage.runs(&near).len()), (1, 0, 1));
        assert_eq!(stage.actors.ask_once("a", "id", vec![]).await, Ok(vec![]));
    }
    for moment in (0..12_u32).step_by(umbel_testkit::size(5, 1)) {
        check::<true>(moment).await;
        check::<false>(moment).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_purge_fails_earlier_calls_and_later_ones_find_a_new_actor() {
    let stage = Stage::new().await;
    stage.play("a", [push("old")]).await;
    let purge = async {
        sleep(SECOND).await;
        join!(biased; stage.actors.purge("a"), stage.play("a", [push("new")]))
    };
    let (earlier, later) = join!(stage.actors.ask_once("a", "id", vec![Sleep(9 * SECOND)]), purge);
    assert!(matches!(earlier, Err(Failed(_))));
    assert_eq!(later, (Ok(()), vec!["new".into()]));
}

#[tokio::test(start_paused = true)]
async fn a_cancel_of_one_message_stops_only_its_own_turn() {
    let stage = Stage::new().await;
    let jobs = [0, 1, 2].map(|it| send("a", [Sleep(9 * SECOND), push(it)]));
    stage.play("source", jobs).await;
    until(|| stage.runs("a").len() == 1).await;
    let mail = stage.actors.inspect("a").await.unwrap().mail;
    for (at, count) in [(1, 1), (1, 0), (0, 1)] {
        assert_eq!(stage.actors.cancel("a", Which::One(mail[at].id)).await, Ok(count));
    }
    stage.drained().await;
    assert_eq!((stage.texts("a").concat(), stage.runs("a").len()), ("2".into(), 2));
}

#[tokio::test(start_paused = true)]
async fn an_ask_goes_on_when_the_tell_before_it_is_cancelled() {
    let stage = Stage::new().await;
    stage.play("a", [push("kept"), send("a", [Fail])]).await;
    sleep(SECOND / 2).await;
    stage.actors.pause(Keys::One("a")).await.unwrap();
    stage.actors.tell("a", vec![push(1)]).await.unwrap();
    let seen = stage.actors.inspect("a").await.unwrap();
    assert_eq!((seen.is_paused, seen.mail[0].error.as_deref()), (true, Some("it was told to")));
    let cancel = async {
        sleep(SECOND).await;
        stage.actors.cancel("a", Which::All).await
    };
    assert_eq!(join!(stage.play("a", []), cancel), (vec!["kept".into()], Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_purge_refuses_an_empty_key() {
    let stage = Stage::<false>::on(&Bench::new(), Options::new()).await;
    assert_matches!(stage.actors.purge("").await, Err(Invalid(_)));
}
