//! Actors whose state is `self`: their hooks, their context, and when a stop takes effect.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::{Semaphore, mpsc};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{
    AskError, Exit, Message, Reply, SpawnError, SpawnOptions, Strategy, Supervisor, System,
};

/// An actor that reports what happens to it.
struct Worker {
    log: mpsc::UnboundedSender<String>,
    /// A permit for each [`Work::Wait`] that may end.
    gate: Arc<Semaphore>,
    handled: u32,
}

#[derive(Message)]
enum Work {
    Count(Reply<u32>),
    Wait,
    Stop,
    Fail,
    Tick,
    StartTicking(Reply<()>),
    StartChild(Reply<umbel_actors::Address<Work>>),
    Ended(Exit),
    Sum(u32, u32),
    Summed(u32),
}

impl Worker {
    fn new() -> (Self, mpsc::UnboundedReceiver<String>, Arc<Semaphore>) {
        let (log, events) = mpsc::unbounded_channel();
        let gate = Arc::new(Semaphore::new(0));
        (Self { log, gate: gate.clone(), handled: 0 }, events, gate)
    }

    fn again(&self) -> Self {
        Self { log: self.log.clone(), gate: self.gate.clone(), handled: 0 }
    }

    fn note(&self, event: impl Into<String>) {
        // The test may have ended.
        let _ = self.log.send(event.into());
    }
}

impl Actor for Worker {
    type Message = Work;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.note("started");
        Ok(())
    }

    async fn handle(&mut self, work: Work, context: &mut Context<Self>) -> ActorResult {
        self.handled += 1;
        match work {
            Work::Count(reply) => reply.send(self.handled),
            Work::Wait => {
                self.note("waits");
                self.gate.acquire().await?.forget();
            }
            Work::Stop => context.stop(),
            Work::Fail => return Err("out of paper".into()),
            Work::Tick => self.note("tick"),
            Work::StartTicking(reply) => {
                context.send_interval(Duration::from_millis(5), || Work::Tick);
                reply.send(());
            }
            Work::StartChild(reply) => {
                let child = context.start(self.again()).await?;
                context.watch(&child, Work::Ended);
                reply.send(child);
            }
            Work::Ended(exit) => self.note(exit.to_string()),
            Work::Sum(one, other) => context.pipe_to_self(async move { one + other }, Work::Summed),
            Work::Summed(sum) => self.note(sum.to_string()),
        }
        Ok(())
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.note(format!("stopped after {}", self.handled));
        Ok(())
    }
}

/// Returns the next event that is not a tick.
async fn next(events: &mut mpsc::UnboundedReceiver<String>) -> String {
    loop {
        let event = events.recv().await.expect("the actor's log stays open");
        if event != "tick" {
            return event;
        }
    }
}

#[tokio::test]
async fn an_actor_that_stops_itself_handles_no_further_message() {
    let (worker, mut events, _) = Worker::new();
    let system = System::new("test");
    let worker = system.start(worker).await.unwrap();
    let ended = worker.watch();
    // On one thread, the actor runs only after all of these are in its mailbox.
    for work in [Work::Tick, Work::Stop, Work::Tick, Work::Tick] {
        worker.try_tell(work).unwrap();
    }
    assert_eq!(ended.await, Exit::Stopped);
    assert_eq!(next(&mut events).await, "started");
    assert_eq!(next(&mut events).await, "stopped after 2");
}

#[tokio::test]
async fn a_stop_takes_effect_after_the_current_message_and_a_drain_after_the_mailbox() {
    let stops = [("address", 1), ("cell", 1), ("drain", 4), ("supervisor", 4), ("system", 4)];
    for (stop, handled) in stops {
        let (worker, mut events, gate) = Worker::new();
        let system = System::new("test");
        let child = system.supervised("worker", move || worker.again());
        let address = child.handle().clone();
        let tree = system.supervise(Supervisor::new("tree", Strategy::OneForOne)).await.unwrap();
        let cell = tree.start_child(child).await.unwrap();
        address.try_tell(Work::Wait).unwrap();
        assert_eq!(next(&mut events).await, "started");
        assert_eq!(next(&mut events).await, "waits");
        for _ in 0..3 {
            address.try_tell(Work::Tick).unwrap();
        }
        let stopping = {
            let (system, address) = (system.clone(), address.clone());
            tokio::spawn(async move {
                match stop {
                    "address" => drop(address.stop()),
                    "cell" => cell.stop(None),
                    "drain" => drop(address.drain()),
                    "supervisor" => drop(tree.terminate_child("worker").await),
                    _ => drop(system.shutdown(Duration::from_secs(60)).await),
                }
            })
        };
        // The tests run on one thread, so this is enough for the request to arrive.
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        gate.add_permits(1);
        assert_eq!(next(&mut events).await, format!("stopped after {handled}"), "{stop}");
        stopping.await.unwrap();
    }
}

