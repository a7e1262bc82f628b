//! The life of an asynchronous entity: its start, its hooks and its timers.

use tokio::time::sleep;
use umbel_actors::{AskError, DeadLetterReason, Exit};

use super::wallet::{Bank, Order, alone};
use crate::cluster::SECOND;

#[tokio::test(start_paused = true)]
async fn after_a_failed_start_the_queue_is_one_dead_letter_with_the_key() {
    let bank = Bank::default();
    let (a, wallets) = alone(bank.options()).await;
    wallets.ask(1, Order::Read).await.unwrap();
    let mut letters = a.node.system().dead_letters();
    bank.set_down(true);
    for number in 0..50 {
        wallets.tell(7, Order::Add(number, 0)).await.unwrap();
    }
    assert!(wallets.ask(7, Order::Read).await.unwrap_err().was_not_handled());
    let letter = letters.try_recv().unwrap();
    let why = DeadLetterReason::Unread(Exit::Failed("the bank is down".into()));
    assert_eq!((&*letter.to, letter.count, letter.why), ("wallets/7", 51, why));
    bank.set_down(false);
    assert_eq!(wallets.ask(7, Order::Read).await, Ok(vec![]));
    assert_eq!(bank.events(7), ["start on a"; 2]);
}

#[tokio::test(start_paused = true)]
async fn after_a_failed_turn_a_new_entity_handles_the_rest_of_the_queue() {
    let bank = Bank::default();
    let (_a, wallets) = alone(bank.options()).await;
    for order in [Order::Add(1, 10), Order::After(SECOND, 9), Order::Fail, Order::Add(2, 0)] {
        wallets.tell(1, order).await.unwrap();
    }
    sleep(2 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![2]));
    assert_eq!(bank.events(1), ["start on a"; 2]);
}

#[tokio::test(start_paused = true)]
async fn the_hook_stopped_learns_its_reason_and_ends_before_the_next_start() {
    let bank = Bank::default();
    let (a, wallets) = alone(bank.options().passivate_after(4 * SECOND).entities_max(1)).await;
    wallets.tell(2, Order::Stop).await.unwrap();
    wallets.ask(2, Order::Read).await.unwrap();
    wallets.ask(4, Order::Read).await.unwrap();
    sleep(7 * SECOND).await;
    wallets.ask(6, Order::Read).await.unwrap();
    wallets.tell(6, Order::Add(1, 2000)).await.unwrap();
    assert!(a.node.leave(30 * SECOND).await.is_clean());
    assert_eq!(bank.events(2), ["start on a", "Stopped on a", "start on a", "Evicted on a"]);
    assert_eq!(bank.events(4), ["start on a", "Idle on a"]);
    assert_eq!(bank.events(6), ["start on a", "Leaving on a"]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_replaces_the_one_of_its_name_and_keeps_its_entity_from_passivation() {
    let (_a, wallets) = alone(Bank::default().options().passivate_after(SECOND)).await;
    for order in [Order::Add(1, 0), Order::After(SECOND, 2), Order::After(10 * SECOND, 3)] {
        wallets.tell(1, order).await.unwrap();
    }
    sleep(10 * SECOND + SECOND / 2).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![1, 3]));
}

#[tokio::test(start_paused = true)]
async fn ticks_do_not_pile_up_behind_a_busy_entity_and_end_when_they_are_cancelled() {
    let (_a, wallets) = alone(Bank::default().options()).await;
    wallets.tell(1, Order::Every(SECOND)).await.unwrap();
    wallets.tell(1, Order::Add(7, 10_500)).await.unwrap();
    sleep(12 * SECOND + SECOND / 2).await;
    wallets.tell(1, Order::Cancel).await.unwrap();
    sleep(5 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![7, 0, 0, 0]));
}

#[tokio::test(start_paused = true)]
async fn an_entity_that_asks_itself_is_told_so() {
    let (_a, wallets) = alone(Bank::default().options()).await;
    let paid = wallets.ask_within(10 * SECOND, 1, |reply| Order::Pay(1, reply)).await;
    assert_eq!(paid, Ok(Err(AskError::AskedItself.to_string())));
}

#[tokio::test(start_paused = true)]
async fn a_turn_over_its_time_limit_is_cancelled_and_a_new_entity_handles_the_queue() {
    let bank = Bank::default();
    let (_a, wallets) = alone(bank.options().turn_within(SECOND / 200)).await;
    for order in [Order::Add(1, 0), Order::Spin, Order::Add(2, 3), Order::Add(3, 3)] {
        wallets.tell(1, order).await.unwrap();
    }
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![2, 3]));
    assert_eq!(wallets.ask(1, |reply| Order::Write(4, reply)).await, Err(AskError::Dropped));
    sleep(SECOND).await;
    assert_eq!(bank.events(1), ["start on a", "step on a", "start on a"]);
}

#[tokio::test(start_paused = true)]
async fn the_time_limit_covers_the_hook_stopped_but_not_its_wait_for_a_permit() {
    for (limit, is_clean) in [(SECOND / 2, false), (2 * SECOND, true)] {
        let (a, wallets) = alone(Bank::default().options().turn_within(limit)).await;
        for key in 0..200 {
            wallets.ask(2 * key, Order::Read).await.unwrap();
        }
        assert_eq!(a.node.leave(30 * SECOND).await.is_clean(), is_clean);
    }
}
