//! The projection that copies the events of a topic to the mail of one subscriber.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::IgnoredAny;
use tokio::time::Instant;
use umbel_actors::__private::rendezvous::place;
use umbel_database::sqlx::AnyConnection;
use umbel_durable::__private::{Apply, Subscription};
use umbel_durable::store::shard_of;
use umbel_durable::{Failure, Page, StoreError};

use super::entry::{Body, Entry, NO_KEY};
use super::topic::Topic;
use crate::app::App;
use crate::projections::Reader;

/// The age of the oldest event that a new subscriber gets. It covers a deployment in any order, and a new module
/// does not act on the events of past days.
const FIRST_AGE_MAX: Duration = Duration::from_secs(3600);

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The key of the dead letters about expired events.
const EXPIRED: &str = "expired";

pub(super) struct Relay {
    app: App,
    topic: Topic,
    subscription: Subscription,
    /// The time from which a new subscriber gets events, however long its start takes.
    since: Duration,
    /// The shards that the last page has given mail.
    shards: Mutex<BTreeSet<u8>>,
    next_sweep: Mutex<Instant>,
}

impl Relay {
    pub(super) fn new(app: App, topic: Topic, subscription: Subscription) -> Self {
        let next_sweep = Mutex::new(Instant::now());
        let since = app.system().clock().now().saturating_sub(FIRST_AGE_MAX);
        Self { app, topic, subscription, since, shards: Mutex::default(), next_sweep }
    }

    fn now(&self) -> Duration {
        self.app.system().clock().now()
    }
}

impl Apply for Relay {
    fn apply<'a>(
        &'a self,
        connection: &'a mut AnyConnection,
        page: &'a Page,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            if page.missed > 0 {
                let id = place(&serde_json::to_vec(&page.next)?).cast_signed() & !1;
                let at = self.now().as_millis().try_into()?;
                let notice = serde_json::to_string(&Entry {
                    id,
                    at,
                    body: Body::Expired(page.missed),
                    trace: None,
                })?;
                self.subscription.post(connection, id, EXPIRED, &notice).await?;
            }
            for event in &page.events {
                let id = event.decode::<Entry<IgnoredAny>>()?.id;
                let key = if event.key.starts_with(NO_KEY) {
                    format!("{id:016x}").into()
                } else {
                    event.key.clone()
                };
                self.subscription.post(connection, id, &key, &event.json).await?;
                self.shards.lock().insert(shard_of(&key));
            }
            Ok(())
        })
    }
}

impl Reader for Relay {
    fn prepare(&self) -> BoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let skipped = self.subscription.begin(self.since).await?;
            if skipped > 0 {
                let kind = self.subscription.kind;
                tracing::warn!(target: "umbel", kind, skipped, "a new subscriber skips the older events of its topic");
            }
            Ok(())
        })
    }

    fn after_step(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.topic.run(&self.app);
            let shards = take(&mut *self.shards.lock());
            for shard in shards {
                self.app.durables().hint(self.subscription.kind, shard);
            }
            if Instant::now() < *self.next_sweep.lock() {
                return;
            }
            match self.subscription.sweep(self.now()).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(why) => {
                    let kind = self.subscription.kind;
                    tracing::warn!(target: "umbel", kind, %why, "old receipts of stored events were not deleted");
                }
            }
            *self.next_sweep.lock() = Instant::now() + SWEEP_INTERVAL;
        })
    }
}
