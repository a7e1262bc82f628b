//! The task that erases the events of purged actors, and deletes the old records of their publishers.

use std::sync::OnceLock;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::__private::task;
use umbel_actors::System;
use umbel_durable::__private::Publications;
use umbel_durable::StoreError;

use crate::app::App;

/// The pause between two searches for purged events.
const ERASE_INTERVAL: Duration = Duration::from_secs(1);

/// The pause between two searches for old records.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(60);

/// The sweeper of a process. It serves all topics of the database.
struct Sweeper {
    system: System,
    publications: Publications,
    next_expiry: Instant,
}

/// The start of an application's sweeper.
#[derive(Default)]
struct Started(OnceLock<()>);

/// Starts the sweeper if the database has a topic, because no process may publish or subscribe to that any more.
pub(crate) fn resume(app: &App) {
    if app.0.data.is_absent {
        return;
    }
    let app = app.clone();
    task::spawn(Box::pin(async move {
        let publications = Publications(app.store().clone());
        tokio::select! {
            biased;
            () = app.system().stopped() => {}
            // The sweeper reports a database that fails.
            found = publications.has_topics() => if found.unwrap_or(true) {
                start(&app);
            }
        }
    }));
}

/// Starts the sweeper unless it runs. It runs until the application shuts down.
pub(super) fn start(app: &App) {
    app.state::<Started>().0.get_or_init(|| spawn(app));
}

fn spawn(app: &App) {
    let system = app.system().clone();
    let sweeper = Sweeper {
        system: system.clone(),
        publications: Publications(app.store().clone()),
        next_expiry: Instant::now(),
    };
    task::spawn(Box::pin(async move {
        tokio::select! {
            biased;
            () = system.stopped() => {}
            () = sweeper.run() => {}
        }
    }));
}

impl Sweeper {
    async fn run(mut self) {
        let mut has_warned = false;
        sleep(ERASE_INTERVAL).await;
        while !self.system.is_ending() {
            let outcome = self.step().await;
            if let Err(why) = &outcome
                && !has_warned
            {
                tracing::warn!(target: "umbel", %why, "the erasure of purged stored events waits for the database");
            }
            has_warned = outcome.is_err();
            if !matches!(outcome, Ok(true)) {
                sleep(ERASE_INTERVAL).await;
            }
        }
    }

    /// Does a bounded part of the work. Returns `true` if more may be due.
    async fn step(&mut self) -> Result<bool, StoreError> {
        let now = self.system.clock().now();
        let has_more = self.publications.erase_purged(now).await?;
        if Instant::now() >= self.next_expiry {
            if self.publications.expire(now).await? {
                return Ok(true);
            }
            self.next_expiry = Instant::now() + EXPIRE_INTERVAL;
        }
        Ok(has_more)
    }
}
