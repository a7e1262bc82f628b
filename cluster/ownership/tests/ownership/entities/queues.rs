//! The queue of each entity, and the back-pressure on its senders.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, TellError};
use umbel_ownership::{Entities, Entity, EntityContext, EntityOptions};

use super::wallet::{Bank, Order, Wallet, alone};
use crate::actors::{Note, add};
use crate::cluster::{Cluster, SECOND};

#[tokio::test(start_paused = true)]
async fn the_senders_to_a_full_queue_wait_on_any_node_and_delay_no_other_key() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let options = Bank::default().options().queue_capacity(64);
    let local = a.owned.entities_with("wallets", options).await.unwrap();
    let remote = b.owned.find_entities::<Wallet>("wallets").await.unwrap().unwrap();
    local.ask(1, Order::Read).await.unwrap();
    for (key, wallets) in [(3, local), (5, remote)] {
        wallets.tell(key, Order::Add(0, 3000)).await.unwrap();
        let accepted = Arc::new(AtomicU64::new(0));
        let tell = |number| {
            let (wallets, accepted) = (wallets.clone(), accepted.clone());
            tokio::spawn(async move {
                wallets.tell(key, Order::Add(number, 0)).await.unwrap();
                accepted.fetch_add(1, Relaxed);
            })
        };
        let senders: Vec<_> = (1..10_000).map(tell).collect();
        sleep(SECOND).await;
        assert!((64..5000).contains(&accepted.load(Relaxed)), "{accepted:?}");
        assert!(matches!(wallets.try_tell(key, Order::Stop), Err(TellError::Full(_))));
        let short = SECOND / 10;
        assert_eq!(wallets.ask_within(short, key, Order::Read).await, Err(AskError::NoRoom(short)));
        assert_eq!(wallets.ask_within(short, 1, Order::Read).await, Ok(vec![]));
        join_all(senders).await.into_iter().for_each(Result::unwrap);
        assert_eq!(wallets.ask(key, Order::Read).await.unwrap().len(), 10_000);
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_entities_that_ask_a_few_others_does_not_deadlock() {
    let (_a, wallets) = alone(Bank::default().options().shards(16)).await;
    let pay = |key: u64| wallets.ask(100 + key, move |reply| Order::Pay(key % 3, reply));
    let paid = join_all((0..5000).map(pay)).await;
    assert!(paid.iter().all(|it| *it == Ok(Ok(()))));
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_caller_has_given_up_is_skipped_in_the_queue() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let local = a.owned.entities_with("wallets", Bank::default().options()).await.unwrap();
    let remote = b.owned.find_entities::<Wallet>("wallets").await.unwrap().unwrap();
    local.tell(1, Order::Add(0, 3000)).await.unwrap();
    for wallets in [&local, &remote] {
        let written = wallets.ask_within(SECOND, 1, |reply| Order::Write(1, reply)).await;
        assert_eq!(written, Err(AskError::TimedOut(SECOND)));
    }
    assert_eq!(local.ask(1, Order::Read).await, Ok(vec![0]));
}

#[tokio::test(start_paused = true)]
async fn entities_that_fill_their_own_or_each_others_queues_get_an_error() {
    let (_a, wallets) = alone(Bank::default().options().queue_capacity(8)).await;
    let flood =
        |from, to| wallets.ask_within(60 * SECOND, from, move |it| Order::Flood(to, 999, it));
    let own = flood(1, 1).await.unwrap();
    assert!((8..999).contains(&own), "{own}");
    assert_eq!(wallets.ask(1, Order::Read).await, Ok((0..own).collect()));
    let (there, back) = tokio::join!(flood(3, 5), flood(5, 3));
    assert!(there.unwrap().min(back.unwrap()) < 999);
}

#[tokio::test(start_paused = true)]
async fn tells_to_ever_new_keys_slow_down_when_a_worker_is_crowded() {
    let (_a, wallets) = alone(Bank::default().options()).await;
    wallets.ask(0, Order::Read).await.unwrap();
    let (since, mut sent) = (Instant::now(), 0);
    // 200 queues, none of which is full.
    while since.elapsed() < SECOND {
        sent += 1;
        wallets.tell(1 + sent % 200, Order::Add(sent, 3_600_000)).await.unwrap();
    }
    assert!((65_536..100_000).contains(&sent), "{sent}");
    assert_eq!(timeout(SECOND / 100, wallets.ask(0, Order::Read)).await, Ok(Ok(vec![])));
}

#[tokio::test(start_paused = true)]
async fn the_queues_of_a_node_that_ends_become_dead_letters_with_their_keys() {
    let (a, wallets) = alone(Bank::default().options()).await;
    let mut letters = a.node.system().dead_letters();
    for number in 0..500 {
        wallets.tell(9, Order::Add(number, 60_000)).await.unwrap();
    }
    let crash = async {
        sleep(SECOND).await;
        a.crash().await;
    };
    let (read, ()) = tokio::join!(wallets.ask(9, Order::Read), crash);
    assert!(read.unwrap_err().was_not_handled());
    let letter = letters.try_recv().unwrap();
    assert_eq!((&*letter.to, letter.count), ("wallets/9", 500));
}

#[tokio::test(start_paused = true)]
async fn messages_that_a_fenced_worker_has_not_read_become_dead_letters_with_their_keys() {
    let (a, wallets) = alone(Bank::default().options().queue_capacity(4).end_with_lease()).await;
    wallets.ask(1, Order::Read).await.unwrap();
    let mut letters = a.node.system().dead_letters();
    for key in [7, 8, 7] {
        wallets.try_tell(key, Order::Add(0, 0)).unwrap();
    }
    // The process was paused for longer than its lease.
    tokio::time::advance(10 * SECOND).await;
    sleep(SECOND).await;
    let lost = std::iter::from_fn(|| letters.try_recv()).map(|it| (it.to.to_string(), it.count));
    assert_eq!(lost.collect::<Vec<_>>(), [("wallets/7".into(), 2), ("wallets/8".into(), 1)]);
}

#[tokio::test(start_paused = true)]
async fn a_start_hook_that_fills_the_queue_of_the_starting_entity_gets_an_error() {
    #[derive(Default)]
    struct Starter;
    impl Entity for Starter {
        type Key = u64;
        type Message = Note;

        fn handle(&mut self, note: Note, context: &mut EntityContext<'_, Self>) {
            let Note::Read(reply) = note else { return };
            let system = context.system().clone();
            let flood = Flood(context.entities().clone());
            let start = async move { system.start(flood).await.is_err() };
            context.wait(start, |_, has_failed, _| reply.send(vec![has_failed.into()]));
        }
    }
    struct Flood(Entities<Starter>);
    impl Actor for Flood {
        type Message = Note;

        async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
            loop {
                self.0.tell(1, add(0)).await?;
            }
        }

        async fn handle(&mut self, _: Note, _: &mut Context<Self>) -> ActorResult {
            Ok(())
        }
    }
    let starters = super::alone::<Starter>(EntityOptions::new().queue_capacity(8)).await;
    assert_eq!(starters.ask(1, Note::Read).await, Ok(vec![1]));
}
