//! Streams, stashes, idle timeouts, watches, and the hook after a failure.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::testing::{TestContext, TestProbe};
use umbel_actors::{Address, AskError, Exit, Overflow, Reply, System, TellError};

use crate::scripted::{Do, Log, SECOND, Scripted, capacity, code, note, settle};

#[tokio::test(start_paused = true)]
async fn a_stream_is_read_only_as_fast_as_the_actor_handles_it_and_its_end_is_reported() {
    let (log, read) = (Log::default(), Arc::new(AtomicUsize::new(0)));
    let count = read.clone();
    let items = stream::iter(0..20).inspect(move |_| _ = count.fetch_add(1, Ordering::Relaxed));
    let reader = log.actor().on_started(code!(|context| {
        context.attach(items, |item| item.map_or(note("end"), |_| Do::Work(SECOND)))
    }));
    System::new("test").start_with(capacity(2), reader).await.unwrap();
    sleep(SECOND / 2).await;
    assert_eq!(read.load(Ordering::Relaxed), 3, "one is handled, and two are queued");
    sleep(30 * SECOND).await;
    assert_eq!((log.count("worked"), log.lines().pop().unwrap()), (20, "end".into()));
}

#[tokio::test(start_paused = true)]
async fn when_an_actor_is_killed_each_item_that_was_read_and_not_handled_is_a_dead_letter() {
    let system = System::new("test");
    let mut letters = system.dead_letters();
    let reader = Scripted::default()
        .on_started(code!(|context| context.attach(stream::repeat(()), |_| Do::Work(SECOND))));
    let reader = system.start_with(capacity(2), reader).await.unwrap();
    sleep(SECOND / 2).await;
    reader.kill();
    reader.until_gone().await;
    assert_eq!(std::iter::from_fn(|| letters.try_recv()).map(|it| it.count).sum::<u64>(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_busy_stream_leaves_room_for_other_senders_and_a_shutdown_loses_none_of_its_items() {
    let (system, log) = (System::new("test"), Log::default());
    let endless = code!(|context| context.attach(stream::repeat(()), |_| Do::Work(SECOND)));
    let reader = system.start_with(capacity(100), log.actor().on_started(endless)).await.unwrap();
    sleep(SECOND / 2).await;
    assert_eq!(reader.depth(), Some(16));
    (0..100).for_each(|_| reader.try_tell(note("line")).unwrap());
    let report = system.shutdown(60 * SECOND).await;
    assert_eq!((log.count("worked"), log.count("line"), report.is_clean()), (17, 100, true));
}

#[tokio::test(start_paused = true)]
async fn an_attached_subscription_that_waits_loses_nothing() {
    let (system, log) = (System::new("test"), Log::default());
    let topic = system.topic::<u8>("jobs").unwrap();
    let jobs = topic.subscribe_with(4, Overflow::Wait);
    let worker =
        log.actor().on_started(code!(|context| context.attach(jobs, |_| Do::Work(SECOND))));
    system.start_with(capacity(4), worker).await.unwrap();
    for job in 0..50 {
        assert_eq!(topic.publish_wait(job).await, 1);
    }
    sleep(60 * SECOND).await;
    assert_eq!(log.count("worked"), 50);
}

#[tokio::test(start_paused = true)]
async fn stashed_messages_come_first_in_their_order_and_those_left_are_dead_letters() {
    let (system, log) = (System::new("test"), Log::default());
    let mut letters = system.dead_letters();
    let actor = system.start_with(capacity(2), log.actor()).await.unwrap();
    let stash = code!(|context| {
        context.stash(note("one"))?;
        context.stash(note("two"))?;
        assert!(matches!(context.stash(note("three")), Err(TellError::Full(_))));
        context.send_to_self(note("later"));
        context.unstash();
        context.stash(note("never"))?
    });
    actor.tell(Do::Run(stash)).await.unwrap();
    sleep(SECOND).await;
    actor.drain();
    actor.until_gone().await;
    assert_eq!(log.lines(), ["one", "two", "later"]);
    assert_eq!(letters.try_recv().unwrap().count, 1);
}

#[tokio::test(start_paused = true)]
async fn an_idle_timeout_counts_from_the_last_message_and_repeats_until_it_is_cleared() {
    let log = Log::default();
    let actor = log
        .actor()
        .on_started(code!(|context| context.set_idle_timeout(10 * SECOND, || note("idle"))));
    let actor = System::new("test").start(actor).await.unwrap();
    for _ in 0..5 {
        sleep(9 * SECOND).await;
        settle(&actor).await;
    }
    assert_eq!(log.count("idle"), 0);
    sleep(25 * SECOND).await;
    actor.tell(Do::Run(code!(|context| context.clear_idle_timeout()))).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(log.count("idle"), 2);
}

#[tokio::test(start_paused = true)]
async fn unwatch_ends_the_watches_of_one_actor_only() {
    let system = System::new("test");
    let mut context = TestContext::<Scripted>::new(&system);
    let (left, stays) = (TestProbe::<Do>::new(&system), TestProbe::<Do>::new(&system));
    for (name, probe) in [("left", &left), ("stays", &stays), ("left", &left)] {
        context.watch(probe.address(), move |exit| note(format!("{name} {exit}")));
    }
    context.unwatch(left.address());
    drop((left, stays));
    sleep(SECOND).await;
    assert!(matches!(context.try_recv(), Some(Do::Note(line)) if line == "stays stopped"));
    assert!(context.try_recv().is_none());
}

/// An actor that fails at its first message, and passes the others on.
struct Fragile {
    heir: Address<Do>,
    hangs: bool,
}

impl Actor for Fragile {
    type Message = Do;

    async fn handle(&mut self, _: Do, _: &mut Context<Self>) -> ActorResult {
        panic!("broken")
    }

    async fn failed(&mut self, why: &str, context: &mut Context<Self>) -> ActorResult {
        for message in [note(why)].into_iter().chain(context.take_unread()) {
            self.heir.tell(message).await?;
        }
        if self.hangs { pending().await } else { Ok(()) }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_failure_a_hook_gets_the_reason_and_the_unread_messages_for_four_seconds() {
    for (hangs, seconds) in [(false, 0), (true, 4)] {
        let (system, log, begun) = (System::new("test"), Log::default(), Instant::now());
        let (heir, mut letters) = (system.start(log.actor()).await.unwrap(), system.dead_letters());
        let fragile = system.start(Fragile { heir: heir.clone(), hangs }).await.unwrap();
        let ended = fragile.watch();
        ["fatal", "one", "two"].into_iter().for_each(|line| fragile.try_tell(note(line)).unwrap());
        assert_eq!(fragile.ask(Do::Ping).await, Err(AskError::Closed));
        assert_eq!(ended.await, Exit::Failed("panicked: broken".into()));
        settle(&heir).await;
        assert_eq!(log.lines(), ["panicked: broken", "one", "two"]);
        assert_eq!((letters.try_recv().unwrap().count, begun.elapsed().as_secs()), (1, seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn a_test_calls_a_handler_with_a_reply_and_a_context_of_its_own() {
    let mut context = TestContext::new(&System::new("test"));
    let (mut actor, (reply, answer)) = (Scripted::default(), Reply::channel());
    actor.handle(Do::Ping(reply), &mut context).await.unwrap();
    assert_eq!(answer.await, Ok(()));
    let later = code!(|context| context.send_after(SECOND, Do::Fail));
    actor.handle(Do::Run(later), &mut context).await.unwrap();
    assert!(context.try_recv().is_none());
    assert!(matches!(context.recv().await, Some(Do::Fail)));
    let (dropped, answer) = Reply::<()>::channel();
    drop(dropped);
    assert_eq!(answer.await, Err(AskError::Dropped));
}
