//! Timers over restarts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proptest::prelude::*;
use tokio::time::sleep;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Actor, ActorRef, Address, Message, Myself, Strategy, Supervisor, System};
use umbel_testkit::either::Either;

#[derive(Message)]
enum Clock {
    Tick,
    Start(Duration),
    Crash,
}

/// The timers that a [`Clockwork`] starts, and their receiver.
#[derive(Clone, Debug, Default)]
struct Timers {
    in_pre_start: usize,
    in_post_start: usize,
    /// The receiver of the ticks, if it is not the actor itself.
    to: Option<Address<Clock>>,
    /// True if the actor also owns timers to other actors.
    own_all: bool,
}

const PERIOD: Duration = Duration::from_millis(10);

/// An actor that counts the ticks that it gets.
struct Clockwork(Arc<AtomicU64>, Timers);

impl Clockwork {
    fn start_timers(&self, myself: &ActorRef<Clock>, count: usize) {
        for _ in 0..count {
            let to = self.1.to.clone().unwrap_or_else(|| myself.address());
            myself.system().send_interval(PERIOD, &to, || Clock::Tick);
        }
    }
}

impl Actor for Clockwork {
    type Msg = Clock;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Clock>, (): ()) -> ActorResult {
        if self.1.own_all {
            umbel_actors::__private::own_all_timers();
        }
        self.start_timers(&myself, self.1.in_pre_start);
        Ok(())
    }

    async fn post_start(&self, myself: ActorRef<Clock>, (): &mut ()) -> ActorResult {
        self.start_timers(&myself, self.1.in_post_start);
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Clock>, message: Clock, (): &mut ()) -> ActorResult {
        match message {
            Clock::Tick => drop(self.0.fetch_add(1, Ordering::Relaxed)),
            Clock::Start(period) => {
                myself.tell_interval(period, || Clock::Tick);
            }
            Clock::Crash => return Err("as requested".into()),
        }
        Ok(())
    }
}

/// Starts a supervised actor. Also returns the number of its ticks.
async fn supervised(
    system: &System,
    name: &str,
    timers: Timers,
) -> (Address<Clock>, Arc<AtomicU64>) {
    let ticks = Arc::new(AtomicU64::new(0));
    let count = ticks.clone();
    let child = system.child_either(name, move || (Clockwork(count.clone(), timers.clone()), ()));
    let address = child.handle().clone();
    let tree = Supervisor::new(format!("{name}'s"), Strategy::OneForOne)
        .intensity(1_000, Duration::from_secs(1))
        .child(child);
    system.supervise(tree).await.unwrap();
    (address, ticks)
}

async fn crash(actor: &Address<Clock>) {
    let end = actor.watch();
    actor.tell(Clock::Crash).await.unwrap();
    end.await;
}

/// Returns the number of ticks in ten periods.
async fn in_ten_periods(ticks: &AtomicU64) -> u64 {
    let before = ticks.load(Ordering::Relaxed);
    sleep(10 * PERIOD).await;
    ticks.load(Ordering::Relaxed) - before
}

fn run(test: impl Future<Output = ()>) {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().start_paused(true).build().unwrap().block_on(test);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(32) })]

    #[test]
    fn after_each_restart_an_actor_gets_ticks_only_from_its_new_timers(
        in_pre_start in 0..3_usize,
        in_post_start in 0..3_usize,
        incarnations_ms in proptest::collection::vec(0..50_u64, 1..8),
    ) {
        run(async {
            let system = crate::builder("test").start();
            let timers = Timers { in_pre_start, in_post_start, ..Timers::default() };
            let (clock, ticks) = supervised(&system, "clock", timers).await;
            for incarnation in incarnations_ms {
                sleep(Duration::from_millis(incarnation)).await;
                crash(&clock).await;
            }
            // Between two ticks.
            sleep(PERIOD / 2).await;
            let expected = 10 * (in_pre_start + in_post_start) as u64;
            assert_eq!(in_ten_periods(&ticks).await, expected);
        });
    }
}

#[test]
fn a_timer_started_in_a_handler_outlives_a_restart() {
    run(async {
        let system = crate::builder("test").start();
        let (clock, ticks) = supervised(&system, "clock", Timers::default()).await;
        clock.tell(Clock::Start(PERIOD)).await.unwrap();
        sleep(PERIOD / 2).await;
        crash(&clock).await;
        // The timers of a simple actor end with its incarnation.
        let expected = if umbel_testkit::rerun::is_active() { 0 } else { 10 };
        assert_eq!(in_ten_periods(&ticks).await, expected);
    });
}

/// Returns the number of ticks that an actor gets after the end of the actor that started its timer
/// in `pre_start`.
async fn ticks_after_the_end_of_the_starter(own_all: bool) -> u64 {
    let system = crate::builder("test").start();
    let (clock, ticks) = supervised(&system, "clock", Timers::default()).await;
    let timers = Timers { in_pre_start: 1, to: Some(clock), own_all, ..Timers::default() };
    let starter = system.spawn_either(Clockwork(Arc::default(), timers), ()).await.unwrap();
    let end = starter.watch();
    starter.stop();
    end.await;
    sleep(PERIOD / 2).await;
    in_ten_periods(&ticks).await
}

#[test]
fn a_timer_to_another_actor_outlives_its_starter_unless_it_owns_all_timers() {
    run(async {
        assert_eq!(ticks_after_the_end_of_the_starter(false).await, 10);
        assert_eq!(ticks_after_the_end_of_the_starter(true).await, 0);
    });
}
