//! Calls, hooks and timers of an actor on its own node.

use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep};
use umbel::actors::{Pool, SpawnOptions};
use umbel::methods::Error;
use umbel::{ActorResult, AskError, Context, Reply, Strategy, Supervisor, System};

use crate::nodes::SECOND;

#[derive(Default)]
struct Till {
    cents: i64,
    is_closed: bool,
}

#[umbel::actor]
impl Till {
    pub fn total(&self) -> i64 {
        self.cents
    }

    pub fn add(&mut self, cents: i64) {
        self.cents += cents;
    }

    pub async fn take(&mut self, cents: i64) -> Result<i64, String> {
        let left = self.cents - cents;
        sleep(SECOND).await;
        if left < 0 {
            return Err(format!("only {} cents are left", self.cents));
        }
        self.cents = left;
        Ok(left)
    }

    pub fn jam(&mut self) {
        panic!("the drawer has jammed");
    }

    pub fn close(&mut self) {
        self.is_closed = true;
    }

    pub fn open(&mut self, context: &mut Context<Self>) {
        self.is_closed = false;
        context.unstash();
    }

    pub fn count(&self, reply: Reply<i64>, context: &mut Context<Self>) -> ActorResult {
        match self.is_closed {
            true => context.stash(context.me().count().message_for(reply))?,
            false => reply.send(self.cents),
        }
        Ok(())
    }

    pub async fn total_of(&self, other: TillRef, reply: Reply<i64>) -> Result<(), Error> {
        other.total().forward(reply).await
    }

    pub fn add_later(&self, cents: i64, context: &Context<Self>) {
        let me = context.me();
        context.pipe_to_self(sleep(SECOND), move |()| me.add(cents).message());
    }

    pub async fn ask_itself(&self, context: &Context<Self>) -> Result<i64, Error> {
        context.me().total().await
    }
}

