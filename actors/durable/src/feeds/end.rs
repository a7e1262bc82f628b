//! The end of an actor's events, at which the feed of a reader of its state begins.

use std::sync::Arc;

use tokio::sync::Notify;
use umbel_actors::live::{FeedError, Position};

use super::Feeds;
use super::mark::{Mark, NUMBER_MAX};
use super::monitor::OTHER_STORE;
use super::source::{Attempt, Page, Query, counted, page};
use crate::feeds::hints::EventId;
use crate::store::Store;

const LAST_EVENT: Query = Query::Back { last: NUMBER_MAX, limit: 1 };

/// The place after all stored events of an actor.
pub(crate) struct End {
    pub(crate) last: Option<EventId>,
    pub(crate) position: Position,
}

impl End {
    /// Makes one read, for a turn. It takes no permit, so that the readers of feeds cannot delay the actor.
    pub(crate) async fn read(
        store: &dyn Store,
        kind: &'static str,
        key: &Arc<str>,
    ) -> Option<Self> {
        let found = counted(kind, page(store, kind, key.clone(), LAST_EVENT)).await.ok()?.ok()?;
        Some(Self::of(&found, kind, key))
    }

    fn of(page: &Page, kind: &str, key: &str) -> Self {
        let last = page.entries.last().map(|it| it.id);
        let mark = last.map_or(Mark::empty(page.head), Mark::after);
        Self { last, position: mark.position(kind, key) }
    }
}

impl Feeds {
    /// Returns the end of an actor's events, for a caller. Waits while the database is down.
    pub(crate) async fn end(&self, kind: &'static str, key: &str) -> Result<End, FeedError> {
        let (source, never) = (&self.source, Notify::new());
        if source.topics.as_ref().is_some_and(|it| it.store_differs(kind)) {
            return Err(FeedError::Failed(OTHER_STORE.into()));
        }
        let mut failures: u32 = 0;
        loop {
            let permit = source.permit(&never).await;
            let attempt = Attempt { kind, key: key.into(), query: LAST_EVENT, failures, permit };
            if let Some(found) = source.read(attempt).await {
                return Ok(End::of(&found?, kind, key));
            }
            failures = failures.saturating_add(1);
        }
    }
}
