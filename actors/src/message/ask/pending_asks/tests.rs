use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use tokio::time::{advance, sleep};

use super::list::CAPACITY_MIN;
use super::*;
use crate::mailbox::claim::Claim;
use crate::mailbox::envelope::Taker;

const ACTOR: Taker = Taker(64);

const WAITS: u8 = 0;
const ANSWERED: u8 = 1;
const EXPIRED: u8 = 2;
const CLOSED: u8 = 3;

struct TestAsk {
    until: Instant,
    outcome: AtomicU8,
    claim: Claim,
}

impl TestAsk {
    fn within(millis: u64) -> Arc<Self> {
        let until = Instant::now() + Duration::from_millis(millis);
        Arc::new(Self { until, outcome: AtomicU8::new(WAITS), claim: Claim::default() })
    }

    fn finish(&self, outcome: u8) {
        let _ = self.outcome.compare_exchange(WAITS, outcome, Ordering::SeqCst, Ordering::SeqCst);
    }

    fn outcome(&self) -> u8 {
        self.outcome.load(Ordering::SeqCst)
    }
}

impl PendingAsk for TestAsk {
    fn is_settled(&self) -> bool {
        self.outcome() != WAITS
    }

    fn deadline(&self) -> Instant {
        self.until
    }

    fn take(&self, taker: Taker) -> bool {
        self.claim.take(taker)
    }

    fn expire(&self) {
        self.finish(EXPIRED);
    }

    fn close(&self) {
        if self.claim.refuse() {
            self.finish(CLOSED);
        }
    }
}

fn add(pending: &Arc<PendingAsks>, ask: &Arc<TestAsk>) {
    pending.add(ask.clone());
}

fn listed(pending: &PendingAsks) -> usize {
    pending.state.lock().asks.len()
}

/// Gives the expiry task time to do everything that is due.
async fn run_expiry_task() {
    sleep(Duration::from_millis(1)).await;
}

#[tokio::test(start_paused = true)]
async fn each_ask_expires_at_its_own_deadline_in_any_order() {
    let pending = PendingAsks::new(Handle::current());
    let asks = [500, 100, 300].map(TestAsk::within);
    for ask in &asks {
        add(&pending, ask);
    }
    run_expiry_task().await;
    let outcomes = || asks.each_ref().map(|ask| ask.outcome());
    advance(Duration::from_millis(100)).await;
    run_expiry_task().await;
    assert_eq!(outcomes(), [WAITS, EXPIRED, WAITS]);
    advance(Duration::from_millis(200)).await;
    run_expiry_task().await;
    assert_eq!(outcomes(), [WAITS, EXPIRED, EXPIRED]);
    advance(Duration::from_millis(200)).await;
    run_expiry_task().await;
    assert_eq!(outcomes(), [EXPIRED, EXPIRED, EXPIRED]);
    assert_eq!(listed(&pending), 0);
}

#[tokio::test(start_paused = true)]
async fn closing_fails_only_the_asks_whose_request_was_not_taken() {
    let pending = PendingAsks::new(Handle::current());
    let asks = [100, 100, 100].map(TestAsk::within);
    for ask in &asks {
        add(&pending, ask);
    }
    asks[0].take(ACTOR);
    pending.close();
    assert!(!asks[1].take(ACTOR), "its caller has got an error");
    let outcomes = asks.each_ref().map(|ask| ask.outcome());
    assert_eq!(outcomes, [WAITS, CLOSED, CLOSED], "the first may have been handed on");
    advance(Duration::from_millis(100)).await;
    run_expiry_task().await;
    assert_eq!(asks[0].outcome(), EXPIRED, "and is looked after to its deadline");
}

#[tokio::test]
async fn an_ask_that_is_added_after_the_close_fails_at_once() {
    let pending = PendingAsks::new(Handle::current());
    pending.close();
    let ask = TestAsk::within(100);
    add(&pending, &ask);
    assert_eq!(ask.outcome(), CLOSED);
}

#[tokio::test]
async fn the_expiry_task_ends_when_the_actor_has_ended_and_no_caller_waits() {
    let pending = PendingAsks::new(Handle::current());
    let ask = TestAsk::within(60_000);
    add(&pending, &ask);
    ask.take(ACTOR);
    ask.finish(ANSWERED);
    pending.close();
    while Arc::strong_count(&pending) > 1 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_expiry_task_ends_soon_after_the_taken_requests_are_answered() {
    for answered_after in [1, 700, 60_000].map(Duration::from_millis) {
        let pending = PendingAsks::new(Handle::current());
        let ask = TestAsk::within(3_600_000);
        add(&pending, &ask);
        ask.take(ACTOR);
        pending.close();
        sleep(answered_after).await;
        assert_eq!(ask.outcome(), WAITS, "its reply may have been handed on");
        ask.finish(ANSWERED);
        let answered = Instant::now();
        while Arc::strong_count(&pending) > 1 {
            run_expiry_task().await;
        }
        assert!(answered.elapsed() < Duration::from_millis(50), "{:?}", answered.elapsed());
    }
}

#[tokio::test]
async fn answered_asks_do_not_accumulate() {
    let pending = PendingAsks::new(Handle::current());
    for _ in 0..10_000 {
        let ask = TestAsk::within(60_000);
        add(&pending, &ask);
        ask.take(ACTOR);
        ask.finish(ANSWERED);
    }
    assert!(listed(&pending) <= CAPACITY_MIN, "{} are kept", listed(&pending));
}

#[tokio::test]
async fn answered_asks_do_not_accumulate_behind_a_few_long_ones() {
    const LONG: usize = 10;
    let pending = PendingAsks::new(Handle::current());
    let long = [(); LONG].map(|()| TestAsk::within(60_000));
    for ask in &long {
        add(&pending, ask);
        ask.take(ACTOR);
    }
    for _ in 0..10_000 {
        let ask = TestAsk::within(60_000);
        add(&pending, &ask);
        ask.take(ACTOR);
        ask.finish(ANSWERED);
    }
    // The list doubles only while more than half of it is pending.
    let most = 4 * (LONG + 1) + CAPACITY_MIN;
    assert!(listed(&pending) <= most, "{} are kept", listed(&pending));
    pending.close();
    assert_eq!(
        pending.state.lock().asks.pending().len(),
        LONG,
        "they were taken, and are looked after"
    );
}

proptest! {
    #[test]
    fn no_pending_ask_is_lost_when_others_are_settled(
        acts in vec(prop_oneof![Just(None), any::<Index>().prop_map(Some)], 0..200),
    ) {
        let (mut list, mut asks) = (AskList::default(), Vec::<Arc<TestAsk>>::new());
        for act in acts {
            match act {
                None => {
                    let ask = TestAsk::within(60_000);
                    let settled = list.insert(ask.clone());
                    prop_assert!(settled.is_none_or(|ask| ask.is_settled()));
                    asks.push(ask);
                }
                Some(_) if asks.is_empty() => {}
                Some(which) => which.get(&asks).finish(ANSWERED),
            }
        }
        list.pending().iter().for_each(|ask| ask.close());
        prop_assert!(asks.iter().all(|ask| ask.is_settled()));
    }
}
