//! Plain tests of the bugs that random programs have found.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{ActorProcessingErr, ActorRef, Message, Strategy, Supervisor, System};

const HOUR: Duration = Duration::from_secs(3600);

#[derive(Message)]
struct Nothing;

/// An actor whose start takes this time.
struct Slow(Duration);

impl Actor for Slow {
    type Message = Nothing;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        sleep(self.0).await;
        Ok(())
    }

    async fn handle(&mut self, _: Nothing, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_stops_a_tree_that_is_starting_or_kills_and_reports_it() {
    for (start_takes, is_clean) in [(Duration::from_secs(1), true), (HOUR, false)] {
        let system = System::new("test");
        let first = system.supervised("first", || Slow(Duration::ZERO));
        let second = system.supervised("second", move || Slow(start_takes));
        let ends = [first.handle().clone(), second.handle().clone()];
        let tree = Supervisor::new("tree", Strategy::OneForOne).child(first).child(second);
        let shutdown = async {
            sleep(Duration::from_millis(10)).await;
            let report = system.shutdown(Duration::from_secs(60)).await;
            assert!(ends.iter().all(|actor| !actor.stop()), "an actor still runs");
            report
        };
        let (started, report) = tokio::join!(system.supervise(tree), shutdown);
        assert_eq!((started.is_ok(), report.is_clean()), (is_clean, is_clean), "{report}");
    }
}

/// An actor of ractor's trait whose state is its argument.
struct Holder;

impl umbel_actors::Actor for Holder {
    type Msg = Nothing;
    type State = Arc<()>;
    type Arguments = Arc<()>;

    async fn pre_start(
        &self,
        _: ActorRef<Nothing>,
        held: Arc<()>,
    ) -> Result<Arc<()>, ActorProcessingErr> {
        Ok(held)
    }
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_killed_actor_of_ractors_trait_is_reported_after_its_state_was_dropped() {
    let (system, held) = (System::new("test"), Arc::new(()));
    let holder = system.spawn(Holder, held.clone()).await.unwrap();
    // The actor is idle after this.
    sleep(HOUR).await;
    let ended = holder.watch();
    holder.kill();
    // This task runs after the actor's, and before that of the system's root.
    let watcher = tokio::spawn(async move {
        ended.await;
        Arc::strong_count(&held)
    });
    assert_eq!(watcher.await.unwrap(), 1);
}

/// An actor that passes each message on, and sends this number of its own when it starts.
struct Relay {
    system: System,
    to: Option<&'static str>,
    first: usize,
}

impl Relay {
    async fn pass(&self) -> ActorResult {
        let Some(to) = self.to else { return Ok(()) };
        Ok(self.system.whereis(to).unwrap().tell(Nothing).await?)
    }
}

impl Actor for Relay {
    type Message = Nothing;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        for _ in 0..self.first {
            self.pass().await?;
        }
        Ok(())
    }

    async fn handle(&mut self, _: Nothing, _: &mut Context<Self>) -> ActorResult {
        self.pass().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_tree_starts_although_a_start_hook_waits_for_a_sibling_that_tells_a_later_one() {
    let system = System::builder("test").mailbox_capacity(1).start();
    let mut tree = Supervisor::new("tree", Strategy::OneForOne);
    for (name, to, first) in [("a", Some("c"), 0), ("b", Some("a"), 10), ("c", None, 0)] {
        let own = system.clone();
        tree =
            tree.child(system.supervised(name, move || Relay { system: own.clone(), to, first }));
    }
    timeout(HOUR, system.supervise(tree)).await.expect("the start hangs").unwrap();
    assert_eq!(system.shutdown(HOUR).await.stopped, 1);
}
