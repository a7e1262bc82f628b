//! Planned moves of entities that are busy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel_ownership::{Entity, EntityContext, EntityOptions};

use super::wallet::{Bank, Order, PANICS, Wallet, held_by};
use crate::actors::Note;
use crate::cluster::{Cluster, SECOND, until};
use crate::fleet::Fleet;

#[tokio::test(start_paused = true)]
async fn a_queue_moves_with_its_state_in_order_and_its_requests_are_answered() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states()).await;
    for number in 0..900 {
        wallets.tell(1, Order::Add(number, 10)).await.unwrap();
    }
    let write = |number| wallets.ask_within(30 * SECOND, 1, move |it| Order::Write(number, it));
    let leave = async {
        sleep(SECOND).await;
        assert!(b.node.leave(60 * SECOND).await.is_clean());
    };
    let more = async {
        until(async || wallets.holders()[0].as_ref().unwrap().node == a.node.id()).await;
        write(901).await
    };
    assert_eq!(tokio::join!(write(900), more, leave), (Ok(()), Ok(()), ()));
    assert_eq!(wallets.ask(1, Order::Read).await, Ok((0..902).collect()));
    assert_eq!(bank.events(1), ["start on b", "Moving on b", "arrived on a"]);
}

#[tokio::test(start_paused = true)]
async fn entities_that_ask_each_other_lose_no_payment_while_their_shards_move() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().shards(8).move_states()).await;
    let has_left = AtomicBool::new(false);
    let pay = async |payer: u64| {
        let mut payees = Vec::new();
        while !has_left.load(Relaxed) && payees.len() < 30 {
            let payee = 1001 + 2 * (payer + payees.len() as u64);
            assert_eq!(wallets.ask(payer, |it| Order::Pay(payee, it)).await, Ok(Ok(())));
            payees.push(payee);
        }
        assert_eq!(wallets.ask(payer, Order::Read).await, Ok(payees));
    };
    let leave = async {
        sleep(SECOND / 20).await;
        assert!(b.node.leave(60 * SECOND).await.is_clean());
        has_left.store(true, Relaxed);
    };
    tokio::join!(join_all((0..100).map(pay)), leave);
}

#[tokio::test(start_paused = true)]
async fn a_long_turn_delays_no_other_entity_of_its_shard_and_outlasts_a_lease() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states()).await;
    wallets.tell(1, Order::Add(1, 20_000)).await.unwrap();
    wallets.ask(3, |reply| Order::Write(3, reply)).await.unwrap();
    let others = async {
        sleep(SECOND).await;
        assert_eq!(wallets.ask_within(SECOND / 2, 3, Order::Read).await, Ok(vec![3]));
        assert_eq!(bank.events(3).last().unwrap(), "arrived on a");
        assert_eq!(wallets.ask_within(20 * SECOND, 1, Order::Read).await, Ok(vec![1]));
    };
    assert!(tokio::join!(b.node.leave(60 * SECOND), others).0.is_clean());
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_has_changed_its_holder_answers_without_a_further_sync_of_the_voters() {
    let (fleet, bank) = (Fleet::of("abc").await, Bank::default());
    let [a, b, c] = ['a', 'b', 'c'].map(|name| fleet.member(name));
    held_by(b, a, || bank.options()).await;
    let wallets = c.owned.find_entities::<Wallet>("wallets").await.unwrap().unwrap();
    let ask = async {
        until(async || wallets.holders()[0].as_ref().unwrap().node == a.node.id()).await;
        wallets.ask_within(SECOND / 20, 1, Order::Read).await
    };
    assert_eq!(tokio::join!(ask, b.leave()).0, Ok(vec![]));
}

#[tokio::test(start_paused = true)]
async fn without_its_state_an_entity_starts_only_after_its_hook_on_the_previous_holder() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options()).await;
    wallets.ask(2, Order::Read).await.unwrap();
    let ask = async {
        sleep(SECOND / 2).await;
        wallets.ask(2, Order::Read).await.unwrap();
    };
    tokio::join!(b.leave(), ask);
    assert_eq!(bank.events(2), ["start on b", "Moving on b", "start on a"]);
}

