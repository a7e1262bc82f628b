//! The requests of a node's observer. `umbel-observe` has their other end, and checks the permissions.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::{Value, json};
use umbel_actors::__private::inspect::{View, ViewRow};

use super::survey::{READ_WITHIN, bounded, read};
use crate::limits::millis;
use crate::shared::Shared;
use crate::store::{Listing, NEVER, Place, SHARDS, StoreError, Stored, Waiting, Which};

/// The time after which a change counts as unanswered. The observer waits a little longer.
const CHANGE_WITHIN: Duration = Duration::from_secs(25);

/// The number of dead letters on a page.
const PAGE: usize = 20;

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Request {
    /// Answers with the conditions, without waiting.
    Read,
    /// Answers with a page of dead letters, and with the beginning of each message.
    List {
        kind: String,
        page: String,
        message_bytes_max: usize,
    },
    /// Answers with the number of the dead letters that were retried. No id means all.
    Retry {
        kind: String,
        id: Option<i64>,
    },
    Discard {
        kind: String,
        id: Option<i64>,
    },
}

impl View for Shared {
    /// Passes no rows. The observer merges the readings of all nodes into one row for each kind.
    fn rows(&self, _: &mut dyn FnMut(ViewRow)) {}

    fn request(self: Arc<Self>, json: &str) -> Option<BoxFuture<'static, Result<String, String>>> {
        let request = serde_json::from_str(json).ok()?;
        Some(Box::pin(async move { Ok(answer(&self, request).await?.to_string()) }))
    }
}

async fn answer(shared: &Shared, request: Request) -> Result<Value, String> {
    let which = |id: Option<i64>| id.map_or(Which::All, Which::One);
    match request {
        Request::Read => Ok(json!(read(shared))),
        Request::List { kind, page, message_bytes_max } => {
            let listing = Listing { kind, only_dead: true, after: place(&page)?, limit: PAGE };
            let listed = bounded(READ_WITHIN, Box::pin(list(shared, listing))).await;
            let (letters, next) = listed.map_err(|why| why.to_string())?;
            Ok(json!({
                "letters": Value::from_iter(letters.iter().map(|it| letter(it, message_bytes_max))),
                "next_page": next.map(|it| format!("{}.{}", it.shard, it.n)),
            }))
        }
        Request::Retry { kind, id } => {
            let now = millis(shared.system.clock().now());
            change(shared, shared.store.retry(&kind, which(id), now)).await
        }
        Request::Discard { kind, id } => {
            change(shared, shared.store.discard(&kind, which(id))).await
        }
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

/// Returns a page, and its last place if more follows. A page of large messages is short, but not the last.
async fn list(
    shared: &Shared,
    listing: Listing,
) -> Result<(Vec<Waiting>, Option<Place>), StoreError> {
    let letters = shared.store.mail(&listing).await?;
    let after = letters.last().map(Waiting::place);
    let rest = Listing { after, limit: 1, ..listing };
    let has_more = after.is_some() && !shared.store.mail(&rest).await?.is_empty();
    Ok((letters, after.filter(|_| has_more)))
}

fn letter(Waiting { mail, .. }: &Waiting, message_bytes_max: usize) -> Value {
    json!({
        "id": mail.id,
        "key": &*mail.key,
        "reminder": mail.name.as_deref(),
        "sent": mail.sent.max(0),
        "attempts": mail.attempts,
        "error": mail.error.as_deref().unwrap_or_default(),
        "message": mail.message[..mail.message.floor_char_boundary(message_bytes_max)],
        "message_bytes": mail.message.len(),
    })
}

async fn change(shared: &Shared, call: Stored<'_, u64>) -> Result<Value, String> {
    let result = bounded(CHANGE_WITHIN, call).await;
    shared.health.changed.notify_one();
    result.map(Value::from).map_err(|why| match why {
        StoreError::Unknown(_) | StoreError::Malformed(_) => {
            format!("the change may still take effect, because {why}")
        }
        _ => format!("nothing was changed, because {why}"),
    })
}
