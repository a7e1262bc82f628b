//! Tests of starting, stopping and loading modules.

use std::time::Duration;

use umbel_actors::Backoff;
use umbel_actors::supervision::{EventKind, Intensity, Observed};
use umbel_app::modules::Failure;
use umbel_app::modules::{
    Change, Dependents, Ended, LoadError, Module, ModuleState, OfferError, Registration,
    RuntimeOptions, UnloadError,
};

use crate::support::fragile::{Fail, FragileModule, fail_actor};
use crate::support::{
    Ask, AskOther, BareRuntime, Fault, Log, Placed, STARTUP_FAULTS, TestModule, short_timeouts,
    until,
};

const SOON: Duration = Duration::from_secs(60);

fn shop(log: &Log) -> BareRuntime {
    let (ordering, catalog, infra) = (log.clone(), log.clone(), log.clone());
    BareRuntime::new("shop")
        .module(move || TestModule::new("ordering", &["catalog", "infra"], &ordering))
        .module(move || TestModule::new("catalog", &["infra"], &catalog))
        .module(move || TestModule::new("infra", &[], &infra))
}

#[tokio::test]
async fn modules_start_in_dependency_order_and_stop_in_reverse() {
    let log = Log::default();
    let plan = shop(&log).plan().unwrap();
    assert_eq!(plan.order().collect::<Vec<_>>(), ["infra", "catalog", "ordering"]);
    assert_eq!(log.all(), [""; 0], "nothing runs yet");

    let runtime = shop(&log).start().await.unwrap();
    let started = ["register infra", "start infra", "register catalog", "start catalog"];
    assert_eq!(log.take(), [&started[..], &["register ordering", "start ordering"]].concat());
    let (answer, _) = runtime.services().call("ordering", AskOther("infra".into())).await.unwrap();
    assert_eq!(answer, "1");

    runtime.shutdown(SOON).await;
    assert_eq!(log.take(), ["stop ordering", "stop catalog", "stop infra"]);
    assert_eq!(runtime.ended().await, Ended::ShutDown);
}

