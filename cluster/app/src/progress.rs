//! The progress of a start, in the log and in `umbel status`.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use umbel_actors::__private::inspect::{Trouble, View, ViewRow};
use umbel_actors::System;

/// Interval at which a start logs what it waits for.
const LOG_INTERVAL: Duration = Duration::from_secs(3);

/// The current step of a start.
pub(crate) struct Progress {
    node: String,
    what: Mutex<Describe>,
}

type Describe = Box<dyn Fn() -> String + Send>;

impl Progress {
    /// Reports the node as starting until the result is dropped.
    pub(crate) fn publish(system: &System) -> Arc<Self> {
        let what: Describe = Box::new(|| "its first step".to_owned());
        let progress = Arc::new(Self { node: system.name().to_owned(), what: Mutex::new(what) });
        system.publish_view("cluster", Arc::<Self>::downgrade(&progress));
        progress
    }

    /// Names the step that begins now.
    pub(crate) fn begin(&self, what: impl Fn() -> String + Send + 'static) {
        *self.what.lock() = Box::new(what);
    }

    /// Begins and awaits a step, and also names it in the log while it takes long.
    pub(crate) async fn waiting_for<T>(
        &self,
        what: impl Fn() -> String + Send + 'static,
        step: impl Future<Output = T>,
    ) -> T {
        self.begin(what);
        let mut step = pin!(step);
        loop {
            match timeout(LOG_INTERVAL, &mut step).await {
                Ok(done) => return done,
                Err(_) => tracing::warn!(target: "umbel", "the start waits for {}", self.step()),
            }
        }
    }

    fn step(&self) -> String {
        (*self.what.lock())()
    }
}

impl View for Progress {
    fn rows(&self, _: &mut dyn FnMut(ViewRow)) {}

    fn troubles(&self) -> Vec<Trouble> {
        vec![Trouble {
            rule: "starting",
            is_database_suspected: false,
            title: format!("{} is starting, and waits for {}.", self.node, self.step()),
            cause: "If this lasts, the database is read-only or unreachable, or a migration or a module is slow.",
            evidence: "The node runs, but its application has not finished its start.".to_owned(),
            consequence: "It is not ready for requests.",
            next: "Wait before you stop another node. If this lasts, read the log of this node.",
        }]
    }
}
