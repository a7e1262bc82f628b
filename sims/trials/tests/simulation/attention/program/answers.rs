//! Answers stay true and useful among many faults, floods and repeated requests.

use std::time::Duration;

use tokio::time::sleep;
use umbel_actors::{Backoff, SpawnOptions, Strategy, Supervisor};
use umbel_cluster::observe::schema::{Request, Severity};
use umbel_cluster::{Observe, Permission};

use super::{Pair, SECOND, Worker, ask, feed, named, node, take, watch};

#[tokio::test(start_paused = true)]
async fn many_full_mailboxes_are_counted_and_do_not_hide_a_stuck_actor() {
    let pair = Pair::start().await;
    for _ in 0..20 {
        let options = SpawnOptions { mailbox_capacity: Some(8), ..SpawnOptions::default() };
        let slow = pair.b.system().start_with(options, Worker).await.unwrap();
        (0..2).for_each(|_| feed(slow.clone(), 1, take(470)));
    }
    feed(pair.worker().await, 1000, take(60_000));
    let seen = watch(&pair.a, 6).await;
    named(&seen, ["stuck", "worker"], 2000);
    let (_, full) = seen.iter().rfind(|(_, it)| it.rule == "mailbox_full").unwrap();
    assert!(full.cause.contains("12 more"), "{full:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lasting_flood_of_one_kind_of_events_leaves_the_others() {
    let pair = Pair::start().await;
    let (observer, long) = (pair.a.observer().unwrap(), "x".repeat(255));
    for _ in 0..40 {
        (0..32).for_each(|_| observer.note(Severity::Normal, &long, &long));
        sleep(SECOND).await;
    }
    assert_eq!(ask(&pair.a, Request::get("events").named("b joined")).await.data.events.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn why_knows_a_rule_that_does_not_hold_and_names_the_unknown_end_of_a_link() {
    let pair = Pair::start().await;
    let why = async |name| ask(&pair.a, Request::get("why").named(name)).await;
    assert_eq!(why("node_down").await.data.summary, "The rule node_down holds nowhere now.");
    assert!(why("a..zz").await.error.unwrap().starts_with("a has no link with \"zz\""));
}

#[tokio::test(start_paused = true)]
async fn why_shows_the_past_of_a_rule_and_of_a_node_among_newer_events() {
    let pair = Pair::start().await;
    let worker = pair.worker().await;
    for ms in [6000, 0] {
        assert!(worker.tell(take(ms)).await.is_ok());
    }
    for _ in 0..9 {
        (0..20).for_each(|_| pair.a.observer().unwrap().note(Severity::Normal, "job", "began"));
        sleep(SECOND).await;
    }
    for (name, text) in [("b", "joined"), ("stuck", "no longer needs attention")] {
        let events = ask(&pair.a, Request::get("why").named(name)).await.data.events;
        assert!(events.iter().any(|it| it.text == text), "{name}: {events:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_asked_to_leave_twice_has_one_event() {
    let pair = Pair::start().await;
    let observe = Observe::new().without_socket().allow(Permission::Leave);
    node(&pair.network, "c").observe(observe).start().await.unwrap();
    sleep(SECOND).await;
    assert_eq!(ask(&pair.a, Request::change("leave", "c")).await.error, None);
    let again = ask(&pair.a, Request::change("leave", "c")).await;
    assert_eq!(ask(&pair.a, Request::get("events").named("asked")).await.data.events.len(), 1);
    assert!(again.error.unwrap().contains("already leaving"));
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_second_process_has_its_name_in_the_title() {
    let pair = Pair::start().await;
    node(&pair.network, "b").listen("twin:1").start().await.unwrap();
    let seen = watch(&pair.a, 8).await;
    assert!(named(&seen, ["links_refused", "a"], 3000).title.contains("refuses dev/b"));
}

#[tokio::test(start_paused = true)]
async fn a_kind_has_the_past_rates_of_all_nodes_and_a_child_its_back_off() {
    let pair = Pair::start().await;
    let backoff = Backoff::exponential(Duration::from_millis(100), SECOND * 10);
    let child = pair.a.system().supervised("mail", || Worker).backoff(backoff);
    let tree = Supervisor::new("shop", Strategy::OneForOne).child(child);
    pair.a.system().supervise(tree).await.unwrap();
    feed(pair.a.system().whereis("mail").unwrap(), 100, take(0));
    sleep(SECOND * 4).await;
    feed(pair.worker().await, 50, take(0));
    sleep(SECOND * 4).await;
    let rates = &ask(&pair.a, Request::get("actors")).await.data.kinds[0].rates;
    assert_eq!((rates[2], rates.last()), (10, Some(&30)));
    let tree = ask(&pair.a, Request::get("tree")).await.data.tree;
    let mail = tree.iter().find(|it| it.name == "mail").unwrap();
    assert_eq!((mail.backoff_first_ms, mail.backoff_max_ms), (100, 10_000));
}

#[tokio::test(start_paused = true)]
async fn the_history_of_several_nodes_has_a_hundred_rows() {
    let pair = Pair::start().await;
    sleep(SECOND * 60).await;
    let answer = ask(&pair.a, Request::get("history")).await;
    assert!(answer.data.history.len() == 100 && answer.left_out > 0);
}
