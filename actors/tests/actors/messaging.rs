//! Tells, asks, waiting for room, and messages of actors that have ended.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, AskError, ChildOptions, DeadLetterReason, Exit,
    Message, Myself, Reply, SpawnError, SpawnOptions, Strategy, Supervisor, System, TellError,
};
use umbel_testkit::either::Either;

#[derive(Message)]
enum Note {
    Write(u64),
    Read(Reply<Vec<u64>>),
    Hold(Reply<()>),
    Keep(Reply<()>),
    Fail,
    Panic(Reply<()>),
    WhoAmI(Reply<(Address<Note>, System)>),
    ToMyself(u64),
    HandOn(tokio::sync::oneshot::Sender<Reply<()>>, Reply<()>),
    ShutDown,
}

/// An actor that records the numbers that it gets. Each `Write` waits for a permit of `pace`.
struct Notebook {
    pace: Arc<Semaphore>,
    stop_takes: Duration,
}

impl Notebook {
    fn fast() -> Self {
        Self { pace: Arc::new(Semaphore::new(Semaphore::MAX_PERMITS)), stop_takes: Duration::ZERO }
    }

    fn paced() -> (Self, Arc<Semaphore>) {
        let pace = Arc::new(Semaphore::new(0));
        (Self { pace: pace.clone(), stop_takes: Duration::ZERO }, pace)
    }
}

#[derive(Default)]
struct Pages {
    written: Vec<u64>,
    kept: Vec<Reply<()>>,
}

impl Actor for Notebook {
    type Msg = Note;
    type State = Pages;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Note>, (): ()) -> Result<Pages, ActorProcessingErr> {
        Ok(Pages::default())
    }

    async fn handle(&self, myself: ActorRef<Note>, note: Note, pages: &mut Pages) -> ActorResult {
        match note {
            Note::Write(number) => {
                self.pace.acquire().await?.forget();
                pages.written.push(number);
            }
            Note::Read(reply) => reply.send(pages.written.clone()),
            Note::Hold(_reply) => std::future::pending().await,
            Note::Keep(reply) => pages.kept.push(reply),
            Note::Fail => return Err("asked to fail".into()),
            Note::Panic(_reply) => panic!("asked to panic"),
            Note::WhoAmI(reply) => reply.send((myself.address(), myself.system())),
            Note::HandOn(to, reply) => drop(to.send(reply)),
            Note::ShutDown => drop(myself.system().shutdown(Duration::from_secs(10)).await),
            Note::ToMyself(number) => {
                myself.cast(Note::Write(number))?;
                myself.address().try_tell(Note::Write(number + 1))?;
            }
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Note>, _: &mut Pages) -> ActorResult {
        tokio::time::sleep(self.stop_takes).await;
        Ok(())
    }
}

async fn notebook(capacity: usize) -> (System, Address<Note>, Arc<Semaphore>) {
    let system = crate::builder("test").seed(1).start();
    let (actor, pace) = Notebook::paced();
    let options = SpawnOptions { mailbox_capacity: Some(capacity), ..SpawnOptions::default() };
    let address = system.spawn_either_with(options, actor, ()).await.unwrap();
    (system, address, pace)
}

/// Fills the mailbox of a paced notebook: one message in the handler and `capacity` in the mailbox.
async fn fill(address: &Address<Note>, capacity: u64) {
    address.tell(Note::Write(0)).await.unwrap();
    while address.depth() != Some(0) {
        tokio::task::yield_now().await;
    }
    for number in 1..=capacity {
        address.try_tell(Note::Write(number)).unwrap();
    }
    assert_eq!(address.depth(), Some(capacity));
}

#[tokio::test]
async fn messages_arrive_in_the_order_in_which_they_were_sent() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    for number in 0..5_000 {
        notebook.tell(Note::Write(number)).await.unwrap();
    }
    assert_eq!(notebook.ask(Note::Read).await.unwrap(), (0..5_000).collect::<Vec<_>>());
}

