//! A shutdown drains within its deadline, and reports what was lost.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, Strategy, Supervisor, System, Topic,
};

use crate::scripted::{Do, Log, SECOND, Scripted, code, in_time, note};

const MILLISECOND: Duration = Duration::from_millis(1);

/// Returns an actor that sends 100 rows to `writer` when it stops.
fn buffer(writer: &Address<Do>) -> Scripted {
    let writer = writer.clone();
    Scripted::default().on_stopped(code!(|_| for _ in 0..100 {
        writer.tell(Do::Work(MILLISECOND)).await?;
    }))
}

/// A writer of ractor's trait.
struct Writer(Log);

impl Actor for Writer {
    type Msg = Do;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Do>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(&self, _: ActorRef<Do>, _: Do, (): &mut ()) -> Result<(), ActorProcessingErr> {
        sleep(MILLISECOND).await;
        self.0.write("worked");
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_actor_of_either_kind_handles_what_a_younger_one_sends_when_it_stops() {
    for (is_simple, is_supervised) in [(true, true), (false, true), (false, false)] {
        let (system, log) = (System::new("test"), Log::default());
        if is_supervised {
            let written = log.clone();
            let writer = match is_simple {
                true => system.supervised("writer", log.maker()),
                false => system.child("writer", move || (Writer(written.clone()), ())),
            };
            let address = writer.handle().clone();
            let buffer = system.supervised("buffer", move || buffer(&address));
            let tree = Supervisor::new("tree", Strategy::RestForOne).child(writer).child(buffer);
            system.supervise(tree).await.unwrap();
        } else {
            system
                .start(buffer(&system.spawn(Writer(log.clone()), ()).await.unwrap()))
                .await
                .unwrap();
        }
        let report = system.shutdown(30 * SECOND).await;
        assert_eq!((log.count("worked"), report.is_clean()), (100, true), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_mailbox_drains_for_three_quarters_of_the_time_and_the_rest_is_reported() {
    // A supervised child has half of it. Another actor has all while it makes progress.
    for (is_supervised, handled) in [(true, 8), (false, 14)] {
        let (system, log) = (System::new("test"), Log::default());
        let (make, goodbyes) = (log.maker(), log.clone());
        let make = move || {
            let goodbyes = goodbyes.clone();
            make().on_stopped(code!(|_| goodbyes.write("stopped")))
        };
        let actor = if is_supervised {
            let child = system.supervised("it", make);
            let address = child.handle().clone();
            system
                .supervise(Supervisor::new("tree", Strategy::OneForOne).child(child))
                .await
                .unwrap();
            address
        } else {
            system.start(make()).await.unwrap()
        };
        (0..100).for_each(|_| actor.try_tell(Do::Work(1_100 * MILLISECOND)).unwrap());
        let report = system.shutdown(20 * SECOND).await;
        assert_eq!((log.count("worked"), log.count("stopped")), (handled, 1));
        let said = format!("1 stopped; accepted messages that were not handled: {}", 100 - handled);
        assert_eq!((report.is_clean(), report.to_string()), (false, said));
    }
}

#[tokio::test(start_paused = true)]
async fn children_drain_with_their_parent_as_long_as_they_make_progress() {
    let (system, log) = (System::new("test"), Log::default());
    let child = log.actor();
    let parent = log.actor().on_started(code!(|context| {
        let child = context.start(child).await?;
        for _ in 0..10 {
            child.tell(Do::Work(2 * SECOND)).await?;
        }
    }));
    system.start(parent).await.unwrap();
    assert!(system.shutdown(60 * SECOND).await.is_clean());
    assert_eq!(log.count("worked"), 10);
}

#[tokio::test(start_paused = true)]
async fn a_thousand_actors_of_one_type_stop_together() {
    let (system, log, begun) = (System::new("test"), Log::default(), Instant::now());
    for _ in 0..1_000 {
        let goodbyes = log.clone();
        let session = log.actor().on_stopped(code!(|_| {
            sleep(SECOND).await;
            goodbyes.write("bye")
        }));
        system.start(session).await.unwrap();
    }
    let report = system.shutdown(5 * SECOND).await;
    assert_eq!((report.stopped, log.count("bye"), begun.elapsed().as_secs()), (1_000, 1_000, 1));
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_stopped_is_in_the_report_also_without_a_deadline() {
    let system = System::new("test");
    system.start(Scripted::default().on_stopped(code!(|_| panic!("no goodbye")))).await.unwrap();
    let report = system.shutdown(Duration::MAX).await;
    assert!(!report.is_clean() && report.to_string().contains("no goodbye"), "{report}");
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_tells_itself_while_it_drains_goes_on_and_the_message_is_reported() {
    let (system, log) = (System::new("test"), Log::default());
    let actor = system.start(log.actor()).await.unwrap();
    let again = code!(|context| {
        sleep(SECOND).await;
        context.address().tell(note("again")).await?
    });
    [Do::Run(again), note("last")].into_iter().for_each(|message| actor.try_tell(message).unwrap());
    let report = system.shutdown(10 * SECOND).await;
    assert_eq!(log.lines(), ["last"]);
    assert_eq!(report.to_string(), "1 stopped; accepted messages that were not handled: 1");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_ends_when_its_topic_is_dropped_or_its_system_has_stopped() {
    let (system, alone) = (System::new("test"), Topic::new("alone"));
    let topic = system.topic::<u8>("news").unwrap();
    let subscriptions = [topic.subscribe(), alone.subscribe()];
    assert_eq!((topic.publish(1), alone.publish(1)), (1, 1));
    drop(alone);
    system.shutdown(SECOND).await;
    for mut subscription in subscriptions {
        assert_eq!(
            [subscription.recv().await, in_time(subscription.recv()).await],
            [Some(1), None]
        );
    }
    assert_eq!(in_time(topic.subscribe().recv()).await, None);
}
