//! Tests of replacing a module with a new instance.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, interval};
use umbel_actors::System;
use umbel_app::modules::Failure;
use umbel_app::modules::{
    Change, Dependents, LoadError, Module, ModuleContext, Registration, ReplaceError, Runtime,
};

use crate::support::{
    Ask, AskOther, BareRuntime, Fault, Log, Placed, STARTUP_FAULTS, TestModule, short_timeouts,
    until,
};

fn shop(log: &Log) -> BareRuntime {
    let (ordering, catalog) = (log.clone(), log.clone());
    BareRuntime::new("shop")
        .module(move || TestModule::new("catalog", &[], &catalog))
        .module(move || TestModule::new("ordering", &["catalog"], &ordering))
}

/// Clients that call at a fixed rate, and the results of their calls.
struct Clients {
    stop: Arc<AtomicBool>,
    calls: Arc<AtomicUsize>,
    clients: JoinSet<Vec<String>>,
    started: Instant,
}

impl Clients {
    const CLIENTS: u32 = 20;

    /// Starts the clients. Half of them call `catalog` itself, the others call `ordering`, which
    /// calls `catalog`.
    fn start(runtime: &Runtime, per_second: u32) -> Self {
        let (stop, calls) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
        let mut clients = JoinSet::new();
        for client in 0..Self::CLIENTS {
            let (runtime, stop, calls) = (runtime.clone(), stop.clone(), calls.clone());
            clients.spawn(async move {
                let mut failed = Vec::new();
                let mut ticks = interval(Duration::from_secs(1) * Self::CLIENTS / per_second);
                while !stop.load(Ordering::Relaxed) {
                    ticks.tick().await;
                    let services = runtime.services();
                    let outcome = match client % 2 {
                        0 => services.call("catalog", Ask).await,
                        _ => services.call("ordering", AskOther("catalog".into())).await,
                    };
                    calls.fetch_add(1, Ordering::Relaxed);
                    failed.extend(outcome.err().map(|why| why.to_string()));
                }
                failed
            });
        }
        Self { stop, calls, clients, started: Instant::now() }
    }

    /// Stops the clients. Returns the number of calls, the calls per second, and the errors.
    async fn stop(mut self) -> (usize, f64, Vec<String>) {
        self.stop.store(true, Ordering::Relaxed);
        let mut failed = Vec::new();
        while let Some(errors) = self.clients.join_next().await {
            failed.extend(errors.unwrap());
        }
        let calls = self.calls.load(Ordering::Relaxed);
        (calls, calls as f64 / self.started.elapsed().as_secs_f64(), failed)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_reloads_at_a_thousand_calls_per_second_fail_no_call() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let actors = runtime.system().top_level_actors();
    let clients = Clients::start(&runtime, 1_000);
    let mut reloads = interval(Duration::from_millis(20));
    for round in 0..100 {
        reloads.tick().await;
        until("the clients have called", || {
            clients.calls.load(Ordering::Relaxed) > 5 * (round + 1)
        })
        .await;
        runtime.reload("catalog").await.unwrap();
        if round % 2 == 0 {
            runtime.reload("ordering").await.unwrap();
        }
    }
    let (calls, rate, failed) = clients.stop().await;
    println!("{calls} calls, {rate:.0} per second, {} failed", failed.len());
    assert_eq!(failed, [""; 0]);
    let (_, generation) = runtime.services().call("catalog", Ask).await.unwrap();
    assert_eq!(generation, 101);
    // The old instances have left no actors behind.
    assert_eq!(runtime.system().top_level_actors(), actors);
    for view in runtime.modules() {
        let tree = runtime.supervisor().supervisor(view.name).await.unwrap().unwrap();
        // The serving instance and its guard. The last old instance may still finish its calls.
        let ended = async {
            while tree.which_children().await.unwrap().len() > 2 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), ended).await.expect("old instances end");
    }
    let handles = runtime.services().handles();
    assert!(handles.values().all(|instances| instances.len() == 1), "{handles:?}");
}

