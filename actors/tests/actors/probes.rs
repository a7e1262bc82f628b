//! Health checks of actors by their supervisor.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorRef, Address, Message, Probe, Reply, Strategy, Supervisor, SupervisorRef, System,
};
use umbel_testkit::either::Either;

#[derive(Message)]
enum Job {
    Work(Duration),
    Hang,
    Done(Reply<()>),
}

struct Worker;

impl Actor for Worker {
    type Msg = Job;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Job>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Job>, job: Job, (): &mut ()) -> ActorResult {
        match job {
            Job::Work(time) => sleep(time).await,
            Job::Hang => pending().await,
            Job::Done(reply) => reply.send(()),
        }
        Ok(())
    }
}

async fn worker(system: &System, probe: Option<Probe>) -> (SupervisorRef, Address<Job>) {
    let mut child = system.child_either("worker", || (Worker, ()));
    if let Some(probe) = probe {
        child = child.probe(probe);
    }
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    (system.supervise(tree).await.unwrap(), address)
}

const PROBE: Probe = Probe::within(Duration::from_secs(2)).every(Duration::from_secs(1));

#[tokio::test(start_paused = true)]
async fn an_actor_that_hangs_is_restarted_after_the_probes_timeout() {
    let system = crate::builder("test").start();
    let (tree, address) = worker(&system, Some(PROBE)).await;
    let (begun, end) = (Instant::now(), address.watch());
    address.tell(Job::Hang).await.unwrap();
    end.await;
    let took = begun.elapsed();
    assert!((Duration::from_secs(2)..Duration::from_secs(4)).contains(&took), "{took:?}");
    address.ask(Job::Done).await.unwrap();
    let child = &tree.which_children().await.unwrap()[0];
    assert_eq!(child.restarts, 1);
    assert!(child.last_failure.as_deref().is_some_and(|why| why.contains("2s")), "{child}");
}

#[tokio::test(start_paused = true)]
async fn busy_and_idle_actors_are_not_restarted() {
    let system = crate::builder("test").start();
    let (tree, address) = worker(&system, Some(PROBE)).await;
    for _ in 0..60 {
        address.tell(Job::Work(Duration::from_millis(1_500))).await.unwrap();
    }
    address.ask_within(Duration::from_secs(100), Job::Done).await.unwrap();
    sleep(Duration::from_secs(100)).await;
    assert_eq!(tree.which_children().await.unwrap()[0].restarts, 0);
}

#[tokio::test(start_paused = true)]
async fn without_a_probe_an_actor_that_hangs_is_not_restarted() {
    let system = crate::builder("test").start();
    let (tree, address) = worker(&system, None).await;
    address.tell(Job::Hang).await.unwrap();
    sleep(Duration::from_secs(3600)).await;
    assert_eq!(tree.which_children().await.unwrap()[0].restarts, 0);
}
