//! Services whose starts fail or hang.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::Instant;
use umbel_services::{
    CallContext, CallError, Failure, Handle, Hosted, Methods, Service, ServiceHost, ServiceManager,
    StartServiceError,
};

use crate::restarts::kill;
use crate::support::*;

const SECOND: Duration = Duration::from_secs(1);

/// A service that needs a database for its start and its health check. Its starts fail and panic in turn.
#[derive(Clone, Default)]
struct Table {
    is_down: Arc<AtomicBool>,
    starts: Arc<AtomicUsize>,
}

impl Table {
    async fn start(&self, services: &ServiceManager) -> Result<Hosted, StartServiceError> {
        let table = self.clone();
        Ok(services.start(ServiceHost::new("table", move || table.clone())).await?.unwrap())
    }
}

impl Service for Table {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Echo>()
    }

    async fn on_start(&self) -> Result<(), Failure> {
        if self.starts.fetch_add(1, Ordering::SeqCst).is_multiple_of(2) {
            return self.health().await;
        }
        self.health().await.unwrap();
        Ok(())
    }

    async fn health(&self) -> Result<(), Failure> {
        if self.is_down.load(Ordering::SeqCst) {
            Err(Failure::new("no connection"))
        } else {
            Ok(())
        }
    }
}

impl Handle<Echo> for Table {
    async fn handle(&self, Echo(text): Echo, _: &CallContext) -> Result<String, Failure> {
        Ok(text)
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_whose_restarts_fail_during_an_outage_refuses_calls_and_then_recovers() {
    for is_killed in [false, true] {
        let (services, table) = (manager(), Table::default());
        let hosted = table.start(&services).await.unwrap();
        table.is_down.store(true, Ordering::SeqCst);
        if is_killed {
            kill(&hosted).await;
        }
        tokio::time::sleep(100 * SECOND).await;
        let starts = table.starts.load(Ordering::SeqCst);
        assert!((20..30).contains(&starts), "{starts}");
        let stopped = services.call("table", Echo("?".into())).await;
        assert_eq!(stopped, Err(CallError::Stopped { service: "table".into() }));
        assert!(!hosted.view().is_well());

        table.is_down.store(false, Ordering::SeqCst);
        tokio::time::sleep(6 * SECOND).await;
        assert!(hosted.view().is_well());
        assert_eq!(services.call("table", Echo("on".into())).await.as_deref(), Ok("on"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_during_failing_restarts_is_prompt_and_clean() {
    let (services, table) = (manager(), Table::default());
    table.start(&services).await.unwrap();
    table.is_down.store(true, Ordering::SeqCst);
    tokio::time::sleep(30 * SECOND).await;
    let begun = Instant::now();
    let report = services.system().shutdown(60 * SECOND).await;
    assert!(report.is_clean(), "{report}");
    assert!(begun.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_hangs_is_cancelled_and_a_slow_one_gets_more_time() {
    /// A service whose start takes this time, and which is healthy if it takes any.
    struct Slow(Duration);

    impl Service for Slow {
        fn methods(methods: Methods<Self>) -> Methods<Self> {
            methods
        }

        async fn on_start(&self) -> Result<(), Failure> {
            tokio::time::sleep(self.0).await;
            Ok(())
        }

        async fn health(&self) -> Result<(), Failure> {
            if self.0.is_zero() { Err(Failure::new("no connection")) } else { Ok(()) }
        }
    }

    let starts = AtomicUsize::new(0);
    let make = move || Slow([0, 86_400, 90][starts.fetch_add(1, Ordering::SeqCst)] * SECOND);
    let slow = ServiceHost::new("slow", make).start(&system()).await.unwrap();
    tokio::time::sleep((15 + 60 + 90 + 1) * SECOND).await;
    assert!(slow.view().is_well());
}

#[tokio::test(start_paused = true)]
async fn a_first_start_that_fails_is_an_error() {
    let table = Table { is_down: Arc::new(true.into()), ..Table::default() };
    let Err(StartServiceError::Start(why)) = table.start(&manager()).await else { panic!() };
    assert!(why.reason().contains("no connection"), "{why}");
}
