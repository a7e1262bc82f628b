//! An actor is present from the first line of its start hook.

use tokio::sync::oneshot;
use tokio::time::sleep;
use umbel_actors::{Backoff, DeadLetterReason, Exit, Strategy, Supervisor, System};

use crate::scripted::{Do, Log, SECOND, capacity, code, in_time, note, settle};

#[tokio::test(start_paused = true)]
async fn a_child_can_tell_its_parent_while_both_are_starting() {
    let log = Log::default();
    let child = log.actor();
    let parent = log.actor().on_started(code!(|context| {
        let parent = context.address().clone();
        context.start(child.on_started(code!(|_| parent.tell(note("ready")).await?))).await?
    }));
    settle(&in_time(System::new("test").start(parent)).await.unwrap()).await;
    assert_eq!(log.lines(), ["ready"]);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_overfills_the_mailbox_of_its_starting_parent_gets_an_error() {
    let log = Log::default();
    let child = log.actor();
    let parent = log.actor().on_started(code!(|context| {
        let parent = context.address().clone();
        let twice = child.on_started(code!(|_| for _ in 0..2 {
            parent.tell(note("ready")).await?;
        }));
        context.start(twice).await?
    }));
    let why = in_time(System::new("test").start_with(capacity(1), parent)).await.unwrap_err();
    assert!(format!("{why:?}").contains("no room"), "{why:?}");
}

#[tokio::test(start_paused = true)]
async fn a_tell_in_started_to_a_later_sibling_is_kept_for_it() {
    let (system, log) = (System::new("test"), Log::default());
    let boss = system.supervised("boss", log.maker());
    let (address, make) = (boss.handle().clone(), log.maker());
    let to = address.clone();
    let worker = system.supervised("worker", move || {
        let boss = to.clone();
        make().on_started(code!(|_| for line in ["one", "two"] {
            boss.tell(note(line)).await?;
        }))
    });
    let tree = Supervisor::new("tree", Strategy::OneForOne).child(worker).child(boss);
    in_time(system.supervise(tree)).await.unwrap();
    settle(&address).await;
    assert_eq!(log.lines(), ["one", "two"]);
}

#[tokio::test(start_paused = true)]
async fn a_starting_actor_gets_tells_and_its_timers_and_a_watch_waits_for_its_end() {
    let (system, log, (publish, published)) =
        (System::new("test"), Log::default(), oneshot::channel());
    let slow = log.actor().on_started(code!(|context| {
        context.send_after(SECOND, note("timer"));
        publish.send(context.address().clone()).unwrap();
        sleep(2 * SECOND).await
    }));
    let (started, ended) = tokio::join!(system.start(slow), async {
        let starting = published.await.unwrap();
        starting.try_tell(note("greeting")).unwrap();
        Some(starting.watch())
    });
    let actor = started.unwrap();
    settle(&actor).await;
    assert_eq!(log.lines(), ["greeting", "timer"]);
    actor.stop();
    assert_eq!(ended.unwrap().await, Exit::Stopped);
}

#[tokio::test(start_paused = true)]
async fn when_a_start_fails_its_messages_are_dead_letters_and_its_error_is_not_called_a_panic() {
    let system = System::new("test");
    let mut letters = system.dead_letters();
    let doomed = Log::default().actor().on_started(code!(|context| {
        context.address().tell(note("lost")).await?;
        return Err("no disk".into());
    }));
    let why = system.start(doomed).await.unwrap_err();
    assert_eq!(format!("{why:?}"), "the actor failed to start: no disk");
    let letter = letters.try_recv().unwrap();
    assert_eq!(
        (letter.count, letter.why),
        (1, DeadLetterReason::Unread(Exit::Failed("no disk".into())))
    );
}

#[tokio::test(start_paused = true)]
async fn during_a_back_off_a_watch_waits_for_the_next_incarnation() {
    let system = System::new("test");
    let child = system.supervised("it", Log::default().maker()).backoff(Backoff::constant(SECOND));
    let actor = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    let first = actor.watch();
    actor.tell(Do::Fail).await.unwrap();
    first.await;
    let second = actor.watch();
    settle(&actor).await;
    actor.stop();
    assert_eq!(second.await, Exit::Stopped);
}
