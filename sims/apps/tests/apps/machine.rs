//! Tests in which each machine follows a script, without faults.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use umbel::App;
use umbel::app::AppBuilder;
use umbel_sims::{Host, Plan, World};
use umbel_testkit::agents::MINUTE;
use umbel_testkit::{holds_within, size};

/// The machine of a script. The scripts of a world wait for each other at named steps.
#[derive(Clone)]
pub(crate) struct Machine {
    host: Host,
    count: usize,
}

/// The steps that any machine has reached.
#[derive(Default)]
struct Steps(BTreeSet<String>);

/// The step of a script that has panicked. The world would only start it again.
const FAILED: &str = "failed";

/// The message of a panic by which a test lets an actor fail.
pub(crate) const PLANNED: &str = "a planned failure";

impl Machine {
    pub(crate) fn host(&self) -> &Host {
        &self.host
    }

    pub(crate) fn number(&self) -> usize {
        self.host.number()
    }

    /// Starts the application after those of the earlier machines. Returns when all have started.
    pub(crate) async fn start(&self, app: AppBuilder) -> App {
        for earlier in 0..self.number() {
            self.wait_for(&format!("started on {earlier}")).await;
        }
        let app = self.host.app(app).await.unwrap();
        self.meet("started").await;
        app
    }

    pub(crate) fn reach(&self, step: &str) {
        self.host.note(step);
        self.host.oracle::<Steps>().lock().0.insert(step.to_owned());
    }

    pub(crate) fn has_reached(&self, step: &str) -> bool {
        self.host.oracle::<Steps>().lock().0.contains(step)
    }

    pub(crate) async fn wait_for(&self, step: &str) {
        let is_reached = holds_within(MINUTE, || self.has_reached(step)).await;
        assert!(is_reached, "no machine has reached the step {step:?}");
    }

    /// Waits until each machine has called this method with the same step.
    pub(crate) async fn meet(&self, step: &str) {
        self.reach(&format!("{step} on {}", self.number()));
        for number in 0..self.count {
            self.wait_for(&format!("{step} on {number}")).await;
        }
    }
}

/// Runs a script on each of `count` machines. It must shut its application down.
#[track_caller]
pub(crate) fn on_machines<F>(count: usize, script: fn(Machine) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    on_machines_for(count, 2 * MINUTE, script);
}

/// Does the same for scripts that may take up to `time`.
#[track_caller]
pub(crate) fn on_machines_for<F>(count: usize, time: Duration, script: fn(Machine) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let program = move |host| async move {
        let machine = Machine { host, count };
        let steps = Box::pin(async {
            script(machine.clone()).await;
            machine.meet("done").await;
        });
        if AssertUnwindSafe(steps).catch_unwind().await.is_err() {
            machine.reach(FAILED);
        }
        // A world ends when each machine has a running node. A client would keep the last application from being alone.
        machine.host.node().start().await
    };
    let build = |world: World| {
        let world = world.nodes(count, program).plan(Plan::new()).invariant("scripts", |it| {
            let has_failed = it.oracle::<Steps>().lock().0.contains(FAILED);
            if has_failed { Err("a script has panicked".into()) } else { Ok(()) }
        });
        world.lasts(Duration::from_secs(1)).settles_within(time)
    };
    match size(1, 3) {
        // `check` would run this seed three times, to compare the runs.
        1 => {
            let outcome = build(World::new(0)).run();
            assert!(outcome.ok, "{outcome}");
        }
        seeds => umbel_sims::check(|world| build(world).allow_panics(PLANNED).seeds(seeds)),
    }
}

/// Shuts an application down, and asserts that it has lost nothing.
pub(crate) async fn stop(app: &App) {
    let report = app.shutdown(MINUTE).await;
    assert!(report.is_clean(), "{report}");
}

#[test]
#[should_panic = "panicked"]
fn a_panic_in_a_script_fails_its_test() {
    on_machines(1, |_| async { panic!("a planned panic") });
}
