//! Tests of timers that a module starts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message};
use umbel_app::modules::{Failure, Module, ModuleContext, Registration};

use crate::support::fragile::{Fail, FailingActor};
use crate::support::{BareRuntime, until};

#[derive(Message, Clone)]
struct Tick;

struct Counter(Arc<AtomicU64>);

impl Actor for Counter {
    type Msg = Tick;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Tick>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Tick>,
        Tick: Tick,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

/// A module that starts a timer in `on_startup`, and an actor that counts the ticks.
struct TimerModule {
    ticks: Arc<AtomicU64>,
    starts: Arc<AtomicU64>,
}

impl Module for TimerModule {
    fn name(&self) -> &str {
        "ticking"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.intensity(0, Duration::from_secs(1));
        module.actor("failing_actor", || (FailingActor { fails_at_once: false }, ()));
        let ticks = self.ticks.clone();
        module.actor("counter", move || (Counter(ticks.clone()), ()));
        Ok(())
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        let counter: Option<Address<Tick>> =
            context.system().whereis(&context.actor_name("counter"));
        let counter = counter.ok_or_else(|| Failure::new("the counter is missing"))?;
        context.system().send_interval(Duration::from_millis(50), &counter, || Tick);
        self.starts.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn timers_from_on_startup_stop_when_the_module_is_restarted() {
    let (ticks, starts) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let (counted, started) = (ticks.clone(), starts.clone());
    let make = move || TimerModule { ticks: counted.clone(), starts: started.clone() };
    let runtime = BareRuntime::new("shop").module(make).start().await.unwrap();
    let failing_actor = runtime.system().whereis::<Fail>("module/ticking#1/failing_actor").unwrap();
    failing_actor.tell(Fail).await.unwrap();
    until("the module has restarted", || starts.load(Ordering::SeqCst) == 2).await;
    let before = ticks.load(Ordering::SeqCst);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let more = ticks.load(Ordering::SeqCst) - before;
    assert!((19..=21).contains(&more), "{more} ticks in a second");
}
