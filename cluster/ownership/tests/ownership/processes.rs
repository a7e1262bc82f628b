//! The failures that a client sees, with three voters in processes of their own, over TLS.
//!
//! With `UMBEL_MEASURE=N`, the tests of recovery run `N` rounds and print their times.

mod voters;

use std::time::Duration;

use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel_actors::{Address, AskError, Message, Reply, TellError};
use umbel_ownership::Placed;

use self::voters::{Beat, Voters};
use crate::actors::{Note, Order, SCOUT, add};
use crate::cluster::{SECOND, VOTERS, until};

/// The deadline of asks that must not fail on a busy machine.
const LONG: Duration = Duration::from_secs(30);

/// Ends the node of the singleton again and again. Prints the times until another node answers.
async fn recover_from(signal: Signal) {
    let mut voters = Voters::start().await;
    let mut times = [Vec::new(), Vec::new()];
    for round in (0..std::env::var("UMBEL_MEASURE").map_or(1, |it| it.parse().unwrap())).rev() {
        let (holder, epoch) = voters.one.ask_within(LONG, Order::Where).await.unwrap();
        let (leads, since) = (voters.owned.leader() == Some(holder.clone()), Instant::now());
        voters.signal(&holder, signal);
        loop {
            match voters.one.ask_within(LONG, Order::Where).await {
                Ok((node, next)) if node != holder => break assert!(next > epoch),
                Ok(_) => {}
                Err(why) => assert!(signal == Signal::KILL && since.elapsed() < LONG, "{why}"),
            }
        }
        times[usize::from(leads)].push(since.elapsed());
        if round > 0 {
            voters.restart(&holder).await;
            // Spreads the signals evenly over the interval of renewals.
            tokio::time::sleep(Duration::from_millis(voters.node.system().random() % 1000)).await;
        }
    }
    for (mut times, role) in times.into_iter().zip(["follower", "leader"]) {
        times.sort();
        if let Some(worst) = times.last() {
            let (rounds, median) = (times.len(), times[times.len() / 2]);
            println!("{signal:?} to a {role}: median {median:.2?}, worst of {rounds} {worst:.2?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_after_a_kill_is_on_another_node_under_a_higher_epoch() {
    recover_from(Signal::KILL).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_after_a_leave_fails_no_ask() {
    recover_from(Signal::TERM).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_the_holder_is_killed_a_sent_ask_is_lost_and_later_messages_wait() {
    let voters = Voters::start().await;
    let (holder, _) = voters.one.ask_within(LONG, Order::Where).await.unwrap();
    let kill = async { voters.signal(&holder, Signal::KILL) };
    let (sent, ()) = tokio::join!(biased; voters.one.ask_within(LONG, Order::Hang), kill);
    assert_eq!(sent, Err(AskError::LinkLost(holder)));
    assert_eq!(
        voters.one.ask_within(SECOND / 10, Order::Where).await,
        Err(AskError::NoRoom(SECOND / 10))
    );
    voters.one.tell(Order::Stop).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_loses_and_reorders_no_message_of_any_size() {
    const KEYS: u64 = 32;
    let mut voters = Voters::start().await;
    let (lists, mut sent) = (voters.lists.clone(), 0);
    let is_done = std::cell::Cell::new(false);
    let restarts = async {
        for name in VOTERS {
            voters.signal(name, Signal::TERM);
            voters.restart(name).await;
        }
        is_done.set(true);
    };
    let sends = async {
        while !is_done.get() {
            for key in 0..KEYS {
                let padding = " ".repeat(if key == sent % KEYS { 200_000 } else { 0 });
                lists.tell(key, Note::Add(sent, padding)).await.unwrap();
            }
            sent += 1;
            assert_eq!(lists.ask_within(LONG, 0, Note::Read).await.unwrap().len() as u64, sent);
        }
    };
    tokio::join!(restarts, sends);
    for key in 0..KEYS {
        assert_eq!(lists.ask_within(LONG, key, Note::Read).await, Ok((0..sent).collect()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_a_minority_owned_actors_freeze_and_plain_ones_go_on() {
    let voters = Voters::start().await;
    let (holder, epoch) = voters.one.ask_within(LONG, Order::Where).await.unwrap();
    let others = || VOTERS.into_iter().filter(|name| *name != holder);
    others().for_each(|name| voters.signal(name, Signal::STOP));
    until(async || voters.one.ask_within(SECOND, Order::Where).await == Err(AskError::NoOwner))
        .await;
    // The shard may be on a stopped node, whose link accepts tells until it times out.
    until(async || {
        matches!(voters.lists.try_tell(0, add(1)), Err(TellError::NoOwner(Note::Add(1, _))))
    })
    .await;
    let plain = voters.node.resolve_within::<Order>(LONG, &holder).await.unwrap();
    assert_eq!(plain.ask_within(LONG, Order::Where).await, Ok((holder.clone(), 0)));
    let mut beats = voters.node.topic::<Beat>(&holder).unwrap().subscribe().unwrap();
    until(async || beats.try_recv().is_some()).await;
    others().for_each(|name| voters.signal(name, Signal::CONT));
    until(async || voters.one.ask(Order::Where).await.is_ok_and(|(_, next)| next >= epoch)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_caller_that_is_cut_off_loses_its_ask_and_then_has_no_owner() {
    let voters = Voters::start().await;
    let (holder, _) = voters.one.ask_within(LONG, Order::Where).await.unwrap();
    VOTERS.into_iter().for_each(|name| voters.signal(name, Signal::STOP));
    assert_eq!(voters.one.ask_within(LONG, Order::Hang).await, Err(AskError::LinkLost(holder)));
    until(async || voters.one.ask_within(SECOND, Order::Where).await == Err(AskError::NoOwner))
        .await;
    assert_eq!(voters.one.ask_within(LONG, Order::Where).await, Err(AskError::NoOwner));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_holder_is_replaced_and_finds_its_successor_when_it_resumes() {
    let voters = Voters::start().await;
    let (holder, _) = voters.one.ask_within(LONG, Order::Where).await.unwrap();
    voters.signal(&holder, Signal::STOP);
    until(async || voters.one.ask(Order::Where).await.is_ok_and(|(node, _)| node != holder)).await;
    voters.signal(&holder, Signal::CONT);
    until(async || {
        let Ok(plain) = voters.node.resolve::<Order>(&holder).await else { return false };
        let found = plain.ask(|reply| Order::Forward(voters.one.clone(), reply)).await;
        found.inspect(|(node, _)| assert_ne!(*node, holder)).is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_ends_only_its_entity() {
    let Voters { lists, .. } = &Voters::start().await;
    for key in 0..100 {
        lists.tell(key, add(key)).await.unwrap();
    }
    assert_eq!(lists.ask_within(LONG, 0, Note::Panic).await, Err(AskError::Dropped));
    for key in 0..100 {
        assert_eq!(lists.ask_within(LONG, key, Note::Read).await.unwrap().is_empty(), key == 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_actor_that_has_exhausted_its_policy_is_closed() {
    let voters = Voters::start().await;
    let scout =
        voters.owned.spawn(&SCOUT, true, Placed::named("x").intensity(1, LONG)).await.unwrap();
    assert_eq!(scout.ask_within(LONG, Order::Where).await, Err(AskError::Closed));
    assert!(matches!(scout.tell(Order::Stop).await, Err(TellError::Closed(Order::Stop))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_holder_refuses_only_the_variant_that_it_does_not_know() {
    #[derive(Message, Serialize, Deserialize)]
    #[message(remote)]
    enum Order {
        Where(Reply<(String, u64)>),
        Forward(Address<Order>, Reply<(String, u64)>),
        Hang(Reply<()>),
        Fail,
        Work(Duration),
        Stop,
        #[message(since = "2")]
        Rest(Reply<()>),
    }
    let voters = Voters::start().await;
    let one = voters.owned.find::<Order>("one").await.unwrap().unwrap();
    assert!(matches!(one.ask_within(LONG, Order::Rest).await, Err(AskError::Undecodable(_))));
    one.ask_within(LONG, Order::Where).await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_a_broken_disk_stops_voting_until_the_disk_works_again() {
    let voters = Voters::start().await;
    let decides = async || voters.owned.set_voter_count(3).await.is_ok();
    let mut leader = None;
    until(async || {
        leader = voters.owned.leader();
        leader.is_some()
    })
    .await;
    let broken = leader.unwrap();
    voters.break_disk(&broken, true);
    until(decides).await;
    assert_ne!(voters.owned.leader().as_ref(), Some(&broken));
    until(async || voters.one.ask(Order::Where).await.is_ok()).await;
    voters.break_disk(&broken, false);
    voters.signal(VOTERS.into_iter().find(|name| *name != broken).unwrap(), Signal::KILL);
    until(decides).await;
}
