//! Bursts of short-lived actors. The number of ended actors that stay in memory has a bound.

use std::sync::Arc;

use futures_util::future::join_all;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Exit, Message, Reply};

/// Number of loops that start actors. With so many, actors end faster than one parent cleans up.
const LOOPS: usize = 512;
const ACTORS_PER_LOOP: usize = 12;

/// The documented bound, and the actors that are running when it is reached.
const KEPT_MAX: usize = 1024 + 2 * LOOPS;

/// An error that counts its clones. An ended actor keeps its error as long as its other memory.
#[derive(Clone, Debug, Default, Message, thiserror::Error)]
#[error("as requested")]
struct Counted(Arc<()>);

struct Job;

impl Actor for Job {
    type Message = Counted;

    async fn handle(&mut self, error: Counted, _: &mut Context<Self>) -> ActorResult {
        Err(error.into())
    }
}

/// Starts and ends actors in all loops. Returns the largest number of actors in memory.
async fn burst<F: Future<Output = Address<Counted>>>(start: impl Fn() -> F) -> usize {
    let error = Counted::default();
    let one_loop = |_| async {
        let mut most = 0;
        for _ in 0..ACTORS_PER_LOOP {
            let job = start().await;
            let end = job.watch();
            job.try_tell(error.clone()).unwrap();
            assert!(matches!(end.await, Exit::Failed(_)));
            most = most.max(Arc::strong_count(&error.0));
        }
        most
    };
    // Without tokio's budget, the loops run as fast as tasks of their own would.
    let loops = tokio::task::coop::unconstrained(join_all((0..LOOPS).map(one_loop)));
    loops.await.into_iter().max().unwrap()
}

#[tokio::test]
async fn actors_that_end_in_a_burst_are_released_during_it() {
    let system = crate::builder("test").start();
    let running =
        tokio::spawn(async move { burst(|| async { system.start(Job).await.unwrap() }).await });
    let kept = running.await.unwrap();
    assert!(kept <= KEPT_MAX, "{kept} actors in memory");
}

#[derive(Message)]
struct Burst(Reply<usize>);

struct Dispatcher;

impl Actor for Dispatcher {
    type Message = Burst;

    async fn handle(&mut self, Burst(reply): Burst, context: &mut Context<Self>) -> ActorResult {
        reply.send(burst(|| async { context.start(Job).await.unwrap() }).await);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn children_that_end_in_a_burst_are_released_while_their_parents_handler_runs() {
    let parent = crate::builder("test").start().start(Dispatcher).await.unwrap();
    let kept = parent.ask(Burst).await.unwrap();
    assert!(kept <= KEPT_MAX, "{kept} children in memory");
}