#[tokio::test(start_paused = true)]
async fn timers_move_along_and_keep_their_times() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states()).await;
    wallets.tell(1, Order::Every(2 * SECOND)).await.unwrap();
    wallets.tell(1, Order::After(5 * SECOND, 5)).await.unwrap();
    wallets.tell(3, Order::Add(3, 0)).await.unwrap();
    let since = Instant::now();
    let leave = async {
        sleep(3 * SECOND).await;
        assert!(b.node.leave(60 * SECOND).await.is_clean());
    };
    let read = wallets.ask_within(10 * SECOND, 3, |it| Order::ReadAfter(6 * SECOND, it));
    assert_eq!(tokio::join!(read, leave).0, Ok(vec![3]));
    tokio::time::sleep_until(since + 9 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![0, 0, 5, 0, 0]));
    assert_eq!(bank.events(3).last().unwrap(), "arrived on a");
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_outlasts_the_move_is_reported_and_its_queue_moves_without_it() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states().finish_within(2 * SECOND)).await;
    for order in [Order::Add(1, 0), Order::Spin, Order::Add(2, 0)] {
        wallets.tell(1, order).await.unwrap();
    }
    until(async || bank.events(1).len() > 1).await;
    let report = b.node.leave(60 * SECOND).await;
    assert_eq!(report.failed, ["wallets (1 entities were not handed over)"]);
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn a_leave_that_runs_out_of_time_reports_the_turn_and_still_moves_its_queue() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states()).await;
    for order in [Order::Spin, Order::Add(1, 0), Order::Add(2, 0)] {
        wallets.tell(1, order).await.unwrap();
    }
    until(async || bank.events(1).len() > 1).await;
    let report = b.node.leave(4 * SECOND).await;
    assert_eq!(report.failed[0], "wallets (1 shards were not handed over in time)");
    assert_eq!(report.lost_messages, 0);
    assert_eq!(wallets.ask_within(SECOND, 1, Order::Read).await, Ok(vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn few_hooks_run_at_once_in_a_leave_and_the_report_counts_those_that_fail() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options()).await;
    let keys = || (0..150).map(|key| 2 * key);
    join_all(keys().map(|key| wallets.ask(key, Order::Read))).await;
    let stopped = || keys().filter(|key| bank.events(*key).len() > 1).count();
    let outage = async {
        until(async || stopped() > 0).await;
        sleep(SECOND / 2).await;
        assert_eq!(stopped(), 64);
        bank.set_down(true);
    };
    let (report, ()) = tokio::join!(b.node.leave(60 * SECOND), outage);
    assert_eq!(report.failed, ["wallets (86 entities have failed in `stopped`)"]);
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_leave_counts_a_hook_that_panics() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options()).await;
    wallets.ask(PANICS, Order::Read).await.unwrap();
    let report = b.node.leave(60 * SECOND).await;
    assert_eq!(report.failed, ["wallets (1 entities have failed in `stopped`)"]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_outlasts_a_failed_start_after_its_move_and_moves_again() {
    let ((_cluster, [a, b, c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options()).await;
    wallets.tell(1, Order::After(20 * SECOND, 7)).await.unwrap();
    wallets.ask(1, Order::Read).await.unwrap();
    bank.set_down(true);
    b.leave().await;
    let wallets = c.owned.entities_with("wallets", bank.options()).await.unwrap();
    a.leave().await;
    sleep(SECOND).await;
    bank.set_down(false);
    sleep(20 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![7]));
}

#[tokio::test(start_paused = true)]
async fn senders_that_wait_during_a_move_cause_no_dead_letter() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states().queue_capacity(4)).await;
    let mut letters = [&a, &b].map(|it| it.node.system().dead_letters());
    let send = async {
        for number in 0..100 {
            wallets.tell(1, Order::Add(number, 50)).await.unwrap();
        }
    };
    tokio::join!(send, b.leave());
    assert_eq!(wallets.ask(1, Order::Read).await, Ok((0..100).collect()));
    assert_eq!(letters.each_mut().map(|it| it.try_recv()), [None, None]);
}

