//! Instances that pass their health checks, but do not answer calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use umbel_services::{
    CallContext, CallError, CallOptions, Chain, Failure, Handle, HostOptions, Logging, Method,
    Methods, Service, ServiceHandle, ServiceHost, ServiceManager, ServiceOptions,
};

use crate::support::*;

const SECOND: Duration = Duration::from_secs(1);

/// Starts instances of the desk, which hang in `Wait` and `WaitAgain` until their gates open.
async fn desks<const N: usize>(
    services: &ServiceManager,
    workers: usize,
) -> (ServiceHandle, [Arc<Book>; N]) {
    let mut books = Vec::new();
    for number in 0..N {
        let (host, book) = desk(HostOptions { workers, ..HostOptions::default() });
        services.start(host.instance(number.to_string())).await.unwrap().unwrap();
        books.push(book);
    }
    (services.service("desk"), books.try_into().unwrap())
}

/// Makes `count` calls at the same time, and returns the number of those that succeeded.
async fn successes<M: Method + Clone>(
    desk: &ServiceHandle,
    count: usize,
    (options, request): (CallOptions, M),
) -> usize {
    let mut calls = JoinSet::new();
    for _ in 0..count {
        let (desk, options, request) = (desk.clone(), options.clone(), request.clone());
        calls.spawn(async move { desk.call_with(options, request).await.is_ok() });
    }
    calls.join_all().await.into_iter().filter(|succeeded| *succeeded).count()
}

#[tokio::test(start_paused = true)]
async fn idempotent_calls_to_a_hung_instance_are_answered_by_another_and_later_ones_avoid_it() {
    let services = manager();
    let (desk, [hung, healthy]) = desks(&services, 10).await;
    healthy.gate.add_permits(1000);
    let begun = Instant::now();
    assert_eq!(successes(&desk, 100, (CallOptions::new(), WaitAgain)).await, 100);
    assert_eq!((begun.elapsed().as_secs(), healthy.executed()), (10, 100));

    let executed = hung.executed();
    assert_eq!(successes(&desk, 100, (CallOptions::new(), Wait)).await, 100);
    assert_eq!((begun.elapsed().as_secs(), hung.executed()), (10, executed));
}

#[tokio::test(start_paused = true)]
async fn idempotent_calls_succeed_while_two_of_three_instances_hang() {
    let services = manager();
    let (desk, [_, _, healthy]) = desks(&services, 10).await;
    healthy.gate.add_permits(1000);
    assert_eq!(successes(&desk, 90, (CallOptions::new(), WaitAgain)).await, 90);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_of_the_second_copy_of_a_running_request_does_not_end_the_call() {
    /// Pays through a partner, which refuses a payment that it already runs.
    struct Till(Arc<AtomicBool>);

    #[derive(Clone, Serialize, Deserialize)]
    struct Pay(Duration);

    impl Method for Pay {
        const NAME: &'static str = "pay";
        const IDEMPOTENT: bool = true;
        type Answer = ();
    }

    impl Service for Till {
        fn methods(methods: Methods<Self>) -> Methods<Self> {
            methods.on::<Pay>()
        }
    }

    impl Handle<Pay> for Till {
        async fn handle(&self, Pay(takes): Pay, _: &CallContext) -> Result<(), Failure> {
            if self.0.swap(true, Ordering::SeqCst) {
                return Err(Failure::new("this payment is in progress"));
            }
            sleep(takes).await;
            Ok(())
        }
    }

    let unknown = Err(CallError::TimedOut { within: 30 * SECOND });
    for (takes, outcome) in [(15 * SECOND, Ok(())), (60 * SECOND, unknown)] {
        let (services, is_running) = (manager(), Arc::new(AtomicBool::new(false)));
        for instance in ["1", "2"] {
            let is_running = is_running.clone();
            let host = ServiceHost::new("till", move || Till(is_running.clone()));
            services.start(host.instance(instance)).await.unwrap();
        }
        assert_eq!(services.call("till", Pay(takes)).await, outcome);
    }
}

#[tokio::test(start_paused = true)]
async fn an_instance_whose_call_timed_out_gets_only_trials_until_it_answers_again() {
    // Middleware cancels an attempt at the deadline, before the attempt sees its own timeout.
    for middleware in [Chain::new(), Chain::new().with(Logging::default())] {
        let options = ServiceOptions { middleware, ..ServiceOptions::default() };
        let services = ServiceManager::builder(&system()).service("desk", options).build();
        let (desk, [hung, healthy]) = desks(&services, 10).await;
        healthy.gate.add_permits(1000);
        let ten = async || successes(&desk, 10, (CallOptions::new(), Wait)).await;
        assert_eq!(desk.call(Wait).await, Err(CallError::TimedOut { within: 30 * SECOND }));
        assert_eq!(ten().await, 10);
        sleep(60 * SECOND).await;
        assert_eq!((ten().await, hung.executed()), (9, 2), "one call is the trial");

        hung.gate.add_permits(1000);
        sleep(60 * SECOND).await;
        assert_eq!(ten().await, 10);
        let executed = hung.executed();
        assert_eq!(successes(&desk, 10, (CallOptions::new(), Echo("hi".into()))).await, 10);
        assert_eq!(hung.executed(), executed + 5);
    }
}

#[tokio::test(start_paused = true)]
async fn an_instance_that_answers_other_calls_is_not_avoided_for_one_timeout() {
    let services = manager();
    let (desk, [first, _]) = desks(&services, 10).await;
    let echoes = async || successes(&desk, 10, (CallOptions::new(), Echo("hi".into()))).await;
    let meanwhile = async {
        until("the call hangs", || first.running() == 1).await;
        echoes().await
    };
    let (hung, answered) = tokio::join!(desk.call(Wait), meanwhile);
    assert_eq!((hung.is_err(), answered), (true, 10));
    assert_eq!((echoes().await, first.executed()), (10, 11));
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_not_idempotent_or_allows_no_retry_runs_on_one_instance() {
    for options in [CallOptions::new().idempotent(false), once()] {
        let services = manager();
        let (desk, [hung, healthy]) = desks(&services, 10).await;
        healthy.gate.add_permits(1);
        let late = desk.call_with(options, WaitAgain).await;
        assert_eq!(late, Err(CallError::TimedOut { within: 30 * SECOND }));
        assert_eq!((hung.executed(), healthy.executed()), (1, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_needs_most_of_its_deadline_succeeds_and_no_instance_is_avoided_for_it() {
    let slow = || (CallOptions::new().idempotent(true), Work(29_000));
    let services = manager();
    let (desk, [only]) = desks(&services, 10).await;
    assert_eq!((successes(&desk, 1, slow()).await, only.executed()), (1, 1));

    let services = manager();
    let (desk, [first, second]) = desks(&services, 10).await;
    assert_eq!(successes(&desk, 1, slow()).await, 1);
    assert_eq!(successes(&desk, 10, (CallOptions::new(), Echo("hi".into()))).await, 10);
    assert_eq!((first.executed(), second.executed()), (6, 6));
}

#[tokio::test(start_paused = true)]
async fn when_all_instances_are_slow_at_most_four_calls_run_twice() {
    let services = manager();
    let (desk, [a, b]) = desks(&services, 100).await;
    let desk = &desk;
    // Each call is answered just after its second attempt was due. That attempt keeps running.
    let calls = (0..100).map(|number| async move {
        sleep(number * SECOND / 10).await;
        desk.call_with(CallOptions::new().idempotent(true), Work(10_050)).await
    });
    assert_eq!(join_all(calls).await, vec![Ok(()); 100]);
    assert_eq!(a.executed() + b.executed(), 104);
}
