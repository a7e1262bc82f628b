//! Tests with more events than a handler's queue can hold.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use umbel_app::modules::{
    Event, EventError, EventOptions, Failure, Module, ModuleContext, Registration, WhenFull,
};

use crate::support::{BareRuntime, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Numbered {
    publisher: usize,
    number: usize,
}

impl Event for Numbered {
    const TOPIC: &'static str = "numbered";
}

/// A module that records the events that it handles, and pauses after every `pause_every` of them.
struct Slow {
    handled: Arc<Mutex<Vec<Numbered>>>,
    pause_every: usize,
}

impl Module for Slow {
    fn name(&self) -> &str {
        "slow"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (handled, pause_every) = (self.handled.clone(), self.pause_every);
        module.on_event(move |event: Numbered, _| {
            let handled = handled.clone();
            async move {
                handled.lock().push(event);
                if event.number.is_multiple_of(pause_every) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                Ok(())
            }
        });
        Ok(())
    }
}

/// Publishes bursts of events and checks that each one is handled once, in order.
async fn all_arrive(publishers: usize, events: usize, pause_every: usize, reloads: bool) {
    let handled = Arc::new(Mutex::new(Vec::new()));
    let noted = handled.clone();
    let make = move || Slow { handled: noted.clone(), pause_every };
    let runtime = BareRuntime::new("shop").module(make).start().await.unwrap();
    let publishing: Vec<_> = (0..publishers)
        .map(|publisher| {
            let events_of = runtime.events();
            tokio::spawn(async move {
                for number in 0..events {
                    events_of.publish(Numbered { publisher, number }).await.unwrap();
                }
            })
        })
        .collect();
    if reloads {
        runtime.reload("slow").await.unwrap();
    }
    for publisher in publishing {
        publisher.await.unwrap();
    }
    // Accepted events are handled before the module stops.
    runtime.shutdown(Duration::from_secs(30)).await;
    let handled = handled.lock();
    for publisher in 0..publishers {
        let of_one = handled.iter().filter(|event| event.publisher == publisher);
        let numbers: Vec<_> = of_one.map(|event| event.number).collect();
        assert_eq!(numbers, (0..events).collect::<Vec<_>>(), "publisher {publisher}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(umbel_testkit::size(4, 12)))]
    #[test]
    fn all_events_of_a_burst_are_handled_once_and_in_their_publishers_order(
        publishers in 1..4_usize,
        events in 1..2_500_usize,
        pause_every in 20..200_usize,
        reloads: bool,
    ) {
        let tokio = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
        tokio.unwrap().block_on(all_arrive(publishers, events, pause_every, reloads));
    }
}

#[tokio::test]
async fn a_publisher_waits_for_a_slower_handler() {
    all_arrive(1, 3_000, 10, false).await;
}

#[derive(Clone, Serialize, Deserialize)]
struct Ping(u64);

impl Event for Ping {
    const TOPIC: &'static str = "ping";
}

#[derive(Clone, Serialize, Deserialize)]
struct Pong(u64);

impl Event for Pong {
    const TOPIC: &'static str = "pong";
}

/// A module that handles events of type `E` with `handle`.
struct Handling<E, H> {
    name: &'static str,
    options: EventOptions,
    handle: H,
    event: PhantomData<fn() -> E>,
}

impl<E, H, F> Module for Handling<E, H>
where
    E: Event,
    H: Fn(E, ModuleContext) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    fn name(&self) -> &str {
        self.name
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.on_event_with(self.options.clone(), self.handle.clone());
        Ok(())
    }
}

fn handling<E, H, F>(
    name: &'static str,
    options: EventOptions,
    handle: H,
) -> impl Fn() -> Handling<E, H>
where
    E: Event,
    H: Fn(E, ModuleContext) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    move || Handling { name, options: options.clone(), handle: handle.clone(), event: PhantomData }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_publishes_to_its_own_full_queue_gets_an_error_at_once() {
    let (handled, refused) = (Arc::new(Mutex::new(Vec::new())), Arc::new(Mutex::new(Vec::new())));
    let (noted, errors) = (handled.clone(), refused.clone());
    let again = move |Ping(number): Ping, context: ModuleContext| {
        let (noted, errors) = (noted.clone(), errors.clone());
        async move {
            noted.lock().push(number);
            tokio::time::sleep(Duration::from_millis(1)).await;
            if number < 1_000
                && let Err(why) = context.events().publish(Ping(number + 1_000)).await
            {
                errors.lock().push(why.to_string());
            }
            Ok(())
        }
    };
    let options = EventOptions::new().capacity(2);
    let module = handling("again", options, again);
    let runtime = BareRuntime::new("shop").module(module).start().await.unwrap();
    let begun = tokio::time::Instant::now();
    for number in 0..100 {
        runtime.events().publish(Ping(number)).await.unwrap();
    }
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
    runtime.shutdown(Duration::from_secs(5)).await;
    let (handled, refused) = (handled.lock(), refused.lock());
    let first: Vec<_> = handled.iter().copied().filter(|number| *number < 1_000).collect();
    assert_eq!(first, (0..100).collect::<Vec<_>>());
    assert_eq!(
        handled.len() + refused.len(),
        200,
        "each event was handled, or its publisher got an error"
    );
    assert!(refused[0].contains("without a deadlock"), "{}", refused[0]);
}

#[tokio::test(start_paused = true)]
async fn two_handlers_that_publish_to_each_other_do_not_deadlock() {
    let handled = Arc::new(Mutex::new(0_u64));
    let (pings, pongs) = (handled.clone(), handled.clone());
    let options = EventOptions::new().capacity(2);
    let ping = move |Ping(number): Ping, context: ModuleContext| {
        *pings.lock() += 1;
        async move {
            for _ in 0..3 {
                let _ = context.events().publish(Pong(number)).await;
            }
            Ok(())
        }
    };
    let pong = move |Pong(number): Pong, context: ModuleContext| {
        *pongs.lock() += 1;
        async move {
            if number < 1_000 {
                let _ = context.events().publish(Ping(number + 1_000)).await;
            }
            Ok(())
        }
    };
    let runtime = BareRuntime::new("shop")
        .module(handling("ping", options.clone(), ping))
        .module(handling("pong", options, pong))
        .start()
        .await
        .unwrap();
    let begun = tokio::time::Instant::now();
    for number in 0..100 {
        runtime.events().publish(Ping(number)).await.unwrap();
    }
    assert!(begun.elapsed() < Duration::from_secs(1), "{:?}", begun.elapsed());
    assert!(runtime.shutdown(Duration::from_secs(5)).await);
    assert!(*handled.lock() >= 100);
}

#[tokio::test(start_paused = true)]
async fn publishing_to_a_hanging_handler_times_out() {
    let hang = |_: Ping, _| std::future::pending();
    let module = handling("hanging", EventOptions::new().capacity(1), hang);
    let runtime = BareRuntime::new("shop").module(module).start().await.unwrap();
    let mut subscriber = runtime.events().subscribe::<Ping>().unwrap();
    let outcome = async {
        for number in 0.. {
            runtime.events().publish(Ping(number)).await?;
        }
        Ok(())
    };
    let why = outcome.await.unwrap_err();
    assert!(matches!(why, EventError::NoRoom { .. }), "{why}");
    // All other subscribers have the events.
    for number in 0..3 {
        assert_eq!(subscriber.next().await.unwrap().0, number);
    }
}

#[tokio::test(start_paused = true)]
async fn when_a_full_queue_drops_the_oldest_events_they_are_counted() {
    let handled = Arc::new(Mutex::new(Vec::new()));
    let noted = handled.clone();
    let slowly = move |Ping(number): Ping, _| {
        let noted = noted.clone();
        async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            noted.lock().push(number);
            Ok(())
        }
    };
    let options = EventOptions::new().capacity(3).when_full(WhenFull::DropOldest);
    let module = handling("latest", options, slowly);
    let runtime = BareRuntime::new("shop").module(module).start().await.unwrap();
    let begun = tokio::time::Instant::now();
    for number in 0..100 {
        runtime.events().publish(Ping(number)).await.unwrap();
    }
    assert_eq!(begun.elapsed(), Duration::ZERO, "publishing does not wait");
    until("the last event is handled", || handled.lock().last() == Some(&99)).await;
    let handled = handled.lock().len() as u64;
    assert_eq!(runtime.modules()[0].events_lost, 100 - handled);
}

/// Returns a handler that takes a second for each event and then records it.
fn slow_handler(
    handled: &Arc<Mutex<Vec<u64>>>,
) -> impl Fn(Ping, ModuleContext) -> BoxFuture<'static, Result<(), Failure>> + Clone + use<> {
    let handled = handled.clone();
    move |Ping(number), _| {
        let handled = handled.clone();
        Box::pin(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            handled.lock().push(number);
            Ok(())
        })
    }
}

