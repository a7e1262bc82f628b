//! Calls while a service stops, fails or restarts.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::support::*;
use tokio::task::JoinSet;
use tokio::time::Instant;
use umbel_actors::Strategy;
use umbel_actors::Supervisor;
use umbel_services::{
    CallContext, CallError, Directory, Executed, Failure, Handle, HostOptions, LocalDirectory,
    Methods, Service, ServiceHost, ServiceManager,
};

const SECOND: Duration = Duration::from_secs(1);

/// Kills the current incarnation, as a bug in the actor would.
pub(crate) async fn kill(desk: &umbel_services::ServiceRef) {
    let children = desk.supervisor().cell().get_children();
    assert_eq!(children.len(), 1);
    let incarnation = desk.address().watch();
    children[0].kill();
    incarnation.await;
}

#[tokio::test(start_paused = true)]
async fn when_a_service_is_killed_every_caller_learns_whether_its_request_was_executed() {
    let services = manager();
    let (host, book) = desk(HostOptions { workers: 2, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..5 {
        let handle = services.service("desk");
        calls.spawn(async move { handle.call_with(once(), Wait).await });
    }
    until("all requests have arrived", || desk.figures().waiting == 3).await;
    kill(&desk).await;
    let outcomes = calls.join_all().await;
    let stopped = CallError::Stopped { service: "desk".into() };
    let lost = |why: &CallError| matches!(why, CallError::Lost { .. });
    let of = |is: &dyn Fn(&CallError) -> bool| {
        outcomes.iter().filter(|outcome| outcome.as_ref().is_err_and(is)).count()
    };
    assert_eq!((of(&lost), of(&|why| *why == stopped)), (2, 3), "{outcomes:?}");
    assert_eq!((book.executed(), book.dropped()), (2, 2));
    // The same handle calls the next incarnation.
    let handle = services.service("desk");
    assert_eq!(handle.call(Echo("on".into())).await.as_deref(), Ok("on"));
    let figures = desk.figures();
    assert_eq!((book.starts(), figures.restarts), (2, 1));
    assert_eq!((figures.errors["lost"], figures.errors["stopped"]), (2, 3));
    assert_eq!((figures.waiting, figures.running), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_requests_that_are_safe_to_repeat_are_executed() {
    let services = manager();
    let (host, book) = desk(HostOptions { workers: 1, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    let handle = services.service("desk");
    let running = handle.clone();
    let running = tokio::spawn(async move { running.call(WaitAgain).await });
    until("it runs", || book.running() == 1).await;
    let waits = handle.clone();
    let waits = tokio::spawn(async move { waits.call(Wait).await });
    until("it waits", || desk.figures().waiting == 1).await;
    let begun = Instant::now();
    kill(&desk).await;
    book.gate.add_permits(9);
    assert_eq!(running.await.unwrap(), Ok(2), "the second attempt");
    assert_eq!(waits.await.unwrap(), Ok(2), "the second attempt");
    assert!(begun.elapsed() >= SECOND, "a second apart: {:?}", begun.elapsed());
    assert_eq!((book.executed(), book.starts()), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_request_that_may_have_been_executed_is_retried_only_if_it_is_idempotent() {
    let services = manager();
    let (host, book) = desk(HostOptions::default());
    let desk = services.start(host).await.unwrap().unwrap();
    let handle = services.service("desk");
    let call = tokio::spawn(async move { handle.call(Wait).await });
    until("it runs", || book.running() == 1).await;
    kill(&desk).await;
    let lost = call.await.unwrap().unwrap_err();
    assert!(matches!(lost, CallError::Lost { .. }), "{lost}");
    assert_eq!(book.executed(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_failed_retry_does_not_hide_that_the_first_attempt_may_have_been_executed() {
    let services = manager();
    let (host, book) = desk(HostOptions { max_restarts: 0, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    let handle = services.service("desk");
    let call = tokio::spawn(async move { handle.call(WaitAgain).await });
    until("it runs", || book.running() == 1).await;
    // The service may not restart, so the second attempt finds no instance.
    kill(&desk).await;
    let why = call.await.unwrap().unwrap_err();
    assert_eq!((book.executed(), why.executed()), (1, Executed::Unknown), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_hedge_does_not_hide_that_the_other_attempt_may_have_been_executed() {
    let options = || HostOptions { workers: 1, ..HostOptions::default() };
    for first_to_be_killed in [0, 1] {
        let services = manager();
        let (first, a) = desk(options());
        let (second, b) = desk(options());
        let first = services.start(first).await.unwrap().unwrap();
        let second = services.start(second.instance("2")).await.unwrap().unwrap();
        let busy = services.service("desk");
        let (keeps, waits) = (busy.clone(), busy.clone());
        let keeps = tokio::spawn(async move { keeps.call_with(once(), Wait).await });
        until("one instance is busy", || a.running() + b.running() == 1).await;
        let hedged = once().hedge_after(SECOND / 10);
        let call = tokio::spawn(async move { waits.call_with(hedged, WaitAgain).await });
        let waiting = || first.figures().waiting + second.figures().waiting;
        until("the call runs at one instance and waits at the other", || {
            a.running() + b.running() == 2 && waiting() == 1
        })
        .await;
        let both = [&first, &second];
        kill(both[first_to_be_killed]).await;
        kill(both[1 - first_to_be_killed]).await;
        let why = call.await.unwrap().unwrap_err();
        assert_eq!(why.executed(), Executed::Unknown, "{why}");
        keeps.await.unwrap().unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_failure_from_one_hedged_attempt_is_returned_if_the_other_was_never_started() {
    let options = || HostOptions { workers: 1, ..HostOptions::default() };
    let services = manager();
    let ((first, _), (second, b)) = (desk(options()), desk(options()));
    services.start(first).await.unwrap().unwrap();
    let second = services.start(second.instance("2")).await.unwrap().unwrap();
    let handle = services.service("desk");
    let (works, waits) = (handle.clone(), handle.clone());
    let works = tokio::spawn(async move { works.call_with(once(), Work(300)).await });
    tokio::task::yield_now().await;
    let waits = tokio::spawn(async move { waits.call_with(once(), Wait).await });
    until("the other instance is blocked", || b.running() == 1).await;
    let hedged = once().idempotent(true).hedge_after(SECOND / 10);
    let call = tokio::spawn(async move { handle.call_with(hedged, Fail::Sold).await });
    works.await.unwrap().unwrap();
    until("it waits at the other", || second.figures().waiting == 1).await;
    kill(&second).await;
    let why = call.await.unwrap().unwrap_err();
    assert_eq!(why.to_string(), "all are sold (sold_out)");
    waits.await.unwrap().unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn a_service_that_is_stopped_executes_its_accepted_requests_first() {
    let services = manager();
    let (host, book) = desk(HostOptions { workers: 2, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..6 {
        let handle = services.service("desk");
        calls.spawn(async move { handle.call_with(once(), Work(100)).await });
    }
    until("all requests have arrived", || desk.figures().requests == 6).await;
    assert!(desk.stop(10 * SECOND).await);
    assert_eq!(calls.join_all().await, vec![Ok(()); 6]);
    assert_eq!(book.stops.load(Ordering::SeqCst), 1);
    let stopped = services.service("desk").call(Echo("?".into())).await.unwrap_err();
    assert_eq!(stopped, CallError::NotFound { service: "desk".into(), waited: 5 * SECOND });
}

#[tokio::test(start_paused = true)]
async fn requests_that_do_not_finish_within_the_drain_end_as_lost_or_stopped() {
    let services = manager();
    let (host, book) = desk(HostOptions { workers: 1, drain: SECOND, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    let mut calls = JoinSet::new();
    for _ in 0..2 {
        let handle = services.service("desk");
        calls.spawn(async move { handle.call_with(once(), Wait).await });
    }
    until("all requests have arrived", || desk.figures().waiting == 1).await;
    let begun = Instant::now();
    assert!(!desk.stop(SECOND).await);
    assert_eq!(begun.elapsed(), 2 * SECOND, "one second to become idle, and one to drain");
    let outcomes = calls.join_all().await;
    let lost = |outcome: &&Result<u32, CallError>| matches!(outcome, Err(CallError::Lost { .. }));
    let stopped =
        |outcome: &&Result<u32, CallError>| matches!(outcome, Err(CallError::Stopped { .. }));
    assert_eq!(outcomes.iter().filter(lost).count(), 1, "{outcomes:?}");
    assert_eq!(outcomes.iter().filter(stopped).count(), 1, "{outcomes:?}");
    assert_eq!(book.executed(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_unhealthy_service_is_restarted_and_serves_again() {
    let services = manager();
    let (host, book) = desk(HostOptions::default());
    let desk = services.start(host).await.unwrap().unwrap();
    *book.health.lock() = Err("the till is stuck");
    until("it is reported unhealthy", || !desk.view().is_well()).await;
    until("it is restarted", || book.starts() == 2).await;
    *book.health.lock() = Ok(());
    until("it is healthy", || desk.view().is_well()).await;
    let handle = services.service("desk");
    assert_eq!(handle.call(Echo("on".into())).await.as_deref(), Ok("on"));
    assert_eq!(desk.figures().restarts, 1);
}

#[tokio::test(start_paused = true)]
async fn a_service_that_stays_unhealthy_uses_up_no_restart_and_recovers() {
    let services = manager();
    let (host, book) = desk(HostOptions { max_restarts: 0, ..HostOptions::default() });
    let desk = services.start(host).await.unwrap().unwrap();
    *book.health.lock() = Err("the database is down");
    tokio::time::sleep(601 * SECOND).await;
    assert_eq!((desk.view().is_well(), desk.figures().restarts), (false, 40));
    *book.health.lock() = Ok(());
    assert!(services.until_handed_out(desk.view(), 6 * SECOND).await);
    assert_eq!(services.call("desk", Echo("on".into())).await.as_deref(), Ok("on"));
}

#[tokio::test(start_paused = true)]
async fn an_unhealthy_instance_gets_no_requests_while_another_is_healthy() {
    let services = manager();
    let (first, unhealthy) = desk(HostOptions { health_failures: 1_000, ..HostOptions::default() });
    let (second, healthy) = desk(HostOptions::default());
    services.start(first).await.unwrap();
    services.start(second.instance("2")).await.unwrap();
    let handle = services.service("desk");
    for _ in 0..10 {
        handle.call(Echo("x".into())).await.unwrap();
    }
    assert_eq!((unhealthy.executed(), healthy.executed()), (5, 5), "they take turns");
    *unhealthy.health.lock() = Err("the till is stuck");
    tokio::time::sleep(6 * SECOND).await;
    for _ in 0..10 {
        handle.call(Echo("x".into())).await.unwrap();
    }
    assert_eq!((unhealthy.executed(), healthy.executed()), (5, 15));
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_starts_unhealthy_gets_no_requests_until_it_is_healthy() {
    let services = manager();
    let (first, serving) = desk(HostOptions::default());
    services.start(first).await.unwrap();
    let (second, unhealthy) = desk(HostOptions::default());
    *unhealthy.health.lock() = Err("the till is not there yet");
    let second = services.start(second.instance("2")).await.unwrap().unwrap();
    assert!(!second.view().is_well(), "its health is checked before the start completes");
    let handle = services.service("desk");
    for _ in 0..10 {
        handle.call(Echo("x".into())).await.unwrap();
    }
    assert_eq!((serving.executed(), unhealthy.executed()), (10, 0));
    *unhealthy.health.lock() = Ok(());
    assert!(
        services.until_handed_out(second.view(), 6 * SECOND).await,
        "it is available after the next health check"
    );
    for _ in 0..10 {
        handle.call(Echo("x".into())).await.unwrap();
    }
    assert_eq!((serving.executed(), unhealthy.executed(), unhealthy.starts()), (15, 5, 1));
}

#[tokio::test(start_paused = true)]
async fn the_health_check_at_the_start_does_not_count_towards_a_restart() {
    let services = manager();
    let (host, book) = desk(HostOptions { health_failures: 1, ..HostOptions::default() });
    *book.health.lock() = Err("the till is not there yet");
    let begun = Instant::now();
    services.start(host).await.unwrap().unwrap();
    let handle = services.service("desk");
    let served = handle.call(Echo("on".into())).await;
    assert_eq!(served.as_deref(), Ok("on"), "a running instance is used if none is healthy");
    until("it is restarted", || book.starts() == 2).await;
    assert!(begun.elapsed() >= 5 * SECOND, "{:?}", begun.elapsed());
}

/// A service whose health check panics or hangs.
struct BadHealthCheck(&'static str);

impl Service for BadHealthCheck {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Echo>()
    }

    async fn health(&self) -> Result<(), Failure> {
        match self.0 {
            "panics" => panic!("health check panicked"),
            _ => std::future::pending().await,
        }
    }
}

impl Handle<Echo> for BadHealthCheck {
    async fn handle(&self, Echo(text): Echo, _: &CallContext) -> Result<String, Failure> {
        Ok(text)
    }
}

#[tokio::test(start_paused = true)]
async fn a_health_check_that_hangs_or_panics_delays_the_start_only_briefly() {
    for how in ["panics", "hangs"] {
        let begun = Instant::now();
        let service = ServiceHost::new("bad_health_check", move || BadHealthCheck(how))
            .start(&system())
            .await
            .unwrap();
        assert!(!service.view().is_well());
        assert!(begun.elapsed() <= SECOND, "{how}: {:?}", begun.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_is_notified_when_the_health_of_an_instance_changes() {
    let services = manager();
    let directory = LocalDirectory::new();
    let mut books = Vec::new();
    for instance in ["1", "2"] {
        let (host, book) = desk(HostOptions { health_failures: 1_000, ..HostOptions::default() });
        let desk = host.instance(instance).start(services.system()).await.unwrap();
        directory.register(desk.view().clone()).await.unwrap();
        books.push(book);
    }
    let mut follow = directory.follow("desk");
    assert_eq!(follow.instances().len(), 2);
    for (is_well, handed_out) in [(Err("the till is stuck"), 1), (Ok(()), 2)] {
        *books[0].health.lock() = is_well;
        let changed = tokio::time::timeout(6 * SECOND, follow.changed()).await;
        assert!(changed.is_ok(), "{is_well:?}");
        assert_eq!(follow.instances().len(), handed_out);
    }
    // A change before the call of `changed` is also reported. A change that does not affect the
    // list is not.
    *books[1].health.lock() = Err("the till is stuck");
    tokio::time::sleep(6 * SECOND).await;
    follow.changed().await;
    assert_eq!(follow.instances().len(), 1);
    assert!(tokio::time::timeout(60 * SECOND, follow.changed()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn no_call_fails_while_instances_are_replaced() {
    let services = manager();
    let (host, _) = desk(HostOptions::default());
    let mut serving = services.start(host).await.unwrap().unwrap();
    let mut calls = JoinSet::new();
    for number in 2..20 {
        for _ in 0..50 {
            let handle = services.service("desk");
            calls.spawn(async move { handle.call(Work(30)).await });
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let (next, _) = desk(HostOptions::default());
        let next = services.start(next.instance(number.to_string())).await.unwrap().unwrap();
        let before = std::mem::replace(&mut serving, next);
        tokio::spawn(async move { before.stop(10 * SECOND).await });
    }
    let outcomes = calls.join_all().await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    assert_eq!(outcomes.len(), 900);
}

#[tokio::test(start_paused = true)]
async fn a_service_can_be_a_child_of_another_supervisor() {
    let system = system();
    let directory = LocalDirectory::new();
    let services = ServiceManager::builder(&system).directory(directory.clone()).build();
    let (host, book) = desk(HostOptions::default());
    let child = host.child(&system);
    let tree = Supervisor::new("shop", Strategy::RestForOne).child(child.spec);
    let tree = system.supervise(tree).await.unwrap();
    directory.register(child.view.clone()).await.unwrap();
    let handle = services.service("desk");
    assert_eq!(handle.call(Echo("on".into())).await.as_deref(), Ok("on"));
    let snapshot = tree.snapshot().await.unwrap().to_string();
    assert!(snapshot.contains("service/desk/1"), "{snapshot}");
    tree.stop().await;
    assert_eq!(book.stops.load(Ordering::SeqCst), 1);
    assert!(directory.register(child.view).await.is_err(), "it has ended");
}

struct DuplicateMethod;

impl Service for DuplicateMethod {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Echo>().on::<Echo>()
    }
}

impl Handle<Echo> for DuplicateMethod {
    async fn handle(&self, Echo(text): Echo, _: &CallContext) -> Result<String, Failure> {
        Ok(text)
    }
}

#[tokio::test(start_paused = true)]
async fn a_service_with_two_methods_of_the_same_name_fails_to_start() {
    let refused =
        ServiceHost::new("double", || DuplicateMethod).start(&system()).await.unwrap_err();
    let mut why = refused.to_string();
    let mut source = std::error::Error::source(&refused);
    while let Some(cause) = source {
        why += &format!(": {cause}");
        source = cause.source();
    }
    assert!(why.contains("two methods named \"echo\""), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_second_instance_with_the_same_name_is_refused() {
    let services = manager();
    let (first, _) = desk(HostOptions::default());
    services.start(first).await.unwrap();
    let (second, _) = desk(HostOptions::default());
    assert!(services.start(second).await.is_err());
    let (third, _) = desk(HostOptions::default());
    assert!(services.start(third.instance("3")).await.is_ok());
}
