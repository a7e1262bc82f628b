//! Children with a restart policy, constructors that fail, pools, and actors on their own threads.

use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{self, ThreadId};

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use umbel_actors::{
    Address, AskError, Backoff, ChildOptions, Exit, Message, OnThread, Pool, Reply, Restart,
    RestartPolicy, Strategy, Supervisor, System,
};

use crate::scripted::{Do, Log, SECOND, Scripted, code, in_time, note, settle};

/// Starts a parent and its child, whose constructor fails at the given attempts.
async fn family(log: &Log, policy: RestartPolicy, fails: &'static [u32]) -> [Address<Do>; 2] {
    let (log, (publish, child), mut attempts) = (log.clone(), oneshot::channel(), 0..);
    let make = move || {
        let made = if fails.contains(&attempts.next().unwrap()) {
            Err("no disk")
        } else {
            Ok(log.actor())
        };
        log.write("made");
        async move { made }
    };
    let parent = Scripted::default().on_started(code!(|context| {
        publish.send(context.supervise_async(policy, make).await?).unwrap()
    }));
    [System::new("test").start(parent).await.unwrap(), child.await.unwrap()]
}

#[tokio::test(start_paused = true)]
async fn a_child_is_restarted_as_its_policy_says() {
    use Restart::{Permanent, Temporary, Transient};
    let cases = [(Permanent, [true; 3]), (Transient, [false, true, true]), (Temporary, [false; 3])];
    for (restart, restarted) in cases {
        for (end, is_restarted) in ["stop", "fail", "kill"].into_iter().zip(restarted) {
            let policy = RestartPolicy { restart, ..RestartPolicy::default() };
            let [parent, child] = family(&Log::default(), policy, &[]).await;
            let ended = child.watch();
            match end {
                "stop" => assert!(child.stop()),
                "kill" => assert!(child.kill()),
                _ => child.tell(Do::Fail).await.unwrap(),
            }
            ended.await;
            assert_eq!(child.ask(Do::Ping).await.is_ok(), is_restarted, "{restart:?} {end}");
            settle(&parent).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn kept_messages_wait_through_back_offs_and_failed_constructors() {
    let (log, begun) = (Log::default(), Instant::now());
    let backoff = Backoff::constant(SECOND);
    let policy = RestartPolicy { backoff, keep_unread: true, ..RestartPolicy::default() };
    let [_, child] = family(&log, policy, &[1]).await;
    [Do::Fail, note("kept")].into_iter().for_each(|message| child.try_tell(message).unwrap());
    settle(&child).await;
    assert_eq!(log.lines(), ["made", "made", "made", "kept"]);
    assert_eq!(begun.elapsed().as_secs(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_restarted_too_often_fails_its_parent() {
    let log = Log::default();
    let [parent, child] = family(&log, RestartPolicy::default(), &[1, 2, 3]).await;
    let ended = parent.watch();
    child.tell(Do::Fail).await.unwrap();
    let exit = in_time(ended).await.to_string();
    assert!(exit.contains("too often") && exit.contains("no disk"), "{exit}");
    assert_eq!((log.count("made"), child.is_gone()), (4, true));
}

#[tokio::test(start_paused = true)]
async fn a_parent_that_stops_does_not_wait_for_the_back_off_of_a_child() {
    let policy =
        RestartPolicy { backoff: Backoff::constant(60 * SECOND), ..RestartPolicy::default() };
    let [parent, child] = family(&Log::default(), policy, &[]).await;
    let (ended, begun) = (child.watch(), Instant::now());
    child.tell(Do::Fail).await.unwrap();
    ended.await;
    parent.stop();
    parent.until_gone().await;
    assert_eq!((begun.elapsed().as_secs(), child.is_gone()), (0, true));
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_constructor_fails_the_start_of_a_supervisor() {
    let system = System::new("test");
    let open = || async { Err::<Scripted, _>(std::io::Error::other("connection refused")) };
    let child = system.supervised_async("store", ChildOptions::default(), open);
    let why = system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await;
    let text = format!("{:?}", why.unwrap_err());
    assert!(text.contains("connection refused") && !text.contains("panicked"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn in_a_pool_a_slow_message_delays_no_other_and_a_failure_loses_no_other() {
    let (system, log) = (System::new("test"), Log::default());
    let pool = system.start(Pool::new(2, log.maker())).await.unwrap();
    pool.tell(Do::Work(100 * SECOND)).await.unwrap();
    for job in 0..10 {
        pool.tell(if job == 5 { Do::Fail } else { Do::Work(SECOND) }).await.unwrap();
    }
    sleep(10 * SECOND).await;
    assert_eq!(log.count("worked"), 9);
    assert_eq!(pool.ask(Do::Ping).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_pool_drains_in_a_shutdown() {
    let (system, log) = (System::new("test"), Log::default());
    let pool = system.start(Pool::new(4, log.maker())).await.unwrap();
    (0..40).for_each(|_| pool.try_tell(Do::Work(SECOND)).unwrap());
    let report = system.shutdown(60 * SECOND).await;
    assert_eq!((log.count("worked"), report.is_clean()), (40, true), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_drain_of_a_pool_waits_for_long_jobs() {
    let log = Log::default();
    let pool = System::new("test").start(Pool::new(3, log.maker())).await.unwrap();
    (0..2).for_each(|_| pool.try_tell(Do::Work(60 * SECOND)).unwrap());
    pool.drain();
    pool.until_gone().await;
    assert_eq!(log.count("worked"), 2);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_in_the_mailbox_of_a_busy_pool_where_they_expire_and_are_counted() {
    let (system, log) = (System::new("test"), Log::default());
    let (pool, mut letters) =
        (system.start(Pool::new(1, log.maker())).await.unwrap(), system.dead_letters());
    pool.tell(Do::Work(10 * SECOND)).await.unwrap();
    let late = pool
        .ask_within(SECOND, |reply: Reply<()>| Do::Run(code!(|_| panic!("{reply:?} has expired"))))
        .await;
    assert!(late.is_err());
    (0..5).for_each(|_| pool.try_tell(Do::Work(60 * SECOND)).unwrap());
    sleep(20 * SECOND).await;
    pool.kill();
    pool.until_gone().await;
    assert_eq!((log.lines(), letters.try_recv().unwrap().count), (vec!["worked".into()], 4));
}

#[tokio::test(start_paused = true)]
async fn a_worker_in_its_back_off_gets_no_message() {
    let log = Log::default();
    let pool = Pool::new(2, log.maker()).backoff(Backoff::constant(60 * SECOND));
    let pool = System::new("test").start(pool).await.unwrap();
    pool.tell(Do::Fail).await.unwrap();
    (0..5).for_each(|_| pool.try_tell(Do::Work(SECOND)).unwrap());
    sleep(10 * SECOND).await;
    assert_eq!(log.count("worked"), 5);
}

#[tokio::test(start_paused = true)]
async fn a_cycle_of_full_mailboxes_through_a_pool_fails_a_tell() {
    let (system, log) = (System::builder("test").mailbox_capacity(2).start(), Log::default());
    let (pool, failures) = (system.start(Pool::new(2, log.maker())).await.unwrap(), log.clone());
    let boss = system.start(log.actor()).await.unwrap();
    let jobs = code!(|context| for _ in 0..20 {
        let (boss, log) = (context.address().clone(), failures.clone());
        let job = code!(|_| if boss.tell(note("result")).await.is_err() {
            log.write("refused");
        });
        if pool.tell(Do::Run(job)).await.is_err() {
            failures.write("refused");
        }
    });
    boss.tell(Do::Run(jobs)).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!(log.count("result") + log.count("refused"), 20);
}

#[derive(Message)]
enum Script {
    Thread(Reply<ThreadId>),
    Panic(Reply<()>),
}

/// A state that is not `Send`, and that counts its instances.
struct Interpreter(Arc<AtomicU32>, PhantomData<Rc<()>>);

impl Drop for Interpreter {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[tokio::test]
async fn an_actor_on_its_own_thread_is_restarted_after_its_state_was_dropped() {
    let (system, instances) = (System::new("test"), Arc::new(AtomicU32::new(0)));
    let count = instances.clone();
    let child = system.supervised("script", move || {
        let count = count.clone();
        let make = move || {
            assert_eq!(count.fetch_add(1, Ordering::SeqCst), 0);
            Ok(Interpreter(count, PhantomData))
        };
        OnThread::new(make, |_, message| match message {
            Script::Thread(reply) => {
                reply.send(thread::current().id());
                Ok(())
            }
            Script::Panic(_reply) => panic!("as requested"),
        })
    });
    let actor = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    let (first, ended) = (actor.ask(Script::Thread).await.unwrap(), actor.watch());
    assert_eq!(actor.ask(Script::Panic).await, Err(AskError::Dropped));
    assert_eq!(ended.await, Exit::Failed("panicked: as requested".into()));
    let second = actor.ask(Script::Thread).await.unwrap();
    assert!(first != second && first != thread::current().id());
    assert!(system.shutdown(60 * SECOND).await.is_clean());
    assert_eq!(instances.load(Ordering::SeqCst), 0);
}