#[tokio::test]
async fn with_a_full_mailbox_try_tell_returns_the_message() {
    let (_system, notebook, _pace) = notebook(4).await;
    fill(&notebook, 4).await;
    match notebook.try_tell(Note::Write(99)) {
        Err(TellError::Full(Note::Write(99))) => {}
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn tell_waits_for_room_and_loses_nothing() {
    let (_system, notebook, pace) = notebook(4).await;
    fill(&notebook, 4).await;
    let sender = tokio::spawn({
        let notebook = notebook.clone();
        async move { notebook.tell(Note::Write(5)).await }
    });
    tokio::task::yield_now().await;
    assert!(!sender.is_finished());
    pace.add_permits(100);
    sender.await.unwrap().unwrap();
    assert_eq!(notebook.ask(Note::Read).await.unwrap(), vec![0, 1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn raw_casts_neither_take_nor_release_permits() {
    // A simple actor has a cell only under a supervisor.
    let (system, pace) = (crate::builder("test").start(), Arc::new(Semaphore::new(0)));
    let options = ChildOptions { mailbox_capacity: Some(4), ..ChildOptions::default() };
    let paced = pace.clone();
    let make = move || (Notebook { pace: paced.clone(), stop_takes: Duration::ZERO }, ());
    let child = system.child_either_with("notebook", options, make);
    let notebook = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    notebook.tell(Note::ToMyself(10)).await.unwrap();
    pace.add_permits(2);
    while notebook.ask(Note::Read).await.unwrap().len() < 2 {}
    assert_eq!(notebook.depth(), Some(0));
    fill(&notebook, 4).await;
    assert!(matches!(notebook.try_tell(Note::Write(0)), Err(TellError::Full(_))));
}

#[tokio::test(start_paused = true)]
async fn when_a_handler_suspends_a_waiting_sender_gets_any_free_permit() {
    // The capacity is 4 and three messages wait: more than half, but there is room for one.
    let (_system, notebook, pace) = notebook(4).await;
    fill(&notebook, 4).await;
    let sender = tokio::spawn({
        let notebook = notebook.clone();
        async move { notebook.tell(Note::Write(5)).await }
    });
    tokio::task::yield_now().await;
    pace.add_permits(1);
    tokio::time::timeout(Duration::from_secs(5), sender).await.unwrap().unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_ask_fails_at_once_when_its_handler_panics() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let asked = Instant::now();
    let answer = notebook.ask_within(Duration::from_secs(60), Note::Panic).await;
    assert_eq!(answer, Err(AskError::Dropped));
    assert!(asked.elapsed() < Duration::from_secs(5));
}

#[tokio::test]
async fn asks_in_the_mailbox_of_a_crashing_actor_fail_at_once() {
    let (_system, notebook, pace) = notebook(4).await;
    notebook.tell(Note::Write(0)).await.unwrap();
    notebook.tell(Note::Fail).await.unwrap();
    let ask = notebook.ask_within(Duration::from_secs(60), Note::Read);
    let crash = async { pace.add_permits(1) };
    let (answer, ()) = tokio::join!(ask, crash);
    assert!(matches!(answer, Err(AskError::Closed | AskError::Dropped)), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn an_ask_in_the_mailbox_of_a_stopping_actor_does_not_wait_for_post_stop() {
    let system = crate::builder("test").start();
    let slow_end = Notebook { stop_takes: Duration::from_secs(3), ..Notebook::paced().0 };
    let pace = slow_end.pace.clone();
    let notebook = system.spawn_either(slow_end, ()).await.unwrap();
    notebook.tell(Note::Write(0)).await.unwrap();
    let asked = Instant::now();
    let ask = notebook.ask_within(Duration::from_secs(60), Note::Read);
    let stop = async {
        notebook.stop();
        pace.add_permits(1);
    };
    let (answer, ()) = tokio::join!(ask, stop);
    assert_eq!(answer, Err(AskError::Closed));
    assert_eq!(asked.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn an_ask_fails_at_its_deadline_and_the_handler_can_see_it() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let within = Duration::from_millis(300);
    let asked = Instant::now();
    let answer = notebook.ask_within(within, Note::Keep).await;
    assert_eq!(answer, Err(AskError::TimedOut(within)));
    assert_eq!(asked.elapsed(), within);
    let (told, reply) = tokio::sync::oneshot::channel();
    let waiting = tokio::spawn({
        let notebook = notebook.clone();
        async move {
            notebook
                .ask(|reply: Reply<()>| {
                    told.send(reply).unwrap();
                    Note::Write(1)
                })
                .await
        }
    });
    let reply = reply.await.unwrap();
    assert!(!reply.is_cancelled());
    waiting.abort();
    let _ = waiting.await;
    assert!(reply.is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn the_wait_for_room_counts_against_the_deadline_of_an_ask() {
    let (_system, notebook, _pace) = notebook(1).await;
    fill(&notebook, 1).await;
    let within = Duration::from_secs(1);
    assert_eq!(notebook.ask_within(within, Note::Read).await, Err(AskError::NoRoom(within)));
}

#[tokio::test]
async fn a_message_to_an_ended_actor_is_returned() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let end = notebook.watch();
    notebook.stop();
    assert_eq!(end.await, Exit::Stopped);
    assert!(matches!(notebook.tell(Note::Write(7)).await, Err(TellError::Closed(Note::Write(7)))));
    assert!(matches!(notebook.try_tell(Note::Write(8)), Err(TellError::Closed(Note::Write(8)))));
    assert_eq!(notebook.ask(Note::Read).await, Err(AskError::Closed));
    assert_eq!(notebook.watch().await, Exit::NoSuchActor);
    assert!(notebook.is_gone());
}

#[tokio::test]
async fn a_watch_resolves_with_the_reason_of_the_end() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let end = notebook.watch();
    notebook.tell(Note::Fail).await.unwrap();
    assert_eq!(end.await, Exit::Failed("asked to fail".into()));

    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let end = notebook.watch();
    let _ = notebook.ask(Note::Panic).await;
    assert_eq!(end.await, Exit::Failed("panicked: asked to panic".into()));
}

#[tokio::test]
async fn unread_messages_become_dead_letters() {
    let (system, notebook, pace) = notebook(8).await;
    let mut letters = system.dead_letters();
    notebook.tell(Note::Write(0)).await.unwrap();
    notebook.tell(Note::Fail).await.unwrap();
    for number in 0..3 {
        notebook.tell(Note::Write(number)).await.unwrap();
    }
    pace.add_permits(1);
    let letter = letters.recv().await.unwrap();
    assert_eq!((letter.count, &*letter.message), (3, "Note"));
    assert_eq!(letter.why, DeadLetterReason::Unread(Exit::Failed("asked to fail".into())));
}

#[tokio::test]
async fn an_actor_knows_its_own_address_and_system_in_its_hooks_only() {
    let system = crate::builder("home").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let (address, own) = notebook.ask(Note::WhoAmI).await.unwrap();
    assert_eq!(address, notebook);
    assert_eq!(own.name(), "home");
    let (stranger, _task) = Actor::spawn(None, Notebook::fast(), ()).await.unwrap();
    assert!(stranger.try_address().is_none());
    stranger.stop(None);
}

#[tokio::test]
async fn a_name_is_unique_while_its_actor_runs_and_free_afterwards() {
    let system = crate::builder("test").start();
    let named = || SpawnOptions { name: Some("notes".into()), ..SpawnOptions::default() };
    let first = system.spawn_either_with(named(), Notebook::fast(), ()).await.unwrap();
    assert_eq!(system.whereis::<Note>("notes"), Some(first.clone()));
    let taken = system.spawn_either_with(named(), Notebook::fast(), ()).await;
    assert!(matches!(taken, Err(SpawnError::NameTaken(name)) if name == "notes"));
    let end = first.watch();
    first.stop();
    end.await;
    while system.whereis::<Note>("notes").is_some() {
        tokio::task::yield_now().await;
    }
    system.spawn_either_with(named(), Notebook::fast(), ()).await.unwrap();
}

struct Stillborn;

impl Actor for Stillborn {
    type Msg = Note;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Note>, (): ()) -> ActorResult {
        Err("no".into())
    }
}

#[tokio::test]
async fn a_failed_start_returns_an_error_and_frees_the_name() {
    let system = crate::builder("test").start();
    let named = SpawnOptions { name: Some("stillborn".into()), ..SpawnOptions::default() };
    let failed = system.spawn_either_with(named, Stillborn, ()).await;
    assert!(matches!(failed, Err(SpawnError::Failed(_))));
    assert!(system.whereis::<Note>("stillborn").is_none());
    assert_eq!(system.top_level_actors(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_timer_fires_once_and_an_interval_until_it_is_cancelled() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let _once = system.send_after(Duration::from_millis(150), &notebook, Note::Write(100));
    let mut number = 0;
    let often = system.send_interval(Duration::from_millis(100), &notebook, move || {
        number += 1;
        Note::Write(number)
    });
    tokio::time::sleep(Duration::from_millis(350)).await;
    often.cancel();
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(notebook.ask(Note::Read).await.unwrap(), vec![1, 100, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_timer_sends_nothing_and_a_timer_ends_with_its_actor() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let cancelled = system.send_after(Duration::from_secs(1), &notebook, Note::Write(1));
    let orphan = system.send_after(Duration::from_secs(3600), &notebook, Note::Write(2));
    cancelled.cancel();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(notebook.ask(Note::Read).await.unwrap(), Vec::<u64>::new());
    notebook.stop();
    while !orphan.is_finished() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_stops_actors_of_one_type_together_and_kills_late_ones() {
    let system = crate::builder("test").start();
    let first = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let stuck = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let last = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let _never = tokio::spawn({
        let stuck = stuck.clone();
        async move { stuck.ask_within(Duration::from_secs(600), Note::Hold).await }
    });
    while stuck.depth() != Some(0) {
        tokio::task::yield_now().await;
    }
    tokio::task::yield_now().await;
    let (order, mut ended) = mpsc::unbounded_channel();
    for (name, address) in [("first", &first), ("stuck", &stuck), ("last", &last)] {
        let (order, end) = (order.clone(), address.watch());
        tokio::spawn(async move { order.send((name, end.await)) });
    }
    let report = system.shutdown(Duration::from_secs(10)).await;
    assert_eq!((report.stopped, report.killed.len()), (2, 1));
    for _ in ["first", "last"] {
        assert_eq!(ended.recv().await.unwrap().1, Exit::Stopped);
    }
    assert_eq!(ended.recv().await.unwrap(), ("stuck", Exit::Killed));
    let late = system.spawn_either(Notebook::fast(), ()).await;
    assert!(matches!(late, Err(SpawnError::ShuttingDown(_))));
    system.stopped().await;
}

#[tokio::test(start_paused = true)]
async fn an_ask_expires_after_the_actor_that_took_it_has_ended() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    // The actor takes the request and passes the reply on. Then it ends, and no answer is sent.
    let (hand_on, handed) = tokio::sync::oneshot::channel();
    let within = Duration::from_secs(30);
    let asking = tokio::spawn({
        let notebook = notebook.clone();
        async move { notebook.ask_within(within, |reply| Note::HandOn(hand_on, reply)).await }
    });
    let reply: Reply<()> = handed.await.unwrap();
    let asked = Instant::now();
    let end = notebook.watch();
    notebook.stop();
    end.await;
    assert_eq!(asking.await.unwrap(), Err(AskError::TimedOut(within)));
    assert_eq!(asked.elapsed(), within);
    assert!(reply.is_cancelled());
}

#[tokio::test(start_paused = true)]
async fn a_reply_that_was_passed_on_can_answer_after_its_actor_has_ended() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let (hand_on, handed) = tokio::sync::oneshot::channel();
    let asking = tokio::spawn({
        let notebook = notebook.clone();
        async move { notebook.ask(|reply| Note::HandOn(hand_on, reply)).await }
    });
    let reply: Reply<()> = handed.await.unwrap();
    let end = notebook.watch();
    notebook.stop();
    end.await;
    reply.send(());
    assert_eq!(asking.await.unwrap(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_started_by_an_actor_continues_after_its_end() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let other = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    other.tell(Note::ShutDown).await.unwrap();
    system.stopped().await;
    assert!(notebook.is_gone() && other.is_gone());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_tells_casts_and_cancelled_tells_all_permits_are_released() {
    let system = crate::builder("test").start();
    let notebook = system.spawn_either(Notebook::fast(), ()).await.unwrap();
    let producers: Vec<_> = (0..8)
        .map(|_| {
            let notebook = notebook.clone();
            tokio::spawn(async move {
                let mut sent = 0;
                for number in 0..10_000 {
                    if number % 5 == 0 {
                        let told = notebook.tell(Note::Write(number));
                        if tokio::time::timeout(Duration::ZERO, told).await.is_ok() {
                            sent += 1;
                        }
                    } else {
                        notebook.tell(Note::Write(number)).await.unwrap();
                        sent += 1;
                    }
                }
                sent
            })
        })
        .collect();
    let mut sent = 0;
    for producer in producers {
        sent += producer.await.unwrap();
    }
    let read = notebook.ask_within(Duration::from_secs(60), Note::Read).await.unwrap();
    assert_eq!(read.len(), sent);
    assert_eq!(notebook.depth(), Some(0));
}
