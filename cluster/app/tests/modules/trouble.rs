//! Tests of failures during changes of the modules, and of which modules they affect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, System};
use umbel_app::modules::{Change, Failure, Module, ModuleState, Registration, ReplaceError};
use umbel_services::{
    CallOptions, Directory, DirectoryError, Follow, LocalDirectory, ServiceHost, ServiceView,
};

use crate::support::fragile::{Fail, FragileModule, fail_instance};
use crate::support::{Ask, BareRuntime, Fault, Log, TestModule, short_timeouts, until};

const SOON: Duration = Duration::from_secs(10);

fn shop(log: &Log) -> BareRuntime {
    let catalog = FragileModule::new("catalog", &[], log);
    let ordering = FragileModule::new("ordering", &["catalog"], log);
    BareRuntime::new("shop").module(move || catalog.clone()).module(move || ordering.clone())
}

/// Returns the log lines of one instance.
fn of(log: &Log, instance: &str) -> Vec<String> {
    log.all().into_iter().filter(|line| line.ends_with(instance)).collect()
}

#[tokio::test(start_paused = true)]
async fn when_a_new_instance_fails_before_it_serves_no_other_module_is_affected() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    let failing = FragileModule {
        fails_at_once: true,
        is_unhealthy: true,
        ..FragileModule::new("catalog", &[], &log)
    };
    let why = runtime.upgrade("catalog", move || failing.clone()).await.unwrap_err();
    assert!(matches!(why, ReplaceError::Unhealthy { .. }), "{why}");
    assert_eq!(of(&log, "catalog#1"), [""; 0], "{:?}", log.all());
    assert_eq!(of(&log, "ordering#1"), [""; 0], "{:?}", log.all());
    assert_eq!(runtime.services().call("catalog", Ask).await.unwrap().1, 1);
}

#[tokio::test(start_paused = true)]
async fn when_an_old_instance_fails_while_it_finishes_no_other_module_is_affected() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    let (asking, mut changes) = (runtime.clone(), runtime.changes());
    let call =
        tokio::spawn(async move { asking.services().call("catalog", crate::support::Hang).await });
    let view = || runtime.services().service("catalog");
    let running = async {
        while view().figures().await[0].1.as_ref().is_ok_and(|figures| figures.running == 0) {}
    };
    tokio::time::timeout(SOON, running).await.unwrap();
    let reloading = runtime.clone();
    let reload = tokio::spawn(async move { reloading.reload("catalog").await });
    assert_eq!(changes.recv().await.unwrap().what, Change::Replaced);
    fail_instance(runtime.system(), "catalog#1").await;
    reload.await.unwrap().unwrap();
    call.await.unwrap().unwrap_err();
    assert_eq!(of(&log, "catalog#2"), ["start catalog#2"], "{:?}", log.all());
    assert_eq!(of(&log, "ordering#1"), [""; 0], "{:?}", log.all());
    assert_eq!(runtime.services().call("catalog", Ask).await.unwrap().1, 2);
}

/// A directory that makes the old instance fail while the services of the new one are being
/// registered.
struct FailingDirectory {
    local: LocalDirectory,
    system: System,
    is_armed: Arc<AtomicBool>,
}

impl Directory for FailingDirectory {
    fn follow(&self, service: &str) -> Box<dyn Follow> {
        self.local.follow(service)
    }

    fn register(&self, view: ServiceView) -> BoxFuture<'_, Result<(), DirectoryError>> {
        Box::pin(async move {
            if self.is_armed.swap(false, Ordering::SeqCst) {
                fail_instance(&self.system, "catalog#1").await;
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
            self.local.register(view).await
        })
    }

    fn deregister(&self, view: ServiceView) -> BoxFuture<'_, ()> {
        self.local.deregister(view)
    }
}

#[tokio::test(start_paused = true)]
async fn a_module_that_fails_just_before_its_replacement_is_restarted_and_serves() {
    let (log, system) = (Log::default(), System::new("shop"));
    let is_armed = Arc::new(AtomicBool::new(false));
    let local = LocalDirectory::new();
    let directory = FailingDirectory { local, system: system.clone(), is_armed: is_armed.clone() };
    let runtime = shop(&log).system(&system).directory(directory).start().await.unwrap();
    is_armed.store(true, Ordering::SeqCst);
    // The reload may succeed or fail, depending on whether the failure came before the switch. Its
    // result must match the instance that serves.
    let reloaded = runtime.reload("catalog").await;
    until("all modules are running again", || {
        runtime.modules().iter().all(|view| view.state == ModuleState::Running)
    })
    .await;
    let generation = runtime.modules()[0].generation;
    assert_eq!(generation, if reloaded.is_ok() { 2 } else { 1 }, "{reloaded:?}");
    let call = CallOptions::new().deadline(SOON);
    let answer = runtime.services().service("catalog").call_with(call, Ask).await.unwrap();
    assert_eq!(answer.1, generation);
    runtime.reload("catalog").await.unwrap();
}