#[tokio::test]
async fn a_stop_while_a_batch_yields_takes_effect_before_the_next_message() {
    let (worker, mut events, _) = Worker::new();
    let worker = System::new("test").start(worker).await.unwrap();
    let caller = tokio::spawn(async move {
        // After these answers the actor yields to their callers, within its batch.
        futures_util::future::try_join_all((0..8).map(|_| worker.ask(Work::Count))).await.unwrap();
        worker.try_tell(Work::Tick).unwrap();
        worker.stop();
    });
    caller.await.unwrap();
    assert_eq!([next(&mut events).await, next(&mut events).await], ["started", "stopped after 8"]);
}

#[tokio::test]
async fn after_a_drain_of_its_cell_an_actor_handles_its_mailbox_and_stops() {
    let (worker, mut events, gate) = Worker::new();
    let system = System::new("test");
    let mut letters = system.dead_letters();
    let child = system.supervised("worker", move || worker.again());
    let address = child.handle().clone();
    let tree = system.supervise(Supervisor::new("tree", Strategy::OneForOne)).await.unwrap();
    let cell = tree.start_child(child).await.unwrap();
    address.try_tell(Work::Wait).unwrap();
    while next(&mut events).await != "waits" {}
    let (answer, ()) = tokio::join!(biased; address.ask(Work::Count), async {
        address.try_tell(Work::Tick).unwrap();
        cell.drain().unwrap();
        gate.add_permits(1);
    });
    assert_eq!(answer, Ok(2));
    assert_eq!(next(&mut events).await, "stopped after 3");
    assert_eq!(letters.try_recv(), None);
}

