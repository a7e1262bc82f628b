//! Addresses over restarts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, AskError, Backoff, ChildOptions, ChildSpec, Exit, Message,
    Reply, Restart, Strategy, Supervisor, TellError,
    supervision::{EventKind, Observed},
};
use umbel_testkit::either::Either;

#[derive(Message)]
enum Order {
    Incarnation(Reply<u64>),
    Crash,
    CrashOn(Reply<()>),
}

/// An actor that knows the number of its incarnation.
struct Phoenix(Arc<AtomicU64>);

impl Actor for Phoenix {
    type Msg = Order;
    type State = u64;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Order>, (): ()) -> Result<u64, ActorProcessingErr> {
        Ok(self.0.fetch_add(1, Ordering::Relaxed) + 1)
    }

    async fn handle(&self, _: ActorRef<Order>, order: Order, incarnation: &mut u64) -> ActorResult {
        match order {
            Order::Incarnation(reply) => reply.send(*incarnation),
            Order::Crash => return Err("as requested".into()),
            Order::CrashOn(_reply) => panic!("as requested"),
        }
        Ok(())
    }
}

fn phoenix() -> impl Fn() -> (Phoenix, ()) + Send + Sync + 'static {
    let incarnations = Arc::new(AtomicU64::new(0));
    move || (Phoenix(incarnations.clone()), ())
}

#[tokio::test]
async fn an_address_stays_valid_after_a_restart() {
    let system = crate::builder("test").start();
    let child = system.child_either("phoenix", phoenix());
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne)
        .intensity(10, Duration::from_secs(5))
        .child(child);
    let _tree = system.supervise(tree).await.unwrap();
    for incarnation in 1..=5 {
        assert_eq!(address.ask(Order::Incarnation).await, Ok(incarnation));
        let end = address.watch();
        address.tell(Order::Crash).await.unwrap();
        assert_eq!(end.await, Exit::Failed("as requested".into()));
    }
    assert_eq!(system.whereis::<Order>("phoenix"), Some(address));
    let report = system.shutdown(Duration::from_secs(5)).await;
    assert!(report.killed.is_empty());
}

