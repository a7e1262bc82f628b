//! The work that a singleton finishes when its node leaves.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Address, Message, Reply};

use crate::cluster::{Cluster, Member, SECOND};

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    /// Keeps the mailbox busy with a stream and an interval.
    Feed,
    Work(Duration),
    /// Answered after piped work.
    Fetch(Duration, Reply<u32>),
    Count(Reply<u32>),
}

#[derive(Default)]
struct Gateway(u32);

impl Actor for Gateway {
    type Message = Job;

    async fn handle(&mut self, job: Job, context: &mut Context<Self>) -> ActorResult {
        match job {
            Job::Feed => {
                context.attach(futures_util::stream::repeat(()), |_| Job::Work(SECOND / 100));
                context.send_interval(SECOND / 1000, || Job::Work(SECOND / 100));
            }
            Job::Work(time) => {
                sleep(time).await;
                self.0 += 1;
            }
            Job::Fetch(time, reply) => context.pipe_to_self(sleep(time), |()| Job::Count(reply)),
            Job::Count(reply) => reply.send(self.0),
        }
        Ok(())
    }
}

/// Starts the singleton on `holder`, and returns its address on `next`.
async fn gateway(holder: &Member, next: &Member) -> Address<Job> {
    let first = holder.owned.singleton("gateway", Gateway::default).await.unwrap();
    first.ask(Job::Count).await.unwrap();
    next.owned.singleton("gateway", Gateway::default).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_singleton_with_a_busy_stream_and_interval_moves_promptly() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    gateway(&b, &a).await.tell(Job::Feed).await.unwrap();
    sleep(SECOND).await;
    let (begun, report) = (Instant::now(), b.node.leave(30 * SECOND).await);
    assert!(report.is_clean() && begun.elapsed() < 2 * SECOND, "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_leave_finishes_piped_work_within_its_deadline_and_reports_the_rest() {
    for (seconds, fits) in [(2, true), (20, true), (500, false)] {
        let (_cluster, [a, b, _c]) = Cluster::of_three().await;
        let gateway = gateway(&b, &a).await;
        let fetch = gateway.ask_within(600 * SECOND, |it| Job::Fetch(seconds * SECOND, it));
        let (answer, report) = tokio::join!(biased; fetch, b.node.leave(120 * SECOND));
        assert_eq!((answer.is_ok(), report.is_clean()), (fits, fits), "{report}");
        assert_eq!(gateway.ask(Job::Count).await, Ok(0));
    }
}

#[tokio::test(start_paused = true)]
async fn tells_and_asks_wait_for_a_move_that_a_long_call_delays() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let gateway = gateway(&b, &a).await;
    gateway.tell(Job::Work(40 * SECOND)).await.unwrap();
    let send = async {
        sleep(2 * SECOND).await;
        for _ in 0..3 {
            gateway.tell(Job::Work(Duration::ZERO)).await.unwrap();
        }
        gateway.ask_within(60 * SECOND, Job::Count).await
    };
    let (count, report) = tokio::join!(send, b.node.leave(120 * SECOND));
    assert_eq!((count, report.is_clean()), (Ok(3), true), "{report}");
}