#[tokio::test]
async fn an_idle_actor_follows_a_stop_a_drain_and_a_kill_of_its_cell() {
    for (end, exit) in [("stop", Exit::Stopped), ("drain", Exit::Stopped), ("kill", Exit::Killed)] {
        let (worker, _events, _) = Worker::new();
        let system = System::new("test");
        let child = system.supervised("worker", move || worker.again());
        let address = child.handle().clone();
        let tree = system.supervise(Supervisor::new("tree", Strategy::OneForOne)).await.unwrap();
        let cell = tree.start_child(child).await.unwrap();
        assert_eq!(address.ask(Work::Count).await, Ok(1));
        let ended = address.watch();
        match end {
            "stop" => cell.stop(None),
            "drain" => cell.drain().unwrap(),
            _ => cell.kill(),
        }
        assert_eq!(ended.await, exit, "{end}");
        assert_eq!(address.ask(Work::Count).await, Ok(1), "{end}: it was restarted");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_expires_within_a_batch_is_not_handled() {
    let (worker, _events, gate) = Worker::new();
    let worker = System::new("test").start(worker).await.unwrap();
    worker.try_tell(Work::Tick).unwrap();
    worker.try_tell(Work::Wait).unwrap();
    let within = Duration::from_secs(1);
    assert_eq!(worker.ask_within(within, Work::Count).await, Err(AskError::TimedOut(within)));
    gate.add_permits(1);
    assert_eq!(worker.ask(Work::Count).await, Ok(3));
}

#[tokio::test]
async fn a_supervised_actor_starts_anew_after_an_error() {
    let (worker, mut events, _) = Worker::new();
    let system = System::new("test");
    let child = system.supervised("worker", move || worker.again());
    let address = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    assert_eq!(address.ask(Work::Count).await.unwrap(), 1);
    assert_eq!(address.ask(Work::Count).await.unwrap(), 2);
    let ended = address.watch();
    address.tell(Work::Fail).await.unwrap();
    assert_eq!(ended.await, Exit::Failed("out of paper".into()));
    assert_eq!(address.ask(Work::Count).await.unwrap(), 1, "the state is a new one");
    assert_eq!([next(&mut events).await, next(&mut events).await], ["started", "started"]);
}

#[tokio::test]
async fn a_timer_ends_with_the_incarnation_whose_handler_started_it() {
    let (worker, mut events, _) = Worker::new();
    let system = System::new("test");
    let child = system.supervised("worker", move || worker.again());
    let address = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    address.ask(Work::StartTicking).await.unwrap();
    while events.recv().await.unwrap() != "tick" {}
    address.tell(Work::Fail).await.unwrap();
    while events.recv().await.unwrap() != "started" {}
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(address.ask(Work::Count).await.unwrap(), 1, "no tick came");
}

#[tokio::test]
async fn children_stop_before_their_parent_and_their_end_is_reported() {
    let (worker, mut events, _) = Worker::new();
    let system = System::new("test");
    let parent = system.start(worker).await.unwrap();
    let first = parent.ask(Work::StartChild).await.unwrap();
    let second = parent.ask(Work::StartChild).await.unwrap();
    for _ in 0..3 {
        assert_eq!(next(&mut events).await, "started");
    }
    first.tell(Work::Fail).await.unwrap();
    assert_eq!(next(&mut events).await, "failed: out of paper");
    parent.stop();
    assert_eq!(next(&mut events).await, "stopped after 0", "the second child");
    assert_eq!(next(&mut events).await, "stopped after 3", "the parent");
    assert!(matches!(second.ask(Work::Count).await, Err(AskError::Closed)));
}

#[tokio::test]
async fn a_child_handles_no_further_message_when_its_parent_stops() {
    let (worker, mut events, gate) = Worker::new();
    let parent = System::new("test").start(worker).await.unwrap();
    let child = parent.ask(Work::StartChild).await.unwrap();
    child.try_tell(Work::Wait).unwrap();
    while next(&mut events).await != "waits" {}
    for _ in 0..3 {
        child.try_tell(Work::Tick).unwrap();
    }
    parent.stop();
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    gate.add_permits(1);
    assert_eq!(next(&mut events).await, "stopped after 1", "the child");
    assert_eq!(next(&mut events).await, "stopped after 1", "the parent");
}

#[tokio::test(start_paused = true)]
async fn a_child_is_killed_if_its_parent_fails_or_if_it_does_not_stop_in_time() {
    for end in [Work::Fail, Work::Stop] {
        let (worker, mut events, _) = Worker::new();
        let parent = System::new("test").start(worker).await.unwrap();
        let child = parent.ask(Work::StartChild).await.unwrap();
        child.try_tell(Work::Wait).unwrap();
        while next(&mut events).await != "waits" {}
        let ended = child.watch();
        parent.try_tell(end).unwrap();
        assert_eq!(ended.await, Exit::Killed);
    }
}

#[tokio::test]
async fn work_beside_the_actor_sends_its_result_as_a_message() {
    let (worker, mut events, _) = Worker::new();
    let worker = System::new("test").start(worker).await.unwrap();
    worker.tell(Work::Sum(40, 2)).await.unwrap();
    assert_eq!([next(&mut events).await, next(&mut events).await], ["started", "42"]);
}

#[derive(Message)]
enum Nothing {}

/// An actor that does not start until its third attempt.
struct Reluctant(Arc<AtomicU32>);

impl Actor for Reluctant {
    type Message = Nothing;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        match self.0.fetch_add(1, Ordering::Relaxed) {
            0 | 1 => Err("not yet".into()),
            _ => Ok(()),
        }
    }

    async fn handle(&mut self, message: Nothing, _: &mut Context<Self>) -> ActorResult {
        match message {}
    }
}

#[tokio::test]
async fn an_error_in_started_is_returned_and_frees_the_name() {
    let system = System::new("test");
    let attempts = Arc::new(AtomicU32::new(0));
    let options = || SpawnOptions { name: Some("it".into()), ..SpawnOptions::default() };
    for _ in 0..2 {
        let why = system.start_with(options(), Reluctant(attempts.clone())).await.unwrap_err();
        assert!(matches!(why, SpawnError::Failed(_)), "{why}");
    }
    system.start_with(options(), Reluctant(attempts)).await.unwrap();
    assert!(system.whereis::<Nothing>("it").is_some());
}

#[tokio::test]
async fn an_actor_without_a_name_is_called_by_its_type() {
    let started = System::new("test").start(Reluctant(Arc::new(AtomicU32::new(2)))).await.unwrap();
    assert!(started.to_string().contains("simple::Reluctant"), "{started}");
    assert!(!started.to_string().contains("Adapter"), "{started}");
}

struct Slow(mpsc::UnboundedSender<String>);

impl Actor for Slow {
    type Message = <Worker as Actor>::Message;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.0.send("starting".into())?;
        std::future::pending().await
    }

    async fn handle(&mut self, _: Self::Message, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_an_actor_that_is_still_starting() {
    let (system, (sender, mut events)) = (System::new("test"), mpsc::unbounded_channel());
    let (started, report) = tokio::join!(system.start(Slow(sender)), async {
        next(&mut events).await;
        system.shutdown(Duration::from_secs(10)).await
    });
    assert!(started.is_err());
    assert_eq!((report.killed.len(), system.top_level_actors()), (1, 0));
}