#[tokio::test(start_paused = true)]
async fn when_a_new_instance_fails_to_take_over_the_old_one_keeps_serving() {
    let log = Log::default();
    let runtime = shop(&log).options(short_timeouts()).start().await.unwrap();
    let clients = Clients::start(&runtime, 200);
    for fault in STARTUP_FAULTS {
        let mut changes = runtime.changes();
        let new = log.clone();
        let make = move || TestModule::new("catalog", &[], &new).answer("2").fault(fault);
        let why = runtime.upgrade("catalog", make).await.unwrap_err();
        match fault {
            Fault::Unhealthy => assert_eq!(
                why.to_string(),
                "the new instance of module 'catalog' is unhealthy: it is overloaded",
            ),
            _ => assert!(matches!(why, ReplaceError::Load(_)), "{fault:?}: {why}"),
        }
        if !matches!(fault, Fault::Register | Fault::RegisterPanics) {
            let change = changes.recv().await.unwrap();
            assert!(matches!(change.what, Change::RolledBack { .. }), "{fault:?}: {change:?}");
        }
        let answer = runtime.services().call("catalog", Ask).await.unwrap();
        assert_eq!(answer, ("1".to_owned(), 1), "{fault:?}");
        let tree = runtime.supervisor().supervisor("catalog").await.unwrap().unwrap();
        assert_eq!(tree.which_children().await.unwrap().len(), 2, "{fault:?}");
    }
    let (_, _, failed) = clients.stop().await;
    assert_eq!(failed, [""; 0]);
    // A reload does not use the factory of a failed upgrade.
    runtime.reload("catalog").await.unwrap();
    let (answer, generation) = runtime.services().call("catalog", Ask).await.unwrap();
    assert_eq!(answer, "1");
    assert!(generation > 1);
}

#[tokio::test]
async fn later_reloads_and_loads_use_the_upgraded_module() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    let new = log.clone();
    runtime
        .upgrade("catalog", move || TestModule::new("catalog", &[], &new).answer("2"))
        .await
        .unwrap();
    until("the old instance has stopped", || log.all().len() == 3).await;
    assert_eq!(log.take(), ["register catalog", "start catalog", "stop catalog"]);
    let services = runtime.services();
    assert_eq!(services.call("catalog", Ask).await.unwrap(), ("2".to_owned(), 2));
    runtime.reload("catalog").await.unwrap();
    assert_eq!(services.call("catalog", Ask).await.unwrap(), ("2".to_owned(), 3));
    runtime.unload("catalog", Dependents::Cascade).await.unwrap();
    runtime.load_known("catalog").await.unwrap();
    assert_eq!(services.call("catalog", Ask).await.unwrap(), ("2".to_owned(), 4));
}

#[tokio::test]
async fn an_upgrade_with_another_name_or_missing_requirements_is_refused() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let new = log.clone();
    let why = runtime.upgrade("catalog", move || TestModule::new("catalogue", &[], &new)).await;
    assert_eq!(
        why.unwrap_err().to_string(),
        "module 'catalog' cannot become 'catalogue': a module keeps its name",
    );
    let new = log.clone();
    let why =
        runtime.upgrade("catalog", move || TestModule::new("catalog", &["infra"], &new)).await;
    assert_eq!(
        why.unwrap_err().to_string(),
        "module 'catalog' requires 'infra', which is not loaded",
    );
    let new = log.clone();
    let why =
        runtime.upgrade("catalog", move || TestModule::new("catalog", &["ordering"], &new)).await;
    assert_eq!(
        why.unwrap_err().to_string(),
        "module 'catalog' now requires 'ordering', which was started after it: unload 'catalog' \
         and load it again",
    );
    let why = runtime.reload("payment").await.unwrap_err();
    assert!(matches!(why, ReplaceError::Load(LoadError::Unknown { .. })), "{why}");
    let why = runtime
        .upgrade("catalog", || -> TestModule { panic!("there is no module value") })
        .await
        .unwrap_err();
    assert_eq!(
        why.to_string(),
        "failed to create module 'catalog': it panicked: there is no module value",
    );
}

#[tokio::test]
async fn a_reload_is_completed_after_its_caller_was_cancelled() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let mut changes = runtime.changes();
    {
        let reload = runtime.reload("catalog");
        futures_util::pin_mut!(reload);
        assert!(futures_util::poll!(reload.as_mut()).is_pending());
    }
    let change = changes.recv().await.unwrap();
    assert_eq!((change.what, change.generation), (Change::Replaced, 2));
    // A reload that begins in the meantime waits for the first one.
    runtime.reload("catalog").await.unwrap();
    assert_eq!(runtime.services().call("catalog", Ask).await.unwrap().1, 3);
}

