//! Drains and kills, weak addresses, recipients, and asks from threads.

use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Exit, Message, Recipient, Reply, System, TellError};

use crate::scripted::{Do, Log, SECOND, capacity, code, in_time, note};

#[tokio::test(start_paused = true)]
async fn a_drain_refuses_new_and_waiting_senders_and_handles_the_accepted_messages() {
    let log = Log::default();
    let actor = System::new("test").start_with(capacity(2), log.actor()).await.unwrap();
    for _ in 0..3 {
        actor.tell(Do::Work(SECOND)).await.unwrap();
    }
    let ended = actor.watch();
    let (waiting, _) = tokio::join!(biased; actor.tell(note("waits")), async { actor.drain() });
    assert!(matches!(waiting, Err(TellError::Closed(_))));
    assert_eq!(actor.ask(Do::Ping).await, Err(AskError::Closed));
    assert_eq!((ended.await, log.count("worked")), (Exit::Stopped, 3));
}

#[tokio::test(start_paused = true)]
async fn a_kill_interrupts_the_handler_and_runs_no_hook() {
    let log = Log::default();
    let goodbyes = log.clone();
    let actor = log.actor().on_stopped(code!(|_| goodbyes.write("stopped")));
    let actor = System::new("test").start(actor).await.unwrap();
    actor.tell(Do::Work(10 * SECOND)).await.unwrap();
    sleep(SECOND).await;
    let ended = actor.watch();
    let (unread, _) = tokio::join!(biased; actor.ask(Do::Ping), async { actor.kill() });
    assert_eq!((unread, ended.await, log.lines()), (Err(AskError::Closed), Exit::Killed, vec![]));
}

/// An actor that lives as long as its addresses.
struct Handle(Log);

impl Actor for Handle {
    type Message = Do;
    const STOPS_WITH_LAST_ADDRESS: bool = true;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        context.send_interval(3600 * SECOND, || note("tick"));
        Ok(())
    }

    async fn handle(&mut self, _: Do, _: &mut Context<Self>) -> ActorResult {
        self.0.write("handled");
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_stops_with_its_last_address_drains_first() {
    let log = Log::default();
    let first = System::new("test").start(Handle(log.clone())).await.unwrap();
    let (weak, ended) = (first.downgrade(), first.watch());
    let last = weak.upgrade().unwrap();
    drop(first);
    sleep(SECOND).await;
    (0..3).for_each(|_| last.try_tell(note("line")).unwrap());
    drop(last);
    assert!(weak.upgrade().is_none());
    assert_eq!((in_time(ended).await, log.count("handled")), (Exit::Stopped, 3));
}

#[tokio::test(start_paused = true)]
async fn another_actor_outlives_its_addresses() {
    let weak = System::new("test").start(Log::default().actor()).await.unwrap().downgrade();
    sleep(SECOND).await;
    let actor = weak.upgrade().unwrap();
    actor.stop();
    actor.until_gone().await;
    assert!(weak.upgrade().is_none());
}

#[derive(Message)]
struct Paid(u64);

#[derive(Message)]
struct Check(Reply<()>);

#[tokio::test(start_paused = true)]
async fn a_recipient_tells_asks_and_watches_an_actor_of_another_type() {
    let log = Log::default();
    let actor = System::new("test").start(log.actor()).await.unwrap();
    let paid = actor.recipient(|Paid(cents)| note(cents));
    let check = actor.recipient(|Check(reply)| Do::Ping(reply));
    paid.tell(Paid(1)).await.unwrap();
    Recipient::from(actor.clone()).try_tell(note(2)).unwrap();
    assert_eq!((check.ask(Check).await, log.lines()), (Ok(()), vec!["1".into(), "2".into()]));
    let ended = paid.watch();
    actor.stop();
    assert_eq!(ended.await, Exit::Stopped);
    assert!(matches!(paid.tell(Paid(3)).await, Err(TellError::Closed(()))));
    assert_eq!(check.ask(Check).await, Err(AskError::Closed));
}

#[tokio::test]
async fn a_thread_outside_the_runtime_can_block_on_an_ask() {
    let actor = System::new("test").start(Log::default().actor()).await.unwrap();
    let (answer, answered) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || answer.send(actor.blocking_ask(Do::Ping)));
    assert_eq!(answered.await.unwrap(), Ok(()));
}
