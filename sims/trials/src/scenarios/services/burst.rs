//! Bursts of events that exceed the queue of their handler.
//!
//! Each event is recorded as a call that counts as answered if `publish` has accepted it. So the
//! invariants of calls check that it is handled exactly once.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_app::modules::{Event, EventOptions, Registration, Runtime, WhenFull};

use super::Office;
use crate::mutant::Mutant;
use crate::observation::{Conclusion, Observation, Step};

const QUEUE_CAPACITY: usize = 2;
const EVENTS_PER_BURST: usize = 8;

/// Time that the handler takes for one event.
const WORK: Duration = Duration::from_millis(2);

/// Time after a burst within which the queue must be empty.
const HANDLED_WITHIN: Duration = Duration::from_millis(200);

/// Maximum time for a whole burst.
const DEADLINE: Duration = Duration::from_secs(5);

/// An event, with its name in the history.
#[derive(Clone, Serialize, Deserialize)]
struct Posting(String);

impl Event for Posting {
    const TOPIC: &'static str = "posting";
}

/// Registers a handler that records each event.
pub(super) fn subscribe(office: &Office, module: &mut Registration) {
    let mut options = EventOptions::new().capacity(QUEUE_CAPACITY);
    if office.has(Mutant::DropsEvents) {
        options = options.when_full(WhenFull::DropOldest);
    }
    let life = format!("{}/postings#{}", office.name(), module.generation());
    let office = office.clone();
    module.on_event_with(options, move |Posting(request), _| {
        let (office, life) = (office.clone(), life.clone());
        async move {
            let reached =
                |step| Observation::Executed { request: request.clone(), life: life.clone(), step };
            office.record(reached(Step::Begun));
            tokio::time::sleep(WORK).await;
            office.record(reached(Step::Answered));
            Ok(())
        }
    });
}

/// Publishes a burst, and records the outcomes when the handler has had time for all events.
pub(super) async fn publish(office: &Office, runtime: &Runtime) {
    let mut outcomes = Vec::new();
    for _ in 0..EVENTS_PER_BURST {
        let call = format!("{}/posting-{}", office.name(), office.next());
        office.record(Observation::Called {
            call: call.clone(),
            request: call.clone(),
            deadline: DEADLINE,
            executions_max: 1,
            is_sure: true,
        });
        let outcome = match runtime.events().publish(Posting(call.clone())).await {
            Ok(_) => Conclusion::Answered,
            Err(why) => Conclusion::Failed(why.to_string()),
        };
        outcomes.push(Observation::Returned { call, outcome, executed: None });
    }
    tokio::time::sleep(HANDLED_WITHIN).await;
    for outcome in outcomes {
        office.record(outcome);
    }
}