#[tokio::test(start_paused = true)]
async fn events_queued_behind_an_old_instance_are_handled_before_a_shutdown() {
    let handled = Arc::default();
    let module = handling("slow", EventOptions::new(), slow_handler(&handled));
    let runtime = BareRuntime::new("shop").module(module).start().await.unwrap();
    for number in 0..5 {
        runtime.events().publish(Ping(number)).await.unwrap();
    }
    until("one event is handled", || handled.lock().len() == 1).await;
    runtime.reload("slow").await.unwrap();
    assert!(runtime.shutdown(Duration::from_secs(60)).await);
    assert_eq!(*handled.lock(), [0, 1, 2, 3, 4]);
}

#[tokio::test(start_paused = true)]
async fn when_an_upgrade_removes_a_handler_the_old_instance_finishes_its_events() {
    let handled = Arc::default();
    let module = handling("slow", EventOptions::new(), slow_handler(&handled));
    let runtime = BareRuntime::new("shop").module(module).start().await.unwrap();
    for number in 0..5 {
        runtime.events().publish(Ping(number)).await.unwrap();
    }
    until("one event is handled", || handled.lock().len() == 1).await;
    let other = handling("slow", EventOptions::new(), |_: Pong, _| std::future::ready(Ok(())));
    runtime.upgrade("slow", other).await.unwrap();
    until("the other events are handled", || handled.lock().len() == 5).await;
    assert!(runtime.shutdown(Duration::from_secs(60)).await);
    assert_eq!(*handled.lock(), [0, 1, 2, 3, 4]);
}