#[tokio::test(start_paused = true)]
async fn when_a_handler_crashes_its_ask_fails_at_once_and_the_next_one_is_answered() {
    let system = crate::builder("test").start();
    let child = system.child_either("phoenix", phoenix());
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = system.supervise(tree).await.unwrap();
    let asked = tokio::time::Instant::now();
    let answer = address.ask_within(Duration::from_secs(60), Order::CrashOn).await;
    assert_eq!(answer, Err(AskError::Dropped));
    assert!(asked.elapsed() < Duration::from_secs(5));
    assert_eq!(address.ask(Order::Incarnation).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn between_two_lives_tell_waits_and_try_tell_says_so() {
    let system = crate::builder("test").start();
    let child = system
        .child_either("phoenix", phoenix())
        .backoff(Backoff::constant(Duration::from_secs(3)));
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = system.supervise(tree).await.unwrap();
    let end = address.watch();
    address.tell(Order::Crash).await.unwrap();
    end.await;
    assert!(matches!(address.try_tell(Order::Crash), Err(TellError::Restarting(_))));
    let within = Duration::from_secs(1);
    let early = address.ask_within(within, Order::Incarnation).await;
    assert_eq!(early, Err(AskError::NoRoom(within)));
    assert_eq!(address.ask(Order::Incarnation).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn during_a_back_off_an_actor_is_restarting_and_does_not_look_idle() {
    let system = crate::builder("test").start();
    let backoff = Backoff::constant(Duration::from_secs(3));
    let options = ChildOptions { mailbox_capacity: Some(7), ..ChildOptions::default() };
    let child = system.child_either_with("phoenix", options, phoenix()).backoff(backoff);
    let address = child.handle().clone();
    assert!(address.is_restarting(), "it has not started yet");
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let tree = system.supervise(tree).await.unwrap();
    assert_eq!((address.is_restarting(), address.depth()), (false, Some(0)));
    let end = address.watch();
    address.tell(Order::Crash).await.unwrap();
    end.await;
    assert!(address.is_restarting());
    assert_eq!(address.depth(), Some(7), "a mailbox that takes no messages counts as full");
    assert_eq!(address.ask(Order::Incarnation).await, Ok(2));
    assert_eq!((address.is_restarting(), address.depth()), (false, Some(0)));
    tree.terminate_child("phoenix").await.unwrap();
    assert!(address.is_restarting(), "`restart_child` can start it again");
    tree.delete_child("phoenix").await.unwrap();
    assert_eq!((address.is_gone(), address.is_restarting()), (true, false));
}

#[tokio::test]
async fn a_child_that_is_not_restarted_leaves_a_closed_address() {
    let system = crate::builder("test").start();
    let child = system.child_either("phoenix", phoenix()).restart(Restart::Temporary);
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = system.supervise(tree).await.unwrap();
    address.tell(Order::Crash).await.unwrap();
    // The second message waits until it is known that the child will not be restarted.
    let mut sent = address.tell(Order::Crash).await;
    while sent.is_ok() {
        sent = address.tell(Order::Crash).await;
    }
    assert!(matches!(sent, Err(TellError::Closed(Order::Crash))));
    assert!(address.is_gone());
}

#[tokio::test]
async fn when_a_supervisor_gives_up_its_childrens_addresses_are_closed() {
    let system = crate::builder("test").start();
    let child = system.child_either("phoenix", phoenix());
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne)
        .intensity(0, Duration::from_secs(5))
        .child(child);
    let _tree = system.supervise(tree).await.unwrap();
    address.tell(Order::Crash).await.unwrap();
    let answer = address.ask_within(Duration::from_secs(60), Order::Incarnation).await;
    assert!(matches!(answer, Err(AskError::Closed | AskError::Dropped)), "{answer:?}");
    while system.whereis::<Order>("phoenix").is_some() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_child_whose_name_is_taken_does_not_start_and_the_supervisor_reports_it() {
    let system = crate::builder("test").start();
    let first = system.child_either("phoenix", phoenix());
    let second = system.child_either("phoenix", phoenix());
    let address = second.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(second);
    let failed = system.supervise(tree).await.unwrap_err();
    let mut text = failed.to_string();
    let mut source = std::error::Error::source(&failed);
    while let Some(cause) = source {
        text = format!("{text}: {cause}");
        source = cause.source();
    }
    assert!(text.contains("phoenix") && text.contains("already registered"), "{text}");
    assert!(address.is_gone());
    drop(first);
}

#[tokio::test]
async fn supervision_events_are_received_from_the_first_start() {
    let system = crate::builder("test").start();
    let _first = system.child_either("taken", phoenix());
    let tree = Supervisor::new("tree", Strategy::OneForOne)
        .child(system.child_either("phoenix", phoenix()))
        .child(system.child_either("taken", phoenix()));
    let mut events = tree.events();
    let failed = system.supervise(tree).await;
    assert!(failed.is_err(), "the name is taken");
    let mut seen = Vec::new();
    while let Some(Observed::Event(event)) = events.next().await {
        seen.push(event.what);
    }
    let [EventKind::Started, EventKind::StartFailed { reason }, rest @ ..] = &*seen else {
        panic!("{seen:?}");
    };
    assert!(reason.contains("taken"), "{reason}");
    let stopped = EventKind::Stopped { killed: false };
    assert_eq!(rest, [stopped.clone(), stopped]);
    system.shutdown(Duration::from_secs(10)).await;
}

/// A resource that only one actor may own at a time, and that takes some time to release.
struct Owned(Arc<AtomicUsize>);

impl Drop for Owned {
    fn drop(&mut self) {
        let (_keep, nothing) = std::sync::mpsc::channel::<()>();
        let _ = nothing.recv_timeout(Duration::from_millis(20));
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[derive(Message)]
struct GiveUp;

struct Owner {
    owners: Arc<AtomicUsize>,
    incarnations: tokio::sync::mpsc::UnboundedSender<usize>,
}

impl Actor for Owner {
    type Msg = GiveUp;
    type State = Owned;
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<GiveUp>, (): ()) -> Result<Owned, ActorProcessingErr> {
        let others = self.owners.fetch_add(1, Ordering::SeqCst);
        self.incarnations.send(others).unwrap();
        Ok(Owned(self.owners.clone()))
    }

    async fn handle(&self, _: ActorRef<GiveUp>, GiveUp: GiveUp, _: &mut Owned) -> ActorResult {
        Err("as requested".into())
    }
}

// With several threads, the end of an actor can be reported before its resources are dropped.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incarnation_starts_after_everything_of_the_last_one_is_dropped() {
    let system = crate::builder("owners").start();
    let (owners, (incarnations, mut begun)) =
        (Arc::default(), tokio::sync::mpsc::unbounded_channel());
    let child = system.child_either("it", move || {
        let (owners, incarnations) = (Arc::clone(&owners), incarnations.clone());
        (Owner { owners, incarnations }, ())
    });
    let it = child.handle().clone();
    let root = Supervisor::new("root", Strategy::OneForOne);
    system.supervise(root.intensity(u32::MAX, Duration::from_secs(1)).child(child)).await.unwrap();
    for _ in 0..12 {
        assert_eq!(begun.recv().await, Some(0), "two actors own it at the same time");
        it.tell(GiveUp).await.unwrap();
    }
    system.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test]
async fn a_killed_supervisor_is_restarted_with_its_named_children() {
    let system = crate::builder("test").start();
    // The children are declared anew for each incarnation of their supervisor.
    let (inner, incarnations) = (system.clone(), phoenix());
    let incarnations = Arc::new(incarnations);
    let sub = ChildSpec::supervisor("sub", move || {
        let incarnations = incarnations.clone();
        Supervisor::new("sub", Strategy::OneForOne)
            .child(inner.child_either("phoenix", move || incarnations()))
    });
    let root = Supervisor::new("root", Strategy::OneForOne).child(sub);
    let root = system.supervise(root).await.unwrap();
    let former = system.whereis::<Order>("phoenix").unwrap();
    assert_eq!(former.ask(Order::Incarnation).await, Ok(1));

    let end = former.watch();
    root.supervisor("sub").await.unwrap().unwrap().cell().kill();
    end.await;
    let restarted = async {
        loop {
            if let Some(phoenix) = system.whereis::<Order>("phoenix")
                && phoenix != former
            {
                return phoenix;
            }
            tokio::task::yield_now().await;
        }
    };
    let phoenix = tokio::time::timeout(Duration::from_secs(60), restarted).await.unwrap();
    assert_eq!(phoenix.ask(Order::Incarnation).await, Ok(2));
}