#[tokio::test(start_paused = true)]
async fn a_running_change_ends_when_the_system_shuts_down() {
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let system = System::new("test");
    let before = tasks();
    let (log, (ordering, catalog)) = (Log::default(), (Log::default(), Log::default()));
    let runtime = BareRuntime::new("shop")
        .system(&system)
        .module(move || TestModule::new("catalog", &[], &catalog))
        .module(move || TestModule::new("ordering", &["catalog"], &ordering))
        .start()
        .await
        .unwrap();
    let (upgraded, new) = (runtime.clone(), log.clone());
    let upgrade = tokio::spawn(async move {
        let make = move || TestModule::new("catalog", &[], &new).fault(Fault::Unhealthy);
        upgraded.upgrade("catalog", make).await
    });
    until("the new instance is up", || log.all().contains(&"start catalog".to_owned())).await;
    let begun = Instant::now();
    system.shutdown(Duration::from_secs(5)).await;
    let why = upgrade.await.unwrap().unwrap_err();
    assert!(matches!(why, ReplaceError::Load(LoadError::Stopped)), "{why}");
    drop(runtime);
    until("all tasks have ended", || tasks() <= before).await;
    assert!(
        begun.elapsed() < Duration::from_secs(9),
        "the change has waited for its timeout: {:?}",
        begun.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn during_reloads_each_event_is_handled_by_exactly_one_instance() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let publisher = runtime.clone();
    let publishing = tokio::spawn(async move {
        for order in 0..500 {
            publisher.events().publish(Placed { order }).await.unwrap();
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    });
    while !publishing.is_finished() {
        runtime.reload("catalog").await.unwrap();
    }
    publishing.await.unwrap();
    let handled = |log: &Log| -> Vec<u64> {
        let of_catalog = |line: String| {
            let order = line.strip_prefix("catalog#")?.split_once(" has ")?.1;
            order.parse().ok()
        };
        log.all().into_iter().filter_map(of_catalog).collect()
    };
    until("all events are handled", || handled(&log).len() >= 500).await;
    assert_eq!(handled(&log), (0..500).collect::<Vec<_>>());
}

#[tokio::test]
async fn after_a_handler_panics_the_next_event_is_handled() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    for order in [1, u64::MAX, 2] {
        runtime.events().publish(Placed { order }).await.unwrap();
    }
    until("the next event is handled", || log.all().contains(&"catalog#1 has 2".to_owned())).await;
}

/// A module whose service answers only when the test releases a permit.
struct Slow {
    running: Arc<AtomicU64>,
    release: Arc<tokio::sync::Semaphore>,
}

impl Module for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (running, release) = (self.running.clone(), self.release.clone());
        let generation = module.generation();
        let make =
            move || SlowService { running: running.clone(), release: release.clone(), generation };
        module.service(umbel_services::ServiceHost::new("slow", make));
        Ok(())
    }

    async fn on_shutdown(&self, context: &ModuleContext) -> Result<(), Failure> {
        // No call may be running in the instance that stops.
        assert_eq!(self.running.load(Ordering::SeqCst), 0, "{}", context.generation());
        Ok(())
    }
}

struct SlowService {
    running: Arc<AtomicU64>,
    release: Arc<tokio::sync::Semaphore>,
    generation: u64,
}

impl umbel_services::Service for SlowService {
    fn methods(methods: umbel_services::Methods<Self>) -> umbel_services::Methods<Self> {
        methods.on::<Ask>()
    }
}

impl umbel_services::Handle<Ask> for SlowService {
    async fn handle(
        &self,
        _: Ask,
        _: &umbel_services::CallContext,
    ) -> Result<(String, u64), Failure> {
        self.running.fetch_add(1, Ordering::SeqCst);
        self.release.acquire().await.unwrap().forget();
        self.running.fetch_sub(1, Ordering::SeqCst);
        Ok(("slow".to_owned(), self.generation))
    }
}

#[tokio::test]
async fn after_a_reload_the_old_instance_finishes_its_calls() {
    let running = Arc::new(AtomicU64::new(0));
    let release = Arc::new(tokio::sync::Semaphore::new(0));
    let (counted, permits) = (running.clone(), release.clone());
    let make = move || Slow { running: counted.clone(), release: permits.clone() };
    let runtime = BareRuntime::new("shop").module(make).start().await.unwrap();
    let asking = runtime.clone();
    let call = tokio::spawn(async move { asking.services().call("slow", Ask).await });
    until("the call is running", || running.load(Ordering::SeqCst) == 1).await;
    let mut changes = runtime.changes();
    runtime.reload("slow").await.unwrap();
    assert_eq!(changes.recv().await.unwrap().what, Change::Replaced);
    assert_eq!(running.load(Ordering::SeqCst), 1, "the old instance has not finished");
    release.add_permits(1);
    assert_eq!(call.await.unwrap().unwrap(), ("slow".to_owned(), 1));
    release.add_permits(1);
    assert_eq!(runtime.services().call("slow", Ask).await.unwrap().1, 2);
}
