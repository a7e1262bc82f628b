//! The requests of a node's observer. `umbel-observe` has their other end, and checks the permissions.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_actors::__private::inspect::durable::{DurableView, Letter, Page, Reading};
use umbel_actors::__private::inspect::{View, ViewRow};

use super::{READ_WITHIN, bounded, read};
use crate::shared::Shared;
use crate::store::{Listing, NEVER, Place, SHARDS, StoreError, Stored, Waiting, Which};

/// The time after which a change counts as unanswered. The observer waits a little longer.
const CHANGE_WITHIN: Duration = Duration::from_secs(25);

/// The number of dead letters on a page.
const PAGE: usize = 20;

impl View for Shared {
    /// Passes no rows. The observer merges the readings of all nodes into one row for each kind.
    fn rows(&self, _: &mut dyn FnMut(ViewRow)) {}

    fn durable(self: Arc<Self>) -> Option<Arc<dyn DurableView>> {
        Some(self)
    }
}

impl DurableView for Shared {
    fn read(&self) -> Reading {
        read(self)
    }

    fn dead<'a>(&'a self, kind: &'a str, page: &'a str) -> BoxFuture<'a, Result<Page, String>> {
        Box::pin(async move {
            let listing =
                Listing { kind: kind.into(), only_dead: true, after: place(page)?, limit: PAGE };
            bounded(READ_WITHIN, Box::pin(list(self, listing))).await.map_err(|why| why.to_string())
        })
    }

    fn retry<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(change(self, Shared::retry(self, kind, id.map_or(Which::All, Which::One))))
    }

    fn discard<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(change(self, self.store.discard(kind, id.map_or(Which::All, Which::One))))
    }
}

/// Returns the place after which a page begins.
fn place(page: &str) -> Result<Option<Place>, String> {
    let parse = || {
        let (shard, n) = page.split_once('.')?;
        let shard = shard.parse().ok().filter(|it| usize::from(*it) < SHARDS)?;
        Some(Place { shard, due: NEVER, n: n.parse().ok()? })
    };
    match parse() {
        None if !page.is_empty() => Err(format!("{page:?} is no page; each page names the next")),
        place => Ok(place),
    }
}

/// Returns a page. A page of large messages is short, but not the last.
async fn list(shared: &Shared, listing: Listing) -> Result<Page, StoreError> {
    let letters = shared.store.mail(&listing).await?;
    let after = letters.last().map(Waiting::place);
    let rest = Listing { after, limit: 1, ..listing };
    let has_more = after.is_some() && !shared.store.mail(&rest).await?.is_empty();
    let next_page = after.filter(|_| has_more).map(|it| format!("{}.{}", it.shard, it.n));
    Ok(Page { letters: letters.into_iter().map(letter).collect(), next_page })
}

fn letter(Waiting { mail, .. }: Waiting) -> Letter {
    Letter {
        id: mail.id,
        key: mail.key,
        reminder: mail.name,
        sent: mail.sent.max(0).unsigned_abs(),
        attempts: mail.attempts.into(),
        error: mail.error.unwrap_or_default(),
        message: mail.message,
    }
}

async fn change(shared: &Shared, call: Stored<'_, u64>) -> Result<u64, String> {
    let result = bounded(CHANGE_WITHIN, call).await;
    shared.health.changed.notify_one();
    result.map_err(|why| match why {
        StoreError::Unknown(_) | StoreError::Malformed(_) => {
            format!("the change may still take effect, because {why}")
        }
        _ => format!("nothing was changed, because {why}"),
    })
}