#[tokio::test(start_paused = true)]
async fn when_a_shutdown_hook_fails_the_other_modules_still_stop() {
    for fault in [Fault::Shutdown, Fault::ShutdownPanics, Fault::ShutdownHangs] {
        let log = Log::default();
        let (of_last, of_middle) = (log.clone(), log.clone());
        let of_first = log.clone();
        let runtime = BareRuntime::new("shop")
            .module(move || TestModule::new("infra", &[], &of_first))
            .module(move || TestModule::new("catalog", &["infra"], &of_middle).fault(fault))
            .module(move || TestModule::new("ordering", &["catalog"], &of_last))
            .options(short_timeouts())
            .start()
            .await
            .unwrap();
        log.take();
        runtime.shutdown(SOON).await;
        assert_eq!(log.take(), ["stop ordering", "stop catalog", "stop infra"], "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn when_a_module_fails_to_start_the_modules_before_it_are_stopped() {
    for fault in STARTUP_FAULTS {
        if fault == Fault::Unhealthy {
            // The health check delays only the replacement of a module, not its start.
            continue;
        }
        let log = Log::default();
        let (of_first, of_last) = (log.clone(), log.clone());
        let started = BareRuntime::new("shop")
            .module(move || TestModule::new("infra", &[], &of_first))
            .module(move || TestModule::new("ordering", &["infra"], &of_last).fault(fault))
            .options(short_timeouts())
            .start()
            .await;
        let why = started.unwrap_err().to_string();
        assert!(why.starts_with("module 'ordering' failed to "), "{fault:?}: {why}");
        let wanted = match fault {
            Fault::Register => "it cannot register",
            Fault::RegisterPanics => "it panicked: in on_register",
            Fault::Startup => "it cannot start",
            Fault::StartupPanics => "it panicked: in on_startup",
            Fault::StartupHangs => "its on_startup was still running after 300ms",
            Fault::Service => "the service cannot start",
            other => unreachable!("{other:?}"),
        };
        assert!(why.contains(wanted), "{fault:?}: {why}");
        let log = log.take();
        assert!(log.contains(&"stop infra".to_owned()), "{fault:?}: {log:?}");
    }
}

#[test]
fn inconsistent_modules_are_refused_before_anything_runs() {
    let log = Log::default();
    let (one, two) = (log.clone(), log.clone());
    let alone =
        BareRuntime::new("shop").module(move || TestModule::new("ordering", &["infra"], &one));
    assert_eq!(
        alone.plan().unwrap_err().to_string(),
        "module 'ordering' requires 'infra', which is not registered",
    );
    let first = log.clone();
    let twice = BareRuntime::new("shop")
        .module(move || TestModule::new("ordering", &[], &first))
        .module(move || TestModule::new("ordering", &[], &two));
    assert_eq!(twice.plan().unwrap_err().to_string(), "module 'ordering' is registered twice");
    let (one, two, three) = (log.clone(), log.clone(), log.clone());
    let circle = BareRuntime::new("shop")
        .module(move || TestModule::new("ordering", &["payment"], &one))
        .module(move || TestModule::new("payment", &["notification"], &two))
        .module(move || TestModule::new("notification", &["ordering"], &three));
    let why = circle.plan().unwrap_err().to_string();
    assert!(why.starts_with("modules require each other in a cycle: "), "{why}");
    let path: Vec<_> = why.split(": ").nth(1).unwrap().split(" -> ").collect();
    assert_eq!((path.len(), path.first()), (4, path.last()), "{why}");
}

#[cfg(not(feature = "database"))]
#[test]
fn without_the_database_feature_a_module_that_needs_a_database_is_refused() {
    struct NeedsDatabase;
    impl Module for NeedsDatabase {
        fn name(&self) -> &str {
            "reader"
        }
        fn needs(&self) -> umbel_app::modules::Needs {
            umbel_app::modules::Needs::database()
        }
    }
    let runtime = BareRuntime::new("shop").module(|| NeedsDatabase).plan();
    assert_eq!(
        runtime.unwrap_err().to_string(),
        "module 'reader' needs a database: enable the feature `database` of umbel",
    );
}

#[tokio::test]
async fn a_required_module_is_unloaded_only_together_with_its_dependents() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    let mut changes = runtime.changes();

    let why = runtime.unload("infra", Dependents::Refuse).await.unwrap_err();
    assert_eq!(
        why.to_string(),
        "module 'infra' is required by 'ordering', 'catalog': unload them first, or cascade",
    );
    assert_eq!(log.take(), [""; 0]);

    let unloaded = runtime.unload("infra", Dependents::Cascade).await.unwrap();
    assert_eq!(unloaded, ["ordering", "catalog", "infra"]);
    assert_eq!(log.take(), ["stop ordering", "stop catalog", "stop infra"]);
    for module in unloaded {
        let change = changes.recv().await.unwrap();
        assert_eq!((change.module, change.what), (module, Change::Unloaded));
    }
    assert!(runtime.modules().iter().all(|view| view.state == ModuleState::Unloaded));
    let again = runtime.unload("infra", Dependents::Refuse).await.unwrap_err();
    assert!(matches!(again, UnloadError::NotLoaded { .. }), "{again}");

    // The modules can be loaded again, each after those that it requires.
    let why = runtime.load_known("catalog").await.unwrap_err();
    assert_eq!(why.to_string(), "module 'catalog' requires 'infra', which is not loaded");
    for module in ["infra", "catalog", "ordering"] {
        runtime.load_known(module).await.unwrap();
    }
    let why = runtime.load_known("infra").await.unwrap_err();
    assert_eq!(why.to_string(), "module 'infra' is already loaded: reload or upgrade it");
    let why = runtime.load_known("infar").await.unwrap_err();
    assert_eq!(
        why.to_string(),
        "there is no module 'infar'; known modules: 'catalog', 'infra', 'ordering'",
    );
    runtime.services().call("catalog", AskOther("infra".into())).await.unwrap();
    runtime.shutdown(SOON).await;
    let stopped = runtime.load_known("infra").await.unwrap_err();
    assert!(matches!(stopped, LoadError::Stopped), "{stopped}");
}

#[tokio::test]
async fn an_unregistered_module_can_be_loaded_at_run_time() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    let new = log.clone();
    runtime.load(move || TestModule::new("payment", &["ordering"], &new)).await.unwrap();
    runtime.services().call("payment", Ask).await.unwrap();
    let views = runtime.modules();
    let payment = views.last().unwrap();
    assert_eq!(payment.to_string(), "payment running (instance 1), requires ordering");
    assert_eq!(payment.services, ["payment"]);
    let ordering = views.iter().find(|view| view.name == "ordering").unwrap();
    assert_eq!(ordering.dependents, ["payment"]);
    let new = log.clone();
    let twice = runtime.load(move || TestModule::new("payment", &[], &new)).await.unwrap_err();
    assert!(matches!(twice, LoadError::Loaded { .. }), "{twice}");
}

#[tokio::test(start_paused = true)]
async fn a_module_that_fails_to_load_leaves_nothing_behind() {
    let log = Log::default();
    let runtime = shop(&log).options(short_timeouts()).start().await.unwrap();
    for fault in STARTUP_FAULTS.into_iter().filter(|fault| *fault != Fault::Unhealthy) {
        let new = log.clone();
        let failed =
            runtime.load(move || TestModule::new("payment", &["infra"], &new).fault(fault)).await;
        failed.unwrap_err();
        assert_eq!(runtime.modules().len(), 3, "{fault:?}");
    }
    let new = log.clone();
    runtime.load(move || TestModule::new("payment", &["infra"], &new)).await.unwrap();
    runtime.services().call("payment", Ask).await.unwrap();
}

