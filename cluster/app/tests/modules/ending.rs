//! The order in which modules end, alone and with their system.

use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use umbel_actors::__private::stages::{Deadline, Stage, Staged};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message};
use umbel_app::modules::{Ended, Event, Failure, Module, ModuleContext, Registration, Runtime};
use umbel_services::{CallContext, Handle, Method, Methods, Service, ServiceHost};
use umbel_testkit::modules::{BareRuntime, Log, Placed, until};

const WITHIN: Duration = Duration::from_secs(20);

#[derive(Clone, Serialize, Deserialize)]
struct Paid;

impl Event for Paid {
    const TOPIC: &'static str = "paid";
}

#[derive(Clone)]
struct Parts(&'static str, Log, fn(&mut Registration, Log));

impl Module for Parts {
    fn name(&self) -> &str {
        self.0
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        self.2(module, self.1.clone());
        Ok(())
    }

    async fn on_shutdown(&self, _: &ModuleContext) -> Result<(), Failure> {
        self.1.add(format!("stop {}", self.0));
        Ok(())
    }
}

/// Starts `payment` with these parts, and then `mail`, which logs each payment.
async fn shop(log: &Log, parts: fn(&mut Registration, Log)) -> Runtime {
    let payment = Parts("payment", log.clone(), parts);
    let mail = Parts("mail", log.clone(), |module, log| {
        module.on_event(move |Paid, _| {
            log.add("mail".to_owned());
            async { Ok(()) }
        });
    });
    let shop = BareRuntime::new("shop").module(move || payment.clone());
    shop.module(move || mail.clone()).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn events_that_queued_events_cause_are_handled_before_the_first_hook() {
    for by_system in [false, true] {
        let log = Log::default();
        let runtime = shop(&log, |module, _| {
            module.on_event(|_: Placed, context: ModuleContext| async move {
                sleep(Duration::from_millis(50)).await;
                context.events().publish(Paid).await?;
                Ok(())
            });
        })
        .await;
        for order in 0..100 {
            runtime.events().publish(Placed { order }).await.unwrap();
        }
        assert!(match by_system {
            true => runtime.system().shutdown(WITHIN).await.is_clean(),
            false => runtime.shutdown(WITHIN).await,
        });
        assert_eq!(log.take(), [vec!["mail"; 100], vec!["stop mail", "stop payment"]].concat());
        assert_eq!(runtime.ended().await, Ended::ShutDown);
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_finishes_its_work_at_a_reload_and_at_the_shutdown() {
    let log = Log::default();
    let runtime = shop(&log, |module, _| {
        module.task("settle", |context| async move {
            context.events().publish(Paid).await?;
            context.retiring().await;
            sleep(Duration::from_secs(8)).await;
            context.events().publish(Paid).await?;
            Ok(())
        });
    })
    .await;
    until("the task has begun", || log.all().len() == 1).await;
    runtime.reload("payment").await.unwrap();
    sleep(WITHIN).await;
    assert_eq!(log.take(), ["mail", "mail", "mail", "stop payment"]);
    assert!(runtime.shutdown(WITHIN).await);
    assert_eq!(log.take(), ["mail", "stop mail", "stop payment"]);
}

#[tokio::test(start_paused = true)]
async fn a_task_that_does_not_end_is_named_in_the_report_and_the_hooks_still_run() {
    let log = Log::default();
    let runtime = shop(&log, |module, _| _ = module.task("settle", |_| pending())).await;
    sleep(WITHIN).await;
    let report = runtime.system().shutdown(WITHIN).await;
    assert_eq!(
        report.failed,
        ["module 'payment' (task 'settle' was cut off: let it return at `retiring`)"]
    );
    assert_eq!(log.take(), ["stop mail", "stop payment"]);
    assert_eq!(runtime.system().final_report().await, report);
}

#[tokio::test(start_paused = true)]
async fn a_handler_can_shut_its_own_system_down() {
    let runtime = shop(&Log::default(), |module, _| {
        module.on_event(|_: Placed, context: ModuleContext| async move {
            context.system().shutdown(WITHIN).await;
            Ok(())
        });
    })
    .await;
    runtime.events().publish(Placed { order: 1 }).await.unwrap();
    let report = runtime.system().final_report().await;
    assert!(report.is_clean(), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_task_can_shut_its_own_system_down() {
    let runtime = shop(&Log::default(), |module, _| {
        module.task("import", |context| async move {
            context.system().shutdown(WITHIN).await;
            Ok(())
        });
    })
    .await;
    let report = runtime.system().final_report().await;
    assert!(report.is_clean(), "{report}");
}

/// Stored work that ends 3 s after it was first told to.
#[derive(Default)]
struct Jobs(OnceLock<Instant>);

impl Staged for Jobs {
    fn stages(&self) -> &'static [Stage] {
        &[Stage::StoredWork]
    }

    fn stop(self: Arc<Self>, _: Stage, deadline: Deadline) -> BoxFuture<'static, Vec<String>> {
        Box::pin(async move {
            let end = *self.0.get_or_init(Instant::now) + Duration::from_secs(3);
            let ended = timeout_at(deadline.work, sleep_until(end)).await;
            Vec::from_iter(ended.err().map(|_| "jobs".to_owned()))
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_does_not_end_leaves_time_for_jobs() {
    let runtime = shop(&Log::default(), |module, _| _ = module.task("settle", |_| pending())).await;
    let jobs = Arc::new(Jobs::default());
    runtime.system().add_staged(Arc::<Jobs>::downgrade(&jobs));
    sleep(WITHIN).await;
    let report = runtime.system().shutdown(WITHIN).await;
    assert!(matches!(&report.failed[..], [only] if only.contains("settle")), "{report}");
}

struct Sleeper;

#[derive(Debug, Message)]
struct Seconds(u64);

/// Starts with these messages in its mailbox.
impl Actor for Sleeper {
    type Msg = Seconds;
    type State = ();
    type Arguments = Vec<u64>;

    async fn pre_start(
        &self,
        myself: ActorRef<Seconds>,
        mail: Vec<u64>,
    ) -> Result<(), ActorProcessingErr> {
        for seconds in mail {
            umbel_actors::Myself::address(&myself).tell(Seconds(seconds)).await.unwrap();
        }
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Seconds>,
        Seconds(seconds): Seconds,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        sleep(Duration::from_secs(seconds)).await;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_stuck_actor_of_a_module_is_in_the_report_with_its_messages() {
    for within in [WITHIN, Duration::MAX] {
        let runtime = shop(&Log::default(), |module, _| {
            _ = module.actor("stuck", || (Sleeper, vec![999; 3]))
        })
        .await;
        let report = runtime.system().shutdown(within).await;
        assert!(report.lost_messages == 2 && report.to_string().contains("stuck"), "{report}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_deadline_gives_the_actors_of_a_module_time_for_their_mailboxes() {
    let runtime =
        shop(&Log::default(), |module, _| _ = module.actor("slow", || (Sleeper, vec![1; 20])))
            .await;
    let report = runtime.system().shutdown(WITHIN * 5).await;
    assert!(report.is_clean(), "{report}");
}

#[tokio::test(start_paused = true)]
async fn ended_waits_for_the_rest_of_the_system_and_the_final_report_has_the_losses_of_all_ends() {
    let runtime = shop(&Log::default(), |_, _| ()).await;
    let system = runtime.system();
    let other = system.begin_end(WITHIN);
    let mut report = system.shutdown(WITHIN).await;
    assert!(timeout(WITHIN, runtime.ended()).await.is_err());
    for (ending, loss) in [(system.begin_end(WITHIN), "one"), (other, "two")] {
        report.failed = vec![loss.to_owned()];
        ending.finish(&mut report).await;
    }
    assert_eq!(runtime.ended().await, Ended::ShutDown);
    assert_eq!(system.final_report().await.failed, ["one", "two"]);
}

#[derive(Clone, Serialize, Deserialize)]
struct Stuck;

impl Method for Stuck {
    const NAME: &'static str = "stuck";
    type Answer = ();
}

struct Till(Log);

impl Service for Till {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Stuck>()
    }
}

impl Handle<Stuck> for Till {
    async fn handle(&self, _: Stuck, _: &CallContext) -> Result<(), Failure> {
        self.0.add("called".to_owned());
        pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_cut_off_leaves_time_for_the_hooks_of_the_next_module() {
    let log = Log::default();
    let mail = Parts("mail", log.clone(), |_, _| {});
    let payment = Parts("payment", log.clone(), |module, log| {
        module.service(ServiceHost::new("till", move || Till(log.clone())));
    });
    let runtime = BareRuntime::new("shop").module(move || mail.clone());
    let runtime = runtime.module(move || payment.clone()).start().await.unwrap();
    let services = runtime.services().clone();
    tokio::spawn(async move { services.call("till", Stuck).await });
    until("the call runs", || !log.all().is_empty()).await;
    let report = runtime.system().shutdown(WITHIN).await.to_string();
    assert!(report.contains("cut off") && !report.contains("did not stop in time"), "{report}");
    assert_eq!(log.take(), ["called", "stop payment", "stop mail"]);
}