/// A module with an actor whose start never ends.
struct HangingModule;

struct HangingActor;

impl Actor for HangingActor {
    type Msg = Fail;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Fail>, (): ()) -> Result<(), ActorProcessingErr> {
        std::future::pending().await
    }
}

impl Module for HangingModule {
    fn name(&self) -> &str {
        "hanging"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.actor("hanging_actor", || (HangingActor, ()));
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn when_a_child_hangs_while_starting_the_load_times_out_and_other_changes_proceed() {
    let log = Log::default();
    let runtime = shop(&log).options(short_timeouts()).start().await.unwrap();
    let why =
        tokio::time::timeout(SOON, runtime.load(|| HangingModule)).await.unwrap().unwrap_err();
    assert_eq!(
        why.to_string(),
        "module 'hanging' failed to start: one of its children was still starting after 300ms",
    );
    runtime.reload("catalog").await.unwrap();
    // Even with a long time limit for starting, a shutdown ends the start.
    let patient =
        BareRuntime::new("patient").module(|| TestModule::new("infra", &[], &Log::default()));
    let patient = patient.start().await.unwrap();
    let loading = patient.clone();
    let load = tokio::spawn(async move { loading.load(|| HangingModule).await });
    until("the module is starting", || {
        patient.system().whereis::<Fail>("module/hanging#1/hanging_actor").is_some()
    })
    .await;
    tokio::time::timeout(SOON, patient.shutdown(Duration::from_secs(5))).await.unwrap();
    assert_eq!(load.await.unwrap().unwrap_err().to_string(), "the runtime has stopped");
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_start_leaves_nothing_running() {
    let (log, system) = (Log::default(), System::new("shop"));
    let last = log.clone();
    let hangs = move || TestModule::new("last", &["ordering"], &last).fault(Fault::StartupHangs);
    let start = shop(&log).system(&system).module(hangs).start();
    tokio::time::timeout(Duration::from_millis(200), start).await.unwrap_err();
    until("all modules have stopped", || {
        let log = log.all();
        ["stop ordering#1", "stop catalog#1"].iter().all(|line| log.contains(&(*line).to_owned()))
    })
    .await;
    until("the actors have stopped", || {
        system.whereis::<Fail>("module/catalog#1/failing_actor").is_none()
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_module_that_cannot_restart_for_a_while_does_not_end_the_runtime() {
    let log = Log::default();
    let module = FragileModule::new("catalog", &[], &log);
    let cannot_start = module.cannot_start.clone();
    let runtime = BareRuntime::new("shop").module(move || module.clone()).start().await.unwrap();
    cannot_start.store(true, Ordering::SeqCst);
    fail_instance(runtime.system(), "catalog#1").await;
    until("three restarts have failed", || of(&log, "start catalog#1").len() >= 4).await;
    assert_eq!(runtime.modules()[0].state, ModuleState::Restarting);
    cannot_start.store(false, Ordering::SeqCst);
    until("all modules are running again", || runtime.modules()[0].state == ModuleState::Running)
        .await;
    runtime.services().call("catalog", Ask).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_restarted_module_gets_no_calls_before_on_startup_has_finished() {
    let log = Log::default();
    let module = FragileModule::new("catalog", &[], &log);
    let starts = module.starts.clone();
    let runtime = BareRuntime::new("shop").module(move || module.clone()).start().await.unwrap();
    runtime.services().call("catalog", Ask).await.unwrap();
    let start_lock = starts.lock().await;
    fail_instance(runtime.system(), "catalog#1").await;
    // Calls that already wait for the failed service are served as soon as it restarts. Later calls
    // wait for the module.
    until("callers cannot find the service", || runtime.services().handles()["catalog"].is_empty())
        .await;
    let service = runtime.services().service("catalog");
    let soon = CallOptions::new().deadline(Duration::from_millis(500));
    service.call_with(soon, Ask).await.unwrap_err();
    drop(start_lock);
    until("all modules are running again", || runtime.modules()[0].state == ModuleState::Running)
        .await;
    runtime.services().call("catalog", Ask).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn when_a_module_fails_during_its_upgrade_the_upgrade_returns_an_error() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let slow = FragileModule::new("catalog", &[], &log);
    let starts = slow.starts.clone();
    let start_lock = starts.lock().await;
    let upgrading = runtime.clone();
    let upgrade =
        tokio::spawn(async move { upgrading.upgrade("catalog", move || slow.clone()).await });
    let new = "module/catalog#2/failing_actor";
    until("the new instance is starting", || runtime.system().whereis::<Fail>(new).is_some()).await;
    fail_instance(runtime.system(), "catalog#1").await;
    let why = upgrade.await.unwrap().unwrap_err();
    assert_eq!(why.to_string(), "module 'catalog' failed during the change: try again");
    drop(start_lock);
    until("all modules are running again", || {
        runtime.modules().iter().all(|view| view.state == ModuleState::Running)
    })
    .await;
    assert_eq!(runtime.services().call("catalog", Ask).await.unwrap().1, 1);
}

#[tokio::test(start_paused = true)]
async fn a_module_cannot_register_two_services_with_the_same_name() {
    struct SameServiceTwice;
    impl Module for SameServiceTwice {
        fn name(&self) -> &str {
            "twice"
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            let service = crate::support::TestService::new(module.context());
            for service in [service.clone(), service] {
                module.service(ServiceHost::new("same", move || service.clone()));
            }
            Ok(())
        }
    }
    let started = BareRuntime::new("shop").module(|| SameServiceTwice).start().await;
    let why = started.unwrap_err().to_string();
    assert_eq!(why, "module 'twice' failed to register: it registers service 'same' twice");
}

#[tokio::test(start_paused = true)]
async fn two_modules_cannot_have_services_with_the_same_name() {
    struct SameService(&'static str);
    impl Module for SameService {
        fn name(&self) -> &str {
            self.0
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            let service = crate::support::TestService::new(module.context());
            module.service(ServiceHost::new("same", move || service.clone()));
            Ok(())
        }
    }
    let runtime = BareRuntime::new("shop").module(|| SameService("a")).start().await.unwrap();
    for _ in 0..2 {
        let why = runtime.load(|| SameService("b")).await.unwrap_err().to_string();
        assert_eq!(
            why,
            "module 'b' failed to register: module 'a' already has a service 'same': use another name",
        );
        runtime.reload("a").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_upgrade_whose_services_stay_unhealthy_is_rolled_back() {
    struct UnhealthyModule;
    impl Module for UnhealthyModule {
        fn name(&self) -> &str {
            "catalog"
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            module.service(ServiceHost::new("catalog", || UnhealthyService));
            Ok(())
        }
    }
    struct UnhealthyService;
    impl umbel_services::Service for UnhealthyService {
        fn methods(methods: umbel_services::Methods<Self>) -> umbel_services::Methods<Self> {
            methods
        }
        async fn health(&self) -> Result<(), Failure> {
            Err(Failure::new("it is overloaded"))
        }
    }
    let log = Log::default();
    let runtime = shop(&log).options(short_timeouts()).start().await.unwrap();
    let why = runtime.upgrade("catalog", || UnhealthyModule).await.unwrap_err();
    assert!(matches!(why, ReplaceError::Unhealthy { .. }), "{why}");
    assert_eq!(runtime.services().call("catalog", Ask).await.unwrap().1, 1);
}

#[tokio::test(start_paused = true)]
async fn when_the_runtime_stops_waiting_changes_are_cancelled() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let slow = FragileModule::new("slow", &[], &log);
    let starts = slow.starts.clone();
    let start_lock = starts.lock().await;
    let loading = runtime.clone();
    let load = tokio::spawn(async move { loading.load(move || slow.clone()).await });
    until("the module is starting", || {
        runtime.system().whereis::<Fail>("module/slow#1/failing_actor").is_some()
    })
    .await;
    let reloads = AtomicUsize::new(0);
    let waits = async {
        let why = runtime.reload("catalog").await.unwrap_err();
        assert_eq!(why.to_string(), "the runtime has stopped");
        reloads.fetch_add(1, Ordering::Relaxed);
    };
    let begun = tokio::time::Instant::now();
    let stops = async {
        assert!(runtime.shutdown(Duration::from_secs(20)).await);
    };
    tokio::join!(waits, stops);
    assert!(begun.elapsed() < SOON, "{:?}", begun.elapsed());
    assert_eq!(reloads.load(Ordering::Relaxed), 1);
    assert_eq!(load.await.unwrap().unwrap_err().to_string(), "the runtime has stopped");
    drop(start_lock);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_within_its_time_limit() {
    let log = Log::default();
    let (first, last) = (log.clone(), log.clone());
    let runtime = BareRuntime::new("shop")
        .module(move || TestModule::new("infra", &[], &first))
        .module(move || TestModule::new("catalog", &["infra"], &last).fault(Fault::ShutdownHangs))
        .start()
        .await
        .unwrap();
    let asking = runtime.clone();
    let call =
        tokio::spawn(async move { asking.services().call("infra", crate::support::Hang).await });
    let view = runtime.services().service("infra");
    let running = async {
        while view.figures().await[0].1.as_ref().is_ok_and(|figures| figures.running == 0) {}
    };
    tokio::time::timeout(SOON, running).await.unwrap();
    let begun = tokio::time::Instant::now();
    assert!(!runtime.shutdown(Duration::from_secs(1)).await, "something was cut off");
    assert!(begun.elapsed() < Duration::from_secs(4), "{:?}", begun.elapsed());
    call.await.unwrap().unwrap_err();
}
