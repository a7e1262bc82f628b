//! Tests of the invariants of the life cycle, with the actors of a user's own world.

use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;
use umbel::{Actor, ActorResult, Address, Context, Message, Reply, System};
use umbel_sims::{Fault, Faults, Outcome, Planned, World};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Message)]
enum Job {
    Sleep(Duration),
    Answer(Reply<()>),
    /// Keeps the reply without answering.
    Keep(Reply<()>),
    /// Sends three jobs of this length.
    Pass(Address<Job>, Duration),
    /// Starts a child and a timer.
    Grow,
}

#[derive(Default)]
struct Worker(Vec<Reply<()>>);

impl Actor for Worker {
    type Message = Job;

    async fn handle(&mut self, job: Job, context: &mut Context<Self>) -> ActorResult {
        match job {
            Job::Sleep(time) => sleep(time).await,
            Job::Answer(reply) => {
                sleep(Duration::from_millis(20)).await;
                reply.send(());
            }
            Job::Keep(reply) => self.0.push(reply),
            Job::Pass(to, time) => {
                for _ in 0..3 {
                    to.tell(Job::Sleep(time)).await?;
                }
            }
            Job::Grow => {
                context.start(Worker::default()).await?;
                context.send_after(HOUR, Job::Grow);
            }
        }
        Ok(())
    }
}

async fn worker(system: &System) -> Address<Job> {
    let options = umbel::actors::SpawnOptions { mailbox_capacity: Some(1), ..Default::default() };
    system.start_with(options, Worker::default()).await.unwrap()
}

fn world() -> World {
    let world = World::new(1).strict().faults(Faults::none()).lasts(Duration::from_secs(1));
    world.settles_within(Duration::from_secs(10))
}

/// Runs a world in which a hook waits for an actor that takes `time` for each message.
fn with_wait(time: Duration) -> Outcome {
    let world = world().nodes(1, move |host| async move {
        let node = host.node().start().await?;
        let (sender, receiver) = (worker(node.system()).await, worker(node.system()).await);
        sender.tell(Job::Pass(receiver, time)).await.unwrap();
        Ok::<_, umbel_cluster::StartError>(node)
    });
    world.run_once()
}

#[test]
fn a_hook_that_waits_for_a_stuck_actor_is_found_and_one_that_waits_for_a_slow_one_is_not() {
    let (slow, stuck) = (with_wait(Duration::from_secs(5)), with_wait(HOUR));
    assert!(slow.ok && slow.sim_seconds >= 5.0, "{slow}");
    let violated: Vec<_> = stuck.violations.iter().map(|it| &*it.invariant).collect();
    assert_eq!(violated, ["waits-end"], "{stuck}");
}

#[test]
fn a_crash_with_unread_messages_children_and_waiting_hooks_violates_nothing() {
    let crash = Planned { at_ms: 500, fault: Fault::Kill { node: 0, down_ms: 100 } };
    let world = world().faults(Faults::Planned(vec![crash])).nodes(1, |host| async move {
        let node = host.node().start().await?;
        if host.life() == 1 {
            let (sender, receiver) = (worker(node.system()).await, worker(node.system()).await);
            sender.tell(Job::Grow).await.unwrap();
            sender.tell(Job::Pass(receiver, HOUR)).await.unwrap();
        }
        Ok::<_, umbel_cluster::StartError>(node)
    });
    let outcome = world.run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn actors_that_end_in_the_middle_of_their_work_violate_nothing() {
    let world = world().nodes(1, |host| async move { host.node().start().await });
    let world = world.workload(|_, node| async move {
        for end in [Address::drain, Address::stop, Address::kill] {
            let worker = worker(node.system()).await;
            worker.tell(Job::Grow).await.unwrap();
            let ending = async {
                sleep(Duration::from_millis(10)).await;
                end(&worker);
                worker.until_gone().await;
            };
            let (kept, answered) = (worker.ask(Job::Keep), || worker.ask(Job::Answer));
            let _ = tokio::join!(biased; kept, answered(), answered(), ending);
        }
        Ok::<_, Infallible>(())
    });
    let outcome = world.run_once();
    assert!(outcome.ok, "{outcome}");
}
