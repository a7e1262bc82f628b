//! Background tasks that keep failing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::{Backoff, Strategy};
use umbel_app::modules::{Failure, Module, ModuleContext, Registration, Runtime, RuntimeOptions};
use umbel_testkit::modules::BareRuntime;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

/// A module whose task fails and panics in turn, until it has made `failures` attempts.
#[derive(Clone)]
struct Rates {
    failures: u32,
    attempts: Arc<AtomicU32>,
    startups: Arc<AtomicU32>,
}

impl Module for Rates {
    fn name(&self) -> &str {
        "rates"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let rates = self.clone();
        module.strategy(Strategy::OneForAll).intensity(0, HOUR);
        module.task("fetch", move |_| rates.clone().fetch());
        Ok(())
    }

    async fn on_startup(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.startups.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

impl Rates {
    async fn start(backoff: Backoff, failures: u32) -> (Self, Runtime) {
        let rates = Self { failures, attempts: Arc::default(), startups: Arc::default() };
        let module = rates.clone();
        let options = RuntimeOptions { module_backoff: backoff, ..RuntimeOptions::default() };
        let runtime = BareRuntime::new("shop").options(options).module(move || module.clone());
        (rates, runtime.start().await.unwrap())
    }

    async fn fetch(self) -> Result<(), Failure> {
        match self.attempts.fetch_add(1, Ordering::SeqCst) {
            earlier if earlier >= self.failures => Ok(()),
            earlier if earlier.is_multiple_of(2) => Err(Failure::new("connection refused")),
            _ => panic!("no rates"),
        }
    }

    fn attempts(&self) -> u32 {
        self.attempts.load(Ordering::SeqCst)
    }
}

#[tokio::test(start_paused = true)]
async fn after_errors_and_panics_only_the_task_restarts_until_it_returns_ok() {
    let (rates, runtime) = Rates::start(Backoff::constant(SECOND), 40).await;
    sleep(20 * SECOND + SECOND / 2).await;
    assert_eq!(rates.attempts(), 21);
    assert_eq!(runtime.health().await[0].why, None);
    sleep(100 * SECOND).await;
    assert_eq!(rates.attempts(), 41);
    assert_eq!(rates.startups.load(Ordering::SeqCst), 1);
    assert!(runtime.shutdown(HOUR).await);
}

#[tokio::test(start_paused = true)]
async fn a_task_without_a_back_off_does_not_spin() {
    let (rates, runtime) = Rates::start(Backoff::none(), u32::MAX).await;
    sleep(SECOND).await;
    assert!((9..=11).contains(&rates.attempts()), "{}", rates.attempts());
    assert!(runtime.shutdown(HOUR).await);
}

#[tokio::test(start_paused = true)]
async fn during_a_back_off_a_reload_and_a_shutdown_are_prompt_and_clean() {
    let (rates, runtime) = Rates::start(Backoff::constant(HOUR), u32::MAX).await;
    sleep(SECOND).await;
    let began = Instant::now();
    runtime.reload("rates").await.unwrap();
    assert!(began.elapsed() < SECOND);
    sleep(SECOND).await;
    assert_eq!(rates.attempts(), 2);
    // The task of the earlier instance makes no further attempt.
    sleep(HOUR).await;
    assert_eq!(rates.attempts(), 3);

    let began = Instant::now();
    let report = runtime.system().shutdown(HOUR).await;
    assert!(report.is_clean(), "{report}");
    assert!(began.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn tasks_that_fail_in_each_stage_of_a_shutdown_leave_it_clean() {
    /// A module that stops before `rates`, and takes its time.
    struct Slow;

    impl Module for Slow {
        fn name(&self) -> &str {
            "slow"
        }

        fn requires(&self) -> &[&str] {
            &["rates"]
        }

        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            module.task("error", |context| async move {
                context.retiring().await;
                sleep(3 * SECOND).await;
                Err(Failure::new("the partner has timed out"))
            });
            module.task("panic", |context| async move {
                context.retiring().await;
                panic!("the partner has hung up")
            });
            Ok(())
        }

        async fn on_shutdown(&self, _: &ModuleContext) -> Result<(), Failure> {
            sleep(3 * SECOND).await;
            Ok(())
        }
    }

    let (_, runtime) = Rates::start(Backoff::none(), u32::MAX).await;
    runtime.load(|| Slow).await.unwrap();
    sleep(SECOND).await;
    assert_eq!(runtime.health().await.iter().filter(|it| it.why.is_none()).count(), 2);
    let report = runtime.system().shutdown(HOUR).await;
    assert!(report.is_clean(), "{report}");
}
