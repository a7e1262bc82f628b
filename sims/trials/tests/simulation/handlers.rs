//! The handlers of events and of batches, which run within actors of Umbel.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use umbel_app::modules::{Event, Module, Registration};
use umbel_services::{Failure, HandleBatch, Method, Methods, Service, ServiceHost};
use umbel_sims::Faults;
use umbel_testkit::modules::BareRuntime;

use crate::programs::{calm, fails};

#[derive(Clone, Serialize, Deserialize)]
struct Paid(u32);

impl Event for Paid {
    const TOPIC: &'static str = "paid";
}

impl Method for Paid {
    const NAME: &'static str = "book";
    type Answer = ();
}

/// Has the latest payment.
#[derive(Clone, Default)]
struct Books(Arc<Mutex<u32>>);

impl Service for Books {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on_batch::<Paid>(1)
    }
}

impl HandleBatch<Paid> for Books {
    async fn handle_batch(&self, payments: Vec<Paid>) -> Vec<Result<(), Failure>> {
        *self.0.lock() = payments[0].0;
        vec![Ok(())]
    }
}

impl Module for Books {
    fn name(&self) -> &str {
        "books"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let (service, books) = (self.clone(), self.clone());
        module.service(ServiceHost::new("books", move || service.clone()));
        module.on_event(move |Paid(number), _| {
            *books.0.lock() = number;
            async { Ok(()) }
        });
        Ok(())
    }
}

/// Returns the report about a program that gives each payment but the first one a millisecond.
fn hurried(by_event: bool) -> String {
    fails(|world| {
        calm(world).seeds(20).faults(Faults::Random(0)).system(move |_, system| async move {
            let books = Books::default();
            let latest = books.0.clone();
            let runtime = BareRuntime::new("shop")
                .module(move || books.clone())
                .system(&system)
                .start()
                .await
                .unwrap();
            for number in 1..40 {
                if by_event {
                    runtime.events().publish(Paid(number)).await?;
                } else {
                    let services = runtime.services().clone();
                    tokio::spawn(async move { services.call("books", Paid(number)).await });
                }
                tokio::time::sleep(Duration::from_millis(if number == 1 { 50 } else { 1 })).await;
                assert!(number == 1 || *latest.lock() == number, "not booked yet");
            }
            Ok::<_, umbel::durable::Failure>(())
        })
    })
}

#[test]
fn a_race_with_the_handler_of_an_event_is_found() {
    let report = hurried(true);
    for part in ["not booked yet", "slow_turns", "call: books paid = ", "module changed"] {
        assert!(report.contains(part), "{part} in {report}");
    }
}

#[test]
fn a_race_with_the_handler_of_a_batch_is_found() {
    let report = hurried(false);
    for part in ["not booked yet", "slow_turns", "call: Books book"] {
        assert!(report.contains(part), "{part} in {report}");
    }
}