async fn till(system: &System) -> TillRef {
    TillRef::start(system, Till::default()).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_returned_error_is_an_answer_and_the_actor_goes_on() {
    let till = till(&System::new("test")).await;
    till.add(100).tell().await.unwrap();
    let why = till.take(500).await.unwrap_err();
    assert!(!why.was_not_handled());
    assert_eq!(why, Error::Failed("only 100 cents are left".into()));
    till.take(500).try_tell().unwrap();
    assert_eq!(till.take(30).await, Ok(70));
}

#[tokio::test(start_paused = true)]
async fn a_method_that_waits_ends_before_the_next_one_begins() {
    let till = till(&System::new("test")).await;
    till.add(100).await.unwrap();
    let (first, second) = tokio::join!(till.take(70), till.take(70));
    assert_eq!((first, second.is_err()), (Ok(30), true));
}

#[tokio::test(start_paused = true)]
async fn after_a_panic_the_same_handle_reaches_the_restarted_actor() {
    let system = System::new("test");
    let child = system.supervised("till", Till::default);
    let till = TillRef::of(child.handle().clone());
    system.supervise(Supervisor::new("shop", Strategy::OneForOne).child(child)).await.unwrap();
    till.add(5).await.unwrap();
    assert_eq!(till.jam().await, Err(Error::Ask(AskError::Dropped)));
    assert_eq!(till.total().await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_deadline_passes_in_the_mailbox_does_not_run() {
    let till = till(&System::new("test")).await;
    till.take(0).tell().await.unwrap();
    let within = SECOND / 10;
    assert_eq!(till.add(5).within(within).await, Err(Error::Ask(AskError::TimedOut(within))));
    assert_eq!(till.total().await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn at_a_full_mailbox_a_tell_waits_unless_it_has_a_limit() {
    let options = SpawnOptions { mailbox_capacity: Some(1), ..SpawnOptions::default() };
    let till = TillRef::of(System::new("test").start_with(options, Till::default()).await.unwrap());
    till.take(0).tell().await.unwrap();
    till.add(1).tell().await.unwrap();
    assert!(till.add(10).try_tell().unwrap_err().was_not_handled());
    assert!(till.add(10).within(SECOND / 10).tell().await.unwrap_err().was_not_handled());
    till.add(100).tell().await.unwrap();
    assert_eq!(till.total().await, Ok(101));
}

#[tokio::test(start_paused = true)]
async fn a_method_with_a_reply_can_stash_its_call_or_forward_it() {
    let system = System::new("test");
    let (till, other) = (till(&system).await, till(&system).await);
    till.close().await.unwrap();
    till.count().tell().await.unwrap();
    let (counted, _, _) = tokio::join!(biased; till.count(), till.add(7), till.open());
    assert_eq!(counted, Ok(7));
    assert_eq!(other.total_of(till).await, Ok(7));
}

#[tokio::test(start_paused = true)]
async fn piped_work_ends_in_a_method_and_an_ask_of_itself_is_named() {
    let till = till(&System::new("test")).await;
    till.add_later(3).await.unwrap();
    assert_eq!(till.total().await, Ok(0));
    let asked = till.ask_itself().within(60 * SECOND).await;
    assert_eq!(asked, Err(Error::Failed(Error::Ask(AskError::AskedItself))));
    assert_eq!(till.total().await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_pool_stands_behind_the_handle_of_its_workers() {
    let pool = TillRef::start(&System::new("test"), Pool::new(3, Till::default)).await.unwrap();
    let since = Instant::now();
    tokio::try_join!(pool.take(0), pool.take(0), pool.take(0)).unwrap();
    assert_eq!(since.elapsed(), SECOND);
}

struct Clock(UnboundedSender<String>);

#[umbel::actor]
impl Clock {
    const STOPS_WITH_LAST_ADDRESS: bool = true;

    fn started(&mut self, context: &mut Context<Self>) {
        context.me().tick("every").every(2 * SECOND);
    }

    async fn stopped(&self) -> Result<(), std::io::Error> {
        self.ring("stopped");
        Ok(())
    }

    fn failed(&mut self, why: &str) {
        self.ring(why);
    }

    pub fn ring_after(&self, delay: Duration, context: &Context<Self>) {
        context.me().tick("once").after(delay);
    }

    pub fn jam(&self) {
        panic!("jammed");
    }

    #[local]
    fn tick(&self, text: &'static str) {
        self.ring(text);
    }

    fn ring(&self, text: &str) {
        self.0.send(text.to_owned()).unwrap();
    }
}

async fn all(mut rings: UnboundedReceiver<String>) -> Vec<String> {
    let mut all = Vec::new();
    while rings.recv_many(&mut all, 10).await > 0 {}
    all
}

#[tokio::test(start_paused = true)]
async fn timers_ring_until_the_last_handle_is_dropped() {
    let (system, (bell, rings)) = (System::new("test"), unbounded_channel());
    let clock = ClockRef::start(&system, Clock(bell)).await.unwrap();
    clock.ring_after(3 * SECOND).await.unwrap();
    clock.ring_after(60 * SECOND).await.unwrap();
    clock.tick("cancelled").after(SECOND).cancel();
    sleep(5 * SECOND).await;
    drop(clock);
    assert_eq!(all(rings).await, ["every", "once", "every", "stopped"]);
}

#[tokio::test(start_paused = true)]
async fn the_timers_of_a_method_end_with_its_incarnation() {
    let (system, (bell, rings)) = (System::new("test"), unbounded_channel());
    let child = system.supervised("clock", move || Clock(bell.clone()));
    let clock = ClockRef::of(child.handle().clone());
    system.supervise(Supervisor::new("tower", Strategy::OneForOne).child(child)).await.unwrap();
    clock.ring_after(SECOND).await.unwrap();
    clock.jam().await.unwrap_err();
    sleep(3 * SECOND).await;
    system.shutdown(SECOND).await;
    assert_eq!(all(rings).await, ["panicked: jammed", "every", "stopped"]);
}
