//! Work that keeps the runtime of a node busy.

use std::hash::{DefaultHasher, Hasher};
use std::hint::black_box;
use std::time::Duration;

use tokio::task::{JoinSet, yield_now};
use tokio::time::Instant;
use umbel::{Actor, ActorResult, Context, Message, System};

use crate::Result;

/// The number of tasks that are always ready, and the work of each between two yields.
const TASKS: usize = 100_000;
const TASK_WORK: Duration = Duration::from_micros(20);

/// The number of actors whose mailboxes are always full, and the work of each message.
const ACTORS: usize = 8;
const MESSAGE_WORK: Duration = Duration::from_millis(5);

#[derive(Message)]
struct Job;

struct Cruncher {
    end: Instant,
}

impl Actor for Cruncher {
    type Message = Job;

    async fn handle(&mut self, Job: Job, _: &mut Context<Self>) -> ActorResult {
        compute(self.end.min(Instant::now() + MESSAGE_WORK));
        Ok(())
    }
}

/// Computes in actors and in tasks, and returns when the time is over.
pub(super) async fn run(system: &System, time: Duration) -> Result<()> {
    let (end, mut tasks) = (Instant::now() + time, JoinSet::new());
    let mut crunchers = Vec::new();
    for _ in 0..ACTORS {
        crunchers.push(system.start(Cruncher { end }).await?);
    }
    for cruncher in crunchers {
        tasks.spawn(
            async move { while Instant::now() < end && cruncher.tell(Job).await.is_ok() {} },
        );
    }
    for _ in 0..TASKS {
        tasks.spawn(async move {
            while Instant::now() < end {
                compute(Instant::now() + TASK_WORK);
                yield_now().await;
            }
        });
    }
    tasks.join_all().await;
    Ok(())
}

fn compute(until: Instant) {
    let mut hasher = DefaultHasher::new();
    while Instant::now() < until {
        hasher.write_u64(black_box(hasher.finish()));
    }
}
