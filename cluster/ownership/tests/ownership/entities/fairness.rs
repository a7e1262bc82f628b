//! Entities whose methods compute. They advance the paused clock, and the tests count their turns.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::time::{advance, sleep};
use umbel_actors::simple::ActorResult;
use umbel_actors::{Message, Reply};
use umbel_ownership::entities::{AsyncEntity, EntityError};
use umbel_ownership::{Entities, EntityContext, EntityOptions};

use super::alone;
use crate::cluster::{Cluster, SECOND};

const TURN: Duration = Duration::from_millis(25);

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    /// Computes for this time, and appends the number.
    Solve(Duration, u64),
    SolveAndStop,
    /// Sets a timer that appends a number.
    Plan,
    /// Computes until that timer is due, and cancels it.
    SolveAndCancel,
    /// Sets an interval that computes without a pause.
    Repeat,
    /// Does the same with a timer that sets itself.
    Again,
    /// Tells another entity so many jobs.
    Delegate(u64, u64, Reply<()>),
    Read(Reply<Vec<u64>>),
}

#[derive(Serialize, Deserialize)]
struct Solver(Vec<u64>);

/// The number of turns that have computed on one node.
#[derive(Clone, Default)]
struct Turns(Arc<AtomicU64>);

impl Turns {
    fn compute(&self, time: Duration) {
        self.0.fetch_add(1, Relaxed);
        advance(time).now_or_never();
    }

    fn count(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn options(&self) -> EntityOptions<Solver> {
        EntityOptions::with_resources(self.clone()).shards(1).move_states()
    }
}

impl AsyncEntity for Solver {
    type Key = u64;
    type Message = Job;
    type Resources = Turns;

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self(Vec::new()))
    }

    async fn handle(&mut self, job: Job, context: &mut EntityContext<'_, Self>) -> ActorResult {
        match job {
            Job::Solve(time, number) => {
                context.resources().compute(time);
                self.0.push(number);
            }
            Job::SolveAndStop => {
                context.resources().compute(TURN);
                context.stop();
            }
            Job::Plan => context.send_after("plan", TURN / 2, Job::Solve(TURN, 99)),
            Job::Repeat => context.send_interval("repeat", TURN, Job::Solve(TURN, 0))?,
            Job::Again => {
                context.send_after("again", TURN, Job::Again);
                context.resources().compute(TURN);
            }
            Job::SolveAndCancel => {
                context.resources().compute(TURN);
                context.cancel_timer("plan");
            }
            Job::Delegate(to, count, reply) => {
                for number in 0..count {
                    context.entities().tell(to, Job::Solve(2 * TURN, number)).await?;
                }
                reply.send(());
            }
            Job::Read(reply) => reply.send(self.0.clone()),
        }
        Ok(())
    }
}

async fn read(solvers: &Entities<Solver>, key: u64) -> Vec<u64> {
    solvers.ask_within(HOUR, key, Job::Read).await.unwrap()
}

