//! Requests whose caller no longer waits, and the deadline that a handler can see.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, advance};
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorRef, Address, AskError, ChildOptions, Exit, Message, Reply, Strategy, Supervisor,
    System,
};

#[derive(Message)]
enum Work {
    /// Handled when the door is opened.
    Wait,
    Told(Option<Reply<u64>>),
    Asked(Reply<u64>),
    /// Has two replies.
    Both(Reply<u64>, Reply<u64>),
    TimeLeft(Reply<(Option<Instant>, Option<Duration>)>),
    /// Asks itself through another actor, with the remaining time of its caller.
    Through(Address<Work>, Reply<Result<u64, AskError>>),
    Fail,
}

/// An actor that counts the requests that it handles.
#[derive(Clone)]
struct Worker {
    door: Arc<Semaphore>,
    handled: Arc<AtomicU64>,
}

impl Worker {
    fn new() -> Self {
        Self { door: Arc::new(Semaphore::new(0)), handled: Arc::default() }
    }

    fn handled(&self) -> u64 {
        self.handled.load(Ordering::SeqCst)
    }

    fn open(&self) {
        self.door.add_permits(1);
    }
}

impl Actor for Worker {
    type Msg = Work;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Work>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Work>, work: Work, (): &mut ()) -> ActorResult {
        match work {
            Work::Wait => {
                self.door.acquire().await?.forget();
                return Ok(());
            }
            Work::Fail => {
                self.door.acquire().await?.forget();
                return Err("as requested".into());
            }
            Work::Through(other, reply) => {
                let within = reply.remaining().expect("the caller is local");
                reply.send(other.ask_within(within, Work::Asked).await);
                return Ok(());
            }
            Work::TimeLeft(reply) => {
                let left = (reply.deadline(), reply.remaining());
                reply.send(left);
                return Ok(());
            }
            Work::Asked(reply) => reply.send(self.handled() + 1),
            Work::Told(reply) => drop(reply),
            Work::Both(one, other) => {
                one.send(1);
                other.send(2);
            }
        }
        self.handled.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

const SHORT: Duration = Duration::from_millis(10);
const LONG: Duration = Duration::from_secs(60);

async fn busy() -> (System, Worker, Address<Work>) {
    let system = System::new("test");
    let worker = Worker::new();
    let address = system.spawn(worker.clone(), ()).await.unwrap();
    address.tell(Work::Wait).await.unwrap();
    holds(&address, 0).await;
    (system, worker, address)
}

/// Waits until the mailbox has this number of messages.
async fn holds(address: &Address<Work>, messages: u64) {
    while address.depth() != Some(messages) {
        tokio::task::yield_now().await;
    }
}

/// Waits until the worker has handled all its messages.
async fn finish(worker: &Worker, address: &Address<Work>) {
    worker.open();
    address.ask_within(LONG, Work::TimeLeft).await.unwrap();
}

/// Asks in another task, and waits until the request is in the mailbox.
async fn ask(
    address: &Address<Work>,
    within: Duration,
    request: impl FnOnce(Reply<u64>) -> Work + Send + 'static,
) -> tokio::task::JoinHandle<Result<u64, AskError>> {
    let (depth, asking) = (address.depth().unwrap(), address.clone());
    let answer = tokio::spawn(async move { asking.ask_within(within, request).await });
    holds(address, depth + 1).await;
    answer
}

#[tokio::test(start_paused = true)]
async fn an_expired_request_is_not_handled_and_its_neighbours_are() {
    let (_system, worker, address) = busy().await;
    let before = ask(&address, LONG, Work::Asked).await;
    let late = ask(&address, SHORT, Work::Asked).await;
    let after = ask(&address, LONG, Work::Asked).await;
    assert_eq!(late.await.unwrap(), Err(AskError::TimedOut(SHORT)));
    finish(&worker, &address).await;
    assert_eq!((before.await.unwrap(), after.await.unwrap()), (Ok(1), Ok(2)));
    assert_eq!(worker.handled(), 2);
    // Later requests are handled as usual.
    assert_eq!(address.ask(Work::Asked).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_caller_stopped_waiting_is_not_handled() {
    let (_system, worker, address) = busy().await;
    let gone = ask(&address, LONG, Work::Asked).await;
    let stays = ask(&address, LONG, Work::Asked).await;
    gone.abort();
    assert!(gone.await.unwrap_err().is_cancelled());
    finish(&worker, &address).await;
    assert_eq!(stays.await.unwrap(), Ok(1));
    assert_eq!(worker.handled(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_tell_is_handled_though_no_caller_waits_for_its_reply() {
    let (_system, worker, address) = busy().await;
    address.tell(Work::Told(None)).await.unwrap();
    let gone = ask(&address, SHORT, Work::Asked).await;
    address.tell(Work::Told(None)).await.unwrap();
    gone.await.unwrap().unwrap_err();
    finish(&worker, &address).await;
    assert_eq!(worker.handled(), 2);
}

#[tokio::test(start_paused = true)]
async fn another_reply_in_an_expired_request_fails_with_a_timeout() {
    let (_system, worker, address) = busy().await;
    let (other, helper) = (Worker::new(), System::new("helper"));
    let answer = helper.spawn(other, ()).await.unwrap();
    let to = address.clone();
    // One request contains the reply to another one.
    let outer = tokio::spawn(async move {
        let inner = Mutex::new(None);
        let outer = answer.ask_within(LONG, |one| {
            *inner.lock() = Some(one);
            Work::Told(None)
        });
        let mut outer = std::pin::pin!(outer);
        assert!(futures_util::poll!(outer.as_mut()).is_pending());
        let one = inner.lock().take().expect("the request was created");
        let both = to.ask_within(SHORT, |two| Work::Both(one, two));
        assert_eq!(both.await, Err(AskError::TimedOut(SHORT)));
        outer.await
    });
    holds(&address, 1).await;
    advance(2 * SHORT).await;
    finish(&worker, &address).await;
    assert_eq!(outer.await.unwrap(), Err(AskError::TimedOut(LONG)));
    assert_eq!(worker.handled(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_handler_can_limit_its_own_asks_to_the_callers_remaining_time() {
    let system = System::new("test");
    let address = system.spawn(Worker::new(), ()).await.unwrap();
    let left = address.ask_within(LONG, Work::TimeLeft).await;
    assert_eq!(left, Ok((Some(Instant::now() + LONG), Some(LONG))));
    let (_other_system, _other, hung) = busy().await;
    let handled = Instant::now();
    let answer = address.ask_within(SHORT, |reply| Work::Through(hung.clone(), reply)).await;
    assert!(answer.is_err() || answer == Ok(Err(AskError::TimedOut(SHORT))), "{answer:?}");
    // The handler ends as soon as its caller stops waiting.
    address.ask(Work::Asked).await.unwrap();
    assert!(handled.elapsed() <= 2 * SHORT, "{:?}", handled.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_retained_request_that_expires_is_not_handled_after_the_restart() {
    let system = System::new("test");
    let worker = Worker::new();
    let made = worker.clone();
    let options = ChildOptions { keep_unread: true, ..ChildOptions::default() };
    let child = system.child_with("worker", options, move || (made.clone(), ()));
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = system.supervise(tree).await.unwrap();
    address.tell(Work::Fail).await.unwrap();
    address.tell(Work::Wait).await.unwrap();
    holds(&address, 1).await;
    let late = ask(&address, SHORT, Work::Asked).await;
    let stays = ask(&address, LONG, Work::Asked).await;
    let end = address.watch();
    worker.open();
    assert_eq!(end.await, Exit::Failed("as requested".into()));
    // The deadline passes only when the request is in the mailbox of the second incarnation.
    holds(&address, 2).await;
    assert_eq!(late.await.unwrap(), Err(AskError::TimedOut(SHORT)));
    finish(&worker, &address).await;
    assert_eq!(stays.await.unwrap(), Ok(1));
    assert_eq!(worker.handled(), 1);
}

#[test]
fn requests_that_are_not_handled_are_counted() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    metrics::with_local_recorder(&recorder, || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(async {
            let (_system, worker, address) = busy().await;
            for _ in 0..3 {
                ask(&address, SHORT, Work::Asked).await;
            }
            advance(2 * SHORT).await;
            finish(&worker, &address).await;
        });
    });
    let skipped = snapshotter.snapshot().into_vec().into_iter().find_map(|(key, _, _, value)| {
        let DebugValue::Counter(count) = value else { return None };
        (key.key().name() == "umbel_questions_skipped_total").then_some(count)
    });
    assert_eq!(skipped, Some(3));
}

#[tokio::test]
async fn a_loop_of_asks_that_fail_at_once_lets_other_tasks_run() {
    let system = System::new("test");
    let address = system.spawn(Worker::new(), ()).await.unwrap();
    system.shutdown(Duration::from_secs(5)).await;
    let other = tokio::spawn(async {});
    for _ in 0..1000 {
        assert_eq!(address.ask(Work::Asked).await, Err(AskError::Closed));
    }
    assert!(other.is_finished());
}
