//! Drops of a child's state, error or declaration do not harm other actors.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
};

use ractor::{Actor, ActorProcessingErr, ActorRef, Message};
use tokio::time::timeout;
use umbel_supervision::{ChildError, ChildSpec, ChildState, Strategy, Supervisor};

use crate::fixture::{SECOND, cell_of, until, until_state};

/// Panics when it is dropped or printed.
struct Bomb;

impl Drop for Bomb {
    fn drop(&mut self) {
        panic!("dropped");
    }
}

impl fmt::Debug for Bomb {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("printed");
    }
}

impl fmt::Display for Bomb {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        panic!("printed");
    }
}

impl std::error::Error for Bomb {}

/// An actor with a state of any type. It fails when it receives a message.
struct Owner<S>(std::marker::PhantomData<fn() -> S>);

struct Fail;

impl Message for Fail {}

impl<S: ractor::State> Actor for Owner<S> {
    type Msg = Fail;
    type State = S;
    type Arguments = S;

    async fn pre_start(&self, _: ActorRef<Fail>, state: S) -> Result<S, ActorProcessingErr> {
        Ok(state)
    }

    async fn handle(
        &self,
        _: ActorRef<Fail>,
        _: Fail,
        _: &mut S,
    ) -> Result<(), ActorProcessingErr> {
        Err(Bomb.into())
    }
}

/// Declares an [`Owner`] and counts its starts.
fn owner<S: ractor::State>(
    name: &str,
    starts: &Arc<AtomicUsize>,
    state: impl Fn() -> S + Send + Sync + 'static,
) -> ChildSpec {
    let starts = starts.clone();
    ChildSpec::actor(name, move || {
        starts.fetch_add(1, Ordering::SeqCst);
        (Owner(std::marker::PhantomData), state())
    })
}

#[tokio::test]
async fn when_the_state_or_error_of_a_child_panics_only_that_child_is_restarted() {
    let (siblings, starts) = (Arc::default(), Arc::default());
    let tree = Supervisor::new("tree", Strategy::OneForOne)
        .intensity(10, SECOND)
        .child(owner("sibling", &siblings, || ()))
        .child(owner("bomb", &starts, || Bomb))
        .start()
        .await
        .unwrap();
    for round in 1..6 {
        let bomb = cell_of(&tree, "bomb").await;
        match round % 3 {
            0 => bomb.stop(None),
            1 => bomb.kill(),
            _ => bomb.send_message(Fail).unwrap(),
        }
        until("it is restarted", async || starts.load(Ordering::SeqCst) > round).await;
    }
    assert_eq!(siblings.load(Ordering::SeqCst), 1);
    tree.stop().await;
}

#[tokio::test]
async fn when_the_drop_of_a_declaration_panics_the_supervisor_keeps_running() {
    let tree = Supervisor::dynamic("tree").start().await.unwrap();
    let child = |name| {
        let bomb = Bomb;
        owner(name, &Arc::default(), move || {
            let _owned = &bomb;
        })
    };
    for name in ["one", "two", "three"] {
        tree.start_child(child(name)).await.unwrap();
    }
    tree.terminate_child("one").await.unwrap();
    let again = tree.start_child(child("two")).await;
    assert!(matches!(again, Err(ChildError::AlreadyPresent { .. })));
    assert_eq!(tree.which_children().await.unwrap().len(), 2);
    tree.stop().await;
}

#[tokio::test]
async fn when_the_drop_of_a_cancelled_start_panics_the_child_still_counts_as_stopped() {
    let tree = Supervisor::dynamic("tree").start().await.unwrap();
    let hangs = ChildSpec::new("hangs", |_| async {
        let _bomb = Bomb;
        std::future::pending().await
    });
    let starting = {
        let tree = tree.clone();
        tokio::spawn(async move { tree.start_child(hangs).await })
    };
    until_state(&tree, "hangs", ChildState::Starting).await;
    timeout(60 * SECOND, tree.terminate_child("hangs")).await.unwrap().unwrap();
    assert!(matches!(starting.await.unwrap(), Err(ChildError::Cancelled { .. })));
    tree.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_slow_drop_of_a_childs_state_delays_only_its_own_next_start() {
    /// Blocks in its drop until the test permits it.
    struct Slow(Arc<std::sync::Mutex<mpsc::Receiver<()>>>);

    impl Drop for Slow {
        fn drop(&mut self) {
            // Returns an error when the test has ended.
            let _ = self.0.lock().unwrap().recv();
        }
    }

    let (siblings, starts) = (Arc::default(), Arc::default());
    let (drop_it, may_drop) = mpsc::channel();
    let may_drop = Arc::new(std::sync::Mutex::new(may_drop));
    let tree = Supervisor::new("tree", Strategy::OneForOne)
        .intensity(10, SECOND)
        .child(owner("sibling", &siblings, || ()))
        .child(owner("slow", &starts, move || Slow(may_drop.clone())))
        .start()
        .await
        .unwrap();
    cell_of(&tree, "slow").await.stop(None);
    until("the supervisor has processed its end", async || {
        tree.which_children().await.unwrap()[1].actor.is_none()
    })
    .await;
    cell_of(&tree, "sibling").await.send_message(Fail).unwrap();
    until("its sibling is restarted", async || siblings.load(Ordering::SeqCst) == 2).await;
    assert_eq!(
        starts.load(Ordering::SeqCst),
        1,
        "the state of its last incarnation is not dropped yet"
    );
    drop_it.send(()).unwrap();
    until("it is restarted", async || starts.load(Ordering::SeqCst) == 2).await;
    drop(drop_it);
    tree.stop().await;
}