async fn tell_many(solvers: &Entities<Solver>, key: u64, count: u64) {
    for number in 0..count {
        solvers.tell(key, Job::Solve(TURN, number)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_at_most_two_turns_of_each_key_with_a_backlog() {
    let turns = Turns::default();
    let solvers = alone(turns.options()).await;
    solvers.tell(1, Job::Solve(TURN, 0)).await.unwrap();
    sleep(SECOND).await;
    for number in 1..100 {
        solvers.tell(1, Job::Solve(TURN, number)).await.unwrap();
        solvers.tell(2, Job::SolveAndStop).await.unwrap();
    }
    for key in 3..13 {
        let before = turns.count();
        read(&solvers, key).await;
        assert!(turns.count() - before <= 4, "from {before} to {}", turns.count());
    }
    assert!(turns.count() < 100);
    assert_eq!(read(&solvers, 1).await, Vec::from_iter(0..100));
    read(&solvers, 2).await;
    assert_eq!(turns.count(), 199);
}

#[tokio::test(start_paused = true)]
async fn a_backlog_moves_with_its_entity_in_a_leave() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let turns = Turns::default();
    let on_b = b.owned.entities_with("solvers", turns.options()).await.unwrap();
    tell_many(&on_b, 2, 1).await;
    read(&on_b, 2).await;
    let on_a = a.owned.entities_with("solvers", Turns::default().options()).await.unwrap();
    tell_many(&on_a, 1, 900).await;
    assert!(b.node.leave(HOUR).await.is_clean());
    assert!(turns.count() < 450, "{}", turns.count());
    assert_eq!(read(&on_a, 2).await, [0]);
    assert_eq!(read(&on_a, 1).await, Vec::from_iter(0..900));
}

#[tokio::test(start_paused = true)]
async fn the_last_node_finishes_a_backlog_before_it_leaves() {
    let (a, turns) = (Cluster::new().dev("a", &[]).await, Turns::default());
    let solvers = a.owned.entities_with("solvers", turns.options()).await.unwrap();
    read(&solvers, 1).await;
    tell_many(&solvers, 1, 300).await;
    assert!(a.node.leave(HOUR).await.is_clean());
    assert_eq!(turns.count(), 300);
}

#[tokio::test(start_paused = true)]
async fn an_entity_waits_at_a_full_queue_for_as_long_as_its_receiver_computes() {
    let solvers = alone(Turns::default().options()).await;
    solvers.ask_within(HOUR, 1, |reply| Job::Delegate(2, 3000, reply)).await.unwrap();
    assert_eq!(read(&solvers, 2).await, Vec::from_iter(0..3000));
}

#[tokio::test(start_paused = true)]
async fn the_sender_to_many_keys_that_compute_waits_although_no_queue_is_full() {
    let turns = Turns::default();
    let solvers = alone(turns.options()).await;
    read(&solvers, 0).await;
    for sent in 0..16_000 {
        solvers.tell(sent % 40, Job::Solve(SECOND / 2000, sent / 40)).await.unwrap();
        assert!(sent < turns.count() + 13_000);
    }
    for key in 0..40 {
        assert_eq!(read(&solvers, key).await, Vec::from_iter(0..400));
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_a_long_turn_has_cancelled_does_not_fire() {
    let solvers = alone(Turns::default().options()).await;
    for job in [Job::Solve(TURN, 0), Job::Plan, Job::SolveAndCancel] {
        solvers.tell(1, job).await.unwrap();
    }
    sleep(SECOND).await;
    assert_eq!(read(&solvers, 1).await, [0]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_due_behind_a_backlog_can_still_be_cancelled() {
    let solvers = alone(Turns::default().options()).await;
    read(&solvers, 1).await;
    solvers.tell(1, Job::Plan).await.unwrap();
    tell_many(&solvers, 1, 50).await;
    solvers.tell(1, Job::SolveAndCancel).await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(read(&solvers, 1).await, Vec::from_iter(0..50));
}

#[tokio::test(start_paused = true)]
async fn timers_that_compute_do_not_hold_up_the_leave_of_the_last_node() {
    let (a, turns) = (Cluster::new().dev("a", &[]).await, Turns::default());
    let solvers = a.owned.entities_with("solvers", turns.options()).await.unwrap();
    for key in 0..3 {
        solvers.tell(key, Job::Repeat).await.unwrap();
        solvers.tell(3 + key, Job::Again).await.unwrap();
    }
    sleep(2 * SECOND).await;
    let report = a.node.leave(120 * SECOND).await;
    assert!(report.is_clean() && turns.count() < 800, "{} turns: {report}", turns.count());
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_due_behind_a_backlog_ends_with_its_entity() {
    let solvers = alone(Turns::default().options()).await;
    read(&solvers, 1).await;
    solvers.tell(1, Job::Plan).await.unwrap();
    tell_many(&solvers, 1, 50).await;
    solvers.tell(1, Job::SolveAndStop).await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(read(&solvers, 1).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_due_behind_a_backlog_keeps_its_place_in_a_move() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let on_b = b.owned.entities_with("solvers", Turns::default().options()).await.unwrap();
    read(&on_b, 1).await;
    let on_a = a.owned.entities_with("solvers", Turns::default().options()).await.unwrap();
    tell_many(&on_b, 1, 2).await;
    on_b.tell(1, Job::Plan).await.unwrap();
    for number in [0, 1] {
        for _ in 0..400 {
            on_b.tell(1, Job::Solve(TURN, number)).await.unwrap();
        }
        sleep(10 * TURN).await;
    }
    assert!(b.node.leave(HOUR).await.is_clean());
    let solved = read(&on_a, 1).await;
    assert_eq!((solved.len(), solved.last()), (803, Some(&1)));
}
