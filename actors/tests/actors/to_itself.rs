//! Actors that send to themselves in their own hooks.

use std::time::Duration;

use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::time::Instant;
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, AskError, ChildOptions, Message, Myself, Reply,
    SpawnError, SpawnOptions, Strategy, Supervisor, TellError,
};
use umbel_testkit::either::Either;

const CAPACITY: usize = 4;

#[derive(Message)]
enum Work {
    Item,
    Split(u32, Reply<Result<(), &'static str>>),
    AskYourself(Duration, Reply<Result<u32, AskError>>),
    Done(Reply<u32>),
}

/// An actor that sends itself this number of items in `pre_start`, and one in `post_stop`, whose
/// result it reports.
struct Worker {
    first: u32,
    at_the_end: UnboundedSender<&'static str>,
}

async fn split(myself: &ActorRef<Work>, parts: u32) -> Result<(), &'static str> {
    for _ in 0..parts {
        myself.address().tell(Work::Item).await.map_err(|why| match why {
            TellError::Full(Work::Item) => "full",
            TellError::Restarting(Work::Item) => "restarting",
            _ => "another error",
        })?;
    }
    Ok(())
}

impl Actor for Worker {
    type Msg = Work;
    type State = u32;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Work>, (): ()) -> Result<u32, ActorProcessingErr> {
        split(&myself, self.first).await?;
        Ok(0)
    }

    async fn handle(&self, myself: ActorRef<Work>, message: Work, done: &mut u32) -> ActorResult {
        match message {
            Work::Item => *done += 1,
            Work::Split(parts, reply) => reply.send(split(&myself, parts).await),
            Work::AskYourself(within, reply) => {
                reply.send(myself.address().ask_within(within, Work::Done).await);
            }
            Work::Done(reply) => reply.send(*done),
        }
        Ok(())
    }

    async fn post_stop(&self, myself: ActorRef<Work>, _: &mut u32) -> ActorResult {
        let _ = self.at_the_end.send(split(&myself, 1).await.err().unwrap_or("sent"));
        Ok(())
    }
}

fn worker(first: u32) -> Worker {
    Worker { first, at_the_end: unbounded_channel().0 }
}

fn small() -> SpawnOptions {
    SpawnOptions { mailbox_capacity: Some(CAPACITY), ..SpawnOptions::default() }
}

#[tokio::test(start_paused = true)]
async fn a_tell_to_itself_with_a_full_mailbox_fails_at_once() {
    let system = crate::builder("test").start();
    let worker = system.spawn_either_with(small(), worker(0), ()).await.unwrap();
    let asked = Instant::now();
    assert_eq!(worker.ask(|reply| Work::Split(4, reply)).await, Ok(Ok(())));
    assert_eq!(worker.ask(Work::Done).await, Ok(4));
    assert_eq!(worker.ask(|reply| Work::Split(5, reply)).await, Ok(Err("full")));
    assert_eq!(worker.ask(Work::Done).await, Ok(8), "the messages that had room are handled");
    assert_eq!(asked.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_start_hook_that_overfills_its_own_mailbox_fails_instead_of_hanging() {
    let system = crate::builder("test").start();
    let begun = Instant::now();
    let full = system.spawn_either_with(small(), worker(4), ()).await.unwrap();
    assert_eq!(full.ask(Work::Done).await, Ok(4));
    let overfull = system.spawn_either_with(small(), worker(5), ()).await;
    assert!(matches!(overfull, Err(SpawnError::Failed(why)) if why.to_string().contains("full")));
    assert_eq!(begun.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_tell_to_itself_while_stopping_fails_and_the_actor_restarts() {
    let system = crate::builder("test").start();
    let (at_the_end, mut ends) = unbounded_channel();
    let options = ChildOptions { mailbox_capacity: Some(CAPACITY), ..ChildOptions::default() };
    let child = system.child_either_with("worker", options, move || {
        (Worker { first: 0, at_the_end: at_the_end.clone() }, ())
    });
    let address = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
    let _tree = system.supervise(tree).await.unwrap();
    let begun = Instant::now();
    assert!(address.stop());
    assert_eq!(ends.recv().await, Some("restarting"));
    assert_eq!(address.ask(Work::Done).await, Ok(0));
    assert!(begun.elapsed() < Duration::from_secs(1), "it was not killed");
}

#[tokio::test(start_paused = true)]
async fn an_ask_to_itself_fails_with_the_cause() {
    let system = crate::builder("test").start();
    let worker = system.spawn_either_with(small(), worker(0), ()).await.unwrap();
    let within = Duration::from_secs(1);
    let ask = || worker.ask(|reply| Work::AskYourself(within, reply));
    let asked = Instant::now();
    assert_eq!(ask().await, Ok(Err(AskError::AskedItself)));
    assert_eq!(asked.elapsed(), within, "another task with the reply may answer");
    // With a full mailbox, the request cannot even be sent.
    let (full, asked) = (ask(), Instant::now());
    let (answer, ()) = tokio::join!(full, async {
        tokio::task::yield_now().await;
        while worker.try_tell(Work::Item).is_ok() {}
    });
    assert_eq!(answer, Ok(Err(AskError::AskedItself)));
    assert_eq!(asked.elapsed(), within);
}
