//! A full mailbox neither loses the actor's own messages nor makes actors wait for ever.

use tokio::time::sleep;
use umbel_actors::{Address, System, TellError};

use crate::scripted::{Do, Log, SECOND, capacity, code, in_time, note, settle};

/// Keeps an actor with a capacity of one busy for ten seconds, with a full mailbox.
async fn block(actor: &Address<Do>) {
    for time in [10 * SECOND, SECOND] {
        actor.tell(Do::Work(time)).await.unwrap();
    }
    assert!(matches!(actor.try_tell(note("more")), Err(TellError::Full(_))));
}

#[tokio::test(start_paused = true)]
async fn each_timer_has_one_place_beyond_the_capacity() {
    let (system, log) = (System::new("test"), Log::default());
    let actor = log.actor().on_started(code!(|context| {
        context.send_after(SECOND, note("flush"));
        context.send_interval(SECOND, || note("tick"))
    }));
    let actor = system.start_with(capacity(1), actor).await.unwrap();
    system.send_after(SECOND, &actor, note("from outside"));
    block(&actor).await;
    sleep(5 * SECOND).await;
    assert_eq!(actor.depth(), Some(4), "the ticks do not pile up");
    sleep(10 * SECOND).await;
    assert_eq!((log.count("flush"), log.count("from outside")), (1, 1));
    assert!(log.count("tick") >= 4, "{:?}", log.lines());
}

/// Makes `from` tell `to` two lines, of which the second one needs room. The outcome goes into the log.
fn tell_twice(to: &Address<Do>, log: &Log) -> Do {
    let (to, log) = (to.clone(), log.clone());
    Do::Run(code!(|_| {
        sleep(SECOND).await;
        to.tell(note("line")).await?;
        log.write(match to.tell(note("line")).await {
            Ok(()) => "sent",
            Err(TellError::Full(_)) => "full",
            Err(_) => "another error",
        })
    }))
}

#[tokio::test(start_paused = true)]
async fn only_the_tell_that_closes_a_cycle_of_full_mailboxes_fails() {
    for size in 2..=4 {
        let (system, log, mut ring) = (System::new("test"), Log::default(), Vec::new());
        for _ in 0..size {
            ring.push(system.start_with(capacity(1), log.actor()).await.unwrap());
        }
        for (place, actor) in ring.iter().enumerate() {
            actor.tell(tell_twice(&ring[(place + 1) % size], &log)).await.unwrap();
        }
        sleep(10 * SECOND).await;
        let counts = ["full", "sent", "line"].map(|line| log.count(line));
        assert_eq!(counts, [1, size - 1, 2 * size - 1]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_full_mailboxes_waits_and_loses_nothing() {
    let (system, log) = (System::new("test"), Log::default());
    let start = || system.start_with(capacity(1), log.actor());
    let (first, middle, last) =
        (start().await.unwrap(), start().await.unwrap(), start().await.unwrap());
    block(&last).await;
    middle.tell(tell_twice(&last, &log)).await.unwrap();
    first.tell(tell_twice(&middle, &log)).await.unwrap();
    sleep(60 * SECOND).await;
    assert_eq!((log.count("sent"), log.count("line")), (2, 4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_actors_that_tell_each_other_get_through_a_burst_from_outside() {
    let (system, log) = (System::new("test"), Log::default());
    let room = system.start_with(capacity(4), log.actor()).await.unwrap();
    let session = system.start_with(capacity(4), log.actor()).await.unwrap();
    let burst = async {
        for _ in 0..5_000 {
            let (room, back) = (room.clone(), session.clone());
            let say = Do::Run(code!(|_| drop(back.tell(note("heard")).await)));
            session.tell(Do::Run(code!(|_| drop(room.tell(say).await)))).await.unwrap();
        }
        settle(&session).await;
    };
    tokio::time::timeout(60 * SECOND, burst).await.expect("the actors wait for each other");
}

#[tokio::test(start_paused = true)]
async fn tell_within_returns_its_message_at_the_deadline() {
    let actor = System::new("test").start_with(capacity(1), Log::default().actor()).await.unwrap();
    block(&actor).await;
    let late = actor.tell_within(SECOND, note("late")).await;
    assert!(matches!(late, Err(TellError::Full(Do::Note(line))) if line == "late"));
    in_time(actor.tell_within(std::time::Duration::MAX, note("in time"))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn send_to_self_passes_a_full_mailbox() {
    let log = Log::default();
    let actor = System::new("test").start_with(capacity(1), log.actor()).await.unwrap();
    let steps = code!(|context| (0..3).for_each(|step| context.send_to_self(note(step))));
    actor.tell(Do::Run(steps)).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(log.lines(), ["0", "1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn urgent_messages_go_first_and_have_a_capacity_of_their_own() {
    let log = Log::default();
    let actor = System::new("test").start_with(capacity(2), log.actor()).await.unwrap();
    for message in [Do::Work(SECOND), note("one"), note("two")] {
        actor.tell(message).await.unwrap();
    }
    ["first", "second"].into_iter().for_each(|line| actor.try_tell_urgent(note(line)).unwrap());
    assert!(matches!(actor.try_tell_urgent(note("third")), Err(TellError::Full(_))));
    settle(&actor).await;
    assert_eq!(log.lines(), ["worked", "first", "second", "one", "two"]);
}

#[tokio::test(start_paused = true)]
async fn a_goodbye_waits_for_a_full_actor_that_has_only_just_been_refused() {
    let (system, log) = (System::new("test"), Log::default());
    let sender = system.start_with(capacity(1), log.actor()).await.unwrap();
    let back = sender.clone();
    let leaving = log.actor().on_stopped(code!(|_| back.tell(note("bye")).await?));
    let leaving = system.start_with(capacity(1), leaving).await.unwrap();
    block(&leaving).await;
    let to = leaving.clone();
    sender.tell(Do::Run(code!(|_| drop(to.tell(note("refused")).await)))).await.unwrap();
    sender.tell(note("queued")).await.unwrap();
    leaving.stop();
    sleep(60 * SECOND).await;
    assert_eq!(log.lines(), ["worked", "queued", "bye"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_from_another_thread_never_fails_an_actor_that_tells_itself() {
    let system = System::new("test");
    for _ in 0..300 {
        let actor = system.start(Log::default().actor()).await.unwrap();
        let (ended, (begun, has_begun)) = (actor.watch(), tokio::sync::oneshot::channel());
        let flood = code!(|context| {
            begun.send(()).unwrap();
            (0..200).try_for_each(|_| context.address().try_tell(note("again")))?
        });
        actor.tell(Do::Run(flood)).await.unwrap();
        has_begun.await.unwrap();
        actor.drain();
        assert_eq!(ended.await, umbel_actors::Exit::Stopped);
    }
}
