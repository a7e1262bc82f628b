//! Plain tests of the bugs that random programs have found.

use std::time::Duration;

use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Strategy, Supervisor, System};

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