#[tokio::test(start_paused = true)]
async fn a_late_entity_never_runs_twice_whichever_holder_dies() {
    for next_dies in [true, false] {
        let cluster = Cluster::new();
        let [a, b, c, d, e] = cluster.members(["a", "b", "c", "d", "e"]).await;
        let bank = Bank::default();
        let options = || bank.options().move_states().finish_within(600 * SECOND);
        let wallets = held_by(&d, &e, options).await;
        wallets.tell(1, Order::Spin).await.unwrap();
        until(async || bank.events(1).len() > 1).await;
        let node = d.node.clone();
        tokio::spawn(async move { node.leave(1200 * SECOND).await });
        until(async || wallets.holders()[0].as_ref().unwrap().node == e.node.id()).await;
        let wallets = a.owned.entities_with("wallets", options()).await.unwrap();
        sleep(SECOND).await;
        if next_dies {
            e.crash().await
        } else {
            d.crash().await
        }
        until(async || wallets.ask(1, Order::Read).await.is_ok()).await;
        sleep(SECOND).await;
        let events = bank.events(1);
        assert!(events.len() > 100 && events.last().unwrap().starts_with("start"), "{events:?}");
        join_all([&a, &b, &c, &d, &e].map(async |it| it.crash().await)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_state_is_read_by_the_names_of_its_fields() {
    type Odd = (Option<Option<u8>>, BTreeMap<(u8, u8), u128>, f64);
    #[derive(Default, Serialize, Deserialize)]
    struct Old {
        balance: u64,
        debt: u64,
        odd: Odd,
        dropped: String,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct New {
        debt: u64,
        #[serde(default)]
        points: u64,
        balance: u64,
        odd: Odd,
    }
    fn odd() -> Odd {
        (Some(None), [((1, 2), u128::MAX)].into(), f64::INFINITY)
    }
    impl Entity for Old {
        type Key = u64;
        type Message = Note;

        fn handle(&mut self, _: Note, _: &mut EntityContext<'_, Self>) {
            (self.balance, self.debt, self.odd) = (100, 7, odd());
        }
    }
    impl Entity for New {
        type Key = u64;
        type Message = Note;

        fn handle(&mut self, note: Note, _: &mut EntityContext<'_, Self>) {
            let Note::Read(reply) = note else { return };
            reply.send(vec![self.balance, self.debt, self.points, u64::from(self.odd == odd())]);
        }
    }
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let old =
        b.owned.entities_with("accounts", EntityOptions::<Old>::new().shards(1).move_states());
    assert!(old.await.unwrap().ask(0, Note::Read).await.is_err());
    let new =
        a.owned.entities_with("accounts", EntityOptions::<New>::new().shards(1).move_states());
    let new = new.await.unwrap();
    b.leave().await;
    assert_eq!(new.ask(0, Note::Read).await, Ok(vec![100, 7, 0, 1]));
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_a_long_turn_and_for_moved_asks_and_reports_those_that_fail() {
    for (count, seconds, fits) in [(1, 40, true), (16, 5, true), (30, 5, false)] {
        let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
        let wallets = held_by(&b, &a, || bank.options().move_states()).await;
        for _ in 0..count {
            wallets.tell(1, Order::Add(0, seconds * 1000)).await.unwrap();
        }
        let read = wallets.ask_within(600 * SECOND, 1, Order::Read);
        let leave = async {
            sleep(2 * SECOND).await;
            b.node.leave(120 * SECOND).await
        };
        let (answer, report) = tokio::join!(read, leave);
        assert_eq!((answer.is_ok(), report.is_clean()), (fits, fits), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_leave_counts_the_states_that_the_next_holder_cannot_read() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = b.owned.entities_with("wallets", bank.options().move_states()).await.unwrap();
    wallets.ask(1, Order::Read).await.unwrap();
    a.owned.entities_with("wallets", bank.options()).await.unwrap();
    let report = b.node.leave(60 * SECOND).await;
    assert_eq!(report.failed, ["wallets (1 entities were lost on another node)"]);
}

#[tokio::test(start_paused = true)]
async fn the_report_of_a_leave_counts_a_turn_that_its_time_limit_cancels() {
    let ((_cluster, [a, b, _c]), bank) = (Cluster::of_three().await, Bank::default());
    let wallets = held_by(&b, &a, || bank.options().move_states().turn_within(4 * SECOND)).await;
    wallets.tell(1, Order::Spin).await.unwrap();
    until(async || bank.events(1).len() > 1).await;
    let report = b.node.leave(60 * SECOND).await;
    assert_eq!(report.failed, ["wallets (1 entities have failed in their last turn)"]);
}
