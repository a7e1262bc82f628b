//! Addresses on threads without a tokio runtime: those of a user interface, of a callback from C,
//! or of another executor.

use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::sync::Semaphore;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Message, Reply, SpawnOptions, System};

#[derive(Message)]
enum Job {
    Wait,
    Ping(Reply<u32>),
}

struct Worker(Arc<Semaphore>);

impl Actor for Worker {
    type Message = Job;

    async fn handle(&mut self, job: Job, _: &mut Context<Self>) -> ActorResult {
        match job {
            Job::Wait => self.0.acquire().await?.forget(),
            Job::Ping(reply) => reply.send(1),
        }
        Ok(())
    }
}

struct Parked(Thread);

impl Wake for Parked {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Runs a future on this thread: a minimal executor.
fn block_on<F: Future>(future: F) -> F::Output {
    let (mut future, waker) = (pin!(future), Waker::from(Arc::new(Parked(thread::current()))));
    loop {
        match future.as_mut().poll(&mut task::Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

#[test]
fn an_ask_on_a_thread_without_tokio_waits_for_room_and_expires_in_time() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let system = runtime.block_on(async { System::new("test") });
    let permits = Arc::new(Semaphore::new(0));
    let options = SpawnOptions { mailbox_capacity: Some(1), ..SpawnOptions::default() };
    let spawned = system.start_with(options, Worker(permits.clone()));
    let worker = runtime.block_on(spawned).unwrap();
    assert_eq!(block_on(worker.ask(Job::Ping)), Ok(1));
    // One message is being handled, and one fills the mailbox.
    for _ in 0..2 {
        block_on(worker.tell(Job::Wait)).unwrap();
    }
    let within = Duration::from_millis(20);
    let late = block_on(worker.ask_within(within, Job::Ping));
    assert_eq!(late, Err(AskError::NoRoom(within)));
    permits.add_permits(2);
    assert_eq!(block_on(worker.ask(Job::Ping)), Ok(1));
}
