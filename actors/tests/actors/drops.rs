//! Actors whose values panic or block when they are dropped or printed. Other actors must not be
//! affected.

use std::fmt;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use proptest::prelude::*;
use umbel_actors::ractor::ActorCell;
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, ChildOptions, Exit, Message, Reply, Restart,
    SpawnOptions, Supervisor, supervision,
};
use umbel_testkit::either::Either;

/// A value that panics when it is dropped.
struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("dropped");
    }
}

/// An error that panics when it is printed and when it is dropped.
struct Unprintable(Bomb);

impl fmt::Debug for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("printed");
    }
}

impl fmt::Display for Unprintable {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("printed");
    }
}

impl std::error::Error for Unprintable {}

#[derive(Message)]
enum Order {
    Ping(Reply<()>),
    Cell(Reply<ActorCell>),
    Hold(Bomb),
    Fail,
    Panic,
}

/// An actor with a bomb in its state if the field is true.
struct Holder(bool);

impl Actor for Holder {
    type Msg = Order;
    type State = Option<Bomb>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Order>,
        (): (),
    ) -> Result<Option<Bomb>, ActorProcessingErr> {
        Ok(self.0.then(|| Bomb))
    }

    async fn handle(
        &self,
        myself: ActorRef<Order>,
        order: Order,
        _: &mut Option<Bomb>,
    ) -> ActorResult {
        match order {
            Order::Ping(reply) => reply.send(()),
            Order::Cell(reply) => reply.send(myself.get_cell()),
            Order::Hold(bomb) => std::mem::forget(bomb),
            Order::Fail => return Err(Unprintable(Bomb).into()),
            Order::Panic => std::panic::panic_any(Bomb),
        }
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum End {
    Stop,
    Kill,
    Fail,
    Panic,
}

/// The values that an actor drops, and how it ends.
#[derive(Clone, Debug)]
struct Case {
    end: End,
    in_state: bool,
    unread: usize,
    keep_unread: bool,
    in_a_row: bool,
    is_supervised: bool,
}

fn cases() -> impl Strategy<Value = Case> {
    let end = prop_oneof![Just(End::Stop), Just(End::Kill), Just(End::Fail), Just(End::Panic)];
    (end, any::<bool>(), 0..4_usize, any::<[bool; 3]>()).prop_map(
        |(end, in_state, unread, [keep_unread, in_a_row, is_supervised])| Case {
            end,
            in_state,
            unread,
            keep_unread,
            in_a_row,
            is_supervised,
        },
    )
}

async fn answers(actor: &Address<Order>) {
    actor.ask_within(Duration::from_secs(60), Order::Ping).await.unwrap();
}

async fn check(case: Case) {
    let system = crate::builder("test").start();
    let throughput = case.in_a_row.then(|| 8.try_into().unwrap());
    let bystander = system.spawn_either(Holder(false), ()).await.unwrap();
    let sibling = system.child_either("sibling", || (Holder(false), ()));
    let tree = Supervisor::new("tree", supervision::Strategy::OneForOne);
    let (next_to, tree, holder) = if case.is_supervised {
        let options =
            ChildOptions { keep_unread: case.keep_unread, throughput, ..ChildOptions::default() };
        let in_state = case.in_state;
        let child = system.child_either_with("holder", options, move || (Holder(in_state), ()));
        let (next_to, holder) = (sibling.handle().clone(), child.handle().clone());
        let tree = tree.child(sibling).child(child.restart(Restart::Temporary));
        (next_to, system.supervise(tree).await.unwrap(), holder)
    } else {
        let next_to = sibling.handle().clone();
        let tree = system.supervise(tree.child(sibling)).await.unwrap();
        let options = SpawnOptions { throughput, ..SpawnOptions::default() };
        let holder = system.spawn_either_with(options, Holder(case.in_state), ()).await.unwrap();
        (next_to, tree, holder)
    };
    let cell = holder.ask(Order::Cell).await.unwrap();
    let end = holder.watch();
    // The actor runs on the same thread, so all messages are in the mailbox before it runs.
    match case.end {
        End::Fail => holder.try_tell(Order::Fail).unwrap(),
        End::Panic => holder.try_tell(Order::Panic).unwrap(),
        End::Stop | End::Kill => {}
    }
    for _ in 0..case.unread {
        holder.try_tell(Order::Hold(Bomb)).unwrap();
    }
    // A simple actor has a cell only under a supervisor.
    let has_cell = case.is_supervised || !umbel_testkit::rerun::is_active();
    match case.end {
        End::Stop if has_cell => cell.stop(None),
        End::Kill if has_cell => cell.kill(),
        End::Stop => assert!(holder.stop()),
        End::Kill => assert!(holder.kill()),
        End::Fail | End::Panic => {}
    }
    let end = end.await;
    let as_asked = match case.end {
        End::Stop => end == Exit::Stopped,
        End::Kill => end == Exit::Killed,
        End::Fail | End::Panic => matches!(end, Exit::Failed(_)),
    };
    assert!(as_asked, "{end:?}");
    answers(&bystander).await;
    answers(&next_to).await;
    assert!(tree.snapshot().await.is_ok());
    answers(&system.spawn_either(Holder(false), ()).await.unwrap()).await;
    assert!(system.shutdown(Duration::from_secs(5)).await.is_clean());
}

fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(test);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(64) })]

    #[test]
    fn an_actor_whose_values_panic_when_dropped_or_printed_harms_no_other(case in cases()) {
        run(check(case));
    }
}

#[tokio::test]
async fn when_a_subscribers_closure_panics_only_its_message_is_lost() {
    let system = crate::builder("test").start();
    let actor = system.spawn_either(Holder(false), ()).await.unwrap();
    let topic = system.topic::<u32>("numbers").unwrap();
    let forwarding = topic.forward(&actor, |number| match number {
        0 => panic!("zero"),
        _ => Order::Hold(Bomb),
    });
    let reached = [0, 1].map(|number| topic.publish(number));
    assert_eq!((reached, forwarding.lost()), ([0, 1], 1));
    answers(&actor).await;
}

/// An actor whose state is dropped only when the test allows it.
struct Slow(Mutex<Option<mpsc::Receiver<()>>>);

struct Blocks(mpsc::Receiver<()>);

impl Drop for Blocks {
    fn drop(&mut self) {
        // Fails when the test has dropped the sender.
        let _ = self.0.recv();
    }
}

impl Actor for Slow {
    type Msg = Order;
    type State = Mutex<Blocks>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Order>,
        (): (),
    ) -> Result<Mutex<Blocks>, ActorProcessingErr> {
        let until = self.0.lock().unwrap().take().unwrap();
        Ok(Mutex::new(Blocks(until)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_ends_by_its_deadline_while_a_state_is_being_dropped() {
    let system = crate::builder("test").start();
    let (drop_it, may_drop) = mpsc::channel();
    let slow = system.spawn_either(Slow(Mutex::new(Some(may_drop))), ()).await.unwrap();
    slow.stop();
    let shutdown = system.shutdown(Duration::from_millis(100));
    let report = tokio::time::timeout(Duration::from_secs(60), shutdown).await.unwrap();
    assert_eq!(report.killed.len(), 1);
    drop(drop_it);
}