#[tokio::test]
async fn offers_of_required_modules_are_found_by_key_and_type() {
    struct OfferUser;
    impl Module for OfferUser {
        fn name(&self) -> &str {
            "user"
        }
        fn requires(&self) -> &[&str] {
            &["infra", "remote"]
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            assert_eq!(*module.offer_of::<String>("infra", "answer").unwrap(), "1");
            let wrong = module.offer_of::<u32>("infra", "answer").unwrap_err();
            assert_eq!(
                wrong.to_string(),
                "module 'infra' offers 'answer' as alloc::string::String, not as u32",
            );
            let absent = module.offer_of::<u32>("infra", "port").unwrap_err();
            assert_eq!(
                absent.to_string(),
                "module 'infra' does not offer 'port': it offers 'answer'",
            );
            let not_required = module.offer_of::<String>("catalog", "answer").unwrap_err();
            assert_eq!(
                not_required.to_string(),
                "module 'user' uses 'catalog' but does not require it",
            );
            let remote = module.offer_of::<String>("remote", "answer").unwrap_err();
            assert!(matches!(remote, OfferError::NotHere { .. }), "{remote}");
            module.offer("twice", 1_u32).offer("twice", 2_u32);
            Ok(())
        }
    }
    let log = Log::default();
    let runtime = shop(&log).elsewhere("remote").start().await.unwrap();
    let why = runtime.load(|| OfferUser).await.unwrap_err();
    assert_eq!(why.to_string(), "module 'user' failed to register: it offers 'twice' twice");
    let remote = runtime.modules().into_iter().find(|view| view.name == "remote").unwrap();
    assert_eq!(remote.state, ModuleState::Elsewhere);
}

fn fragile(log: &Log) -> BareRuntime {
    let part = |name, requires| {
        let module = FragileModule::new(name, requires, log);
        move || module.clone()
    };
    BareRuntime::new("shop")
        .module(part("infra", &[]))
        .module(part("catalog", &["infra"]))
        .module(part("ordering", &["catalog"]))
}

#[tokio::test]
async fn when_an_actor_fails_too_often_its_module_and_the_later_ones_are_restarted() {
    let log = Log::default();
    let runtime = fragile(&log).start().await.unwrap();
    log.take();
    let mut events = runtime.supervisor().events();

    fail_actor(runtime.system(), "catalog#1").await;
    let restarted = async {
        loop {
            if let Observed::Event(event) = events.next().await.unwrap()
                && matches!(event.what, EventKind::Restarted { .. })
            {
                break;
            }
        }
    };
    tokio::time::timeout(SOON, restarted).await.unwrap();
    assert_eq!(log.take(), [""; 0], "one restart of an actor does not restart its module");

    // The second failure exceeds the module's limit: it is restarted together with the module that
    // requires it.
    fail_actor(runtime.system(), "catalog#1").await;
    until("all modules are running again", || {
        let log = log.all();
        log.iter().filter(|line| line.starts_with("start")).count() == 2
            && runtime.modules().iter().all(|view| view.state == ModuleState::Running)
    })
    .await;
    let log = log.take();
    let of = |name: &str| -> Vec<_> { log.iter().filter(|line| line.contains(name)).collect() };
    assert_eq!(of("infra"), [""; 0], "{log:?}");
    assert_eq!(of("catalog"), ["stop catalog#1", "start catalog#1"], "{log:?}");
    assert_eq!(of("ordering"), ["stop ordering#1", "start ordering#1"], "{log:?}");
}

#[tokio::test]
async fn when_modules_fail_forever_the_runtime_ends_as_failed() {
    let log = Log::default();
    let options = RuntimeOptions {
        module_intensity: Intensity { restarts: 3, period: Duration::from_secs(60) },
        module_backoff: Backoff::none(),
        ..RuntimeOptions::default()
    };
    let runtime = fragile(&log).options(options).start().await.unwrap();
    let system = runtime.system().clone();
    let failing = tokio::spawn(async move {
        loop {
            if let Some(failing_actor) = system.whereis::<Fail>("module/infra#1/failing_actor") {
                let _ = failing_actor.tell(Fail).await;
            }
            tokio::task::yield_now().await;
        }
    });
    let ended = tokio::time::timeout(Duration::from_secs(30), runtime.ended()).await.unwrap();
    assert_eq!(ended, Ended::Failed);
    failing.abort();
    until("no module is loaded", || {
        runtime.modules().iter().all(|view| view.state == ModuleState::Unloaded)
    })
    .await;
    assert!(matches!(runtime.load_known("infra").await, Err(LoadError::Stopped)));
}

#[tokio::test]
async fn events_reach_the_handlers_of_all_modules() {
    let log = Log::default();
    let runtime = shop(&log).start().await.unwrap();
    log.take();
    let mut subscriber = runtime.events().subscribe::<Placed>().unwrap();
    assert_eq!(runtime.events().publish(Placed { order: 7 }).await.unwrap(), 4);
    assert_eq!(subscriber.next().await, Some(Placed { order: 7 }));
    until("all modules have handled it", || log.all().len() == 3).await;
    let mut log = log.take();
    log.sort_unstable();
    assert_eq!(log, ["catalog#1 has 7", "infra#1 has 7", "ordering#1 has 7"]);
}
