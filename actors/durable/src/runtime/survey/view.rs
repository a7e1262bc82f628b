//! The requests of a node's observer. `umbel_cluster::observe` has their other end, and checks the permissions.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use umbel_actors::__private::inspect::durable::{
    Control, DurableView, Inspected, Letter, Page, Reading,
};
use umbel_actors::__private::inspect::{View, ViewRow};

use super::{READ_WITHIN, bounded, read, unheld};
use crate::actors::inspection::{Inspection, StoredMessage};
use crate::actors::pauses::Keys;
use crate::client::Client;
use crate::data::limits::millis;
use crate::node::shared::Shared;
use crate::requests::request::Scope;
use crate::store::{Listing, NEVER, Place, SHARDS, StoreError, Stored, Waiting, Which};

/// The time after which a change counts as unanswered. The observer waits a little longer.
const CHANGE_WITHIN: Duration = Duration::from_secs(25);

/// The time for the read before a purge, which goes on without its result.
const LOOK_WITHIN: Duration = Duration::from_secs(2);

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

    fn runs(&self, kind: &str) -> Option<bool> {
        self.health.runs(kind)
    }

    fn stores<'a>(&'a self, kind: &'a str) -> BoxFuture<'a, Result<bool, String>> {
        let is_stored = Box::pin(unheld::is_stored(self, kind));
        Box::pin(
            async move { bounded(READ_WITHIN, is_stored).await.map_err(|why| why.to_string()) },
        )
    }

    fn dead<'a>(&'a self, kind: &'a str, page: &'a str) -> BoxFuture<'a, Result<Page, String>> {
        Box::pin(async move {
            let listing =
                Listing { kind: kind.into(), only_dead: true, after: place(page)?, limit: PAGE };
            bounded(READ_WITHIN, Box::pin(list(self, listing))).await.map_err(|why| why.to_string())
        })
    }

    fn retry<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(change(self, self.store.retry(kind, id.map_or(Which::All, Which::One))))
    }

    fn discard<'a>(&'a self, kind: &'a str, id: Option<i64>) -> BoxFuture<'a, Result<u64, String>> {
        Box::pin(change(self, self.store.discard(kind, id.map_or(Which::All, Which::One))))
    }

    fn keys<'a>(
        &'a self,
        kind: &'a str,
        after: &'a str,
    ) -> BoxFuture<'a, Result<Vec<Arc<str>>, String>> {
        let keys = Box::pin(Shared::keys(self, kind, Some(after).filter(|it| !it.is_empty())));
        Box::pin(async move { bounded(READ_WITHIN, keys).await.map_err(|why| why.to_string()) })
    }

    fn inspect<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
    ) -> BoxFuture<'a, Result<Inspected, String>> {
        Box::pin(async move {
            let read = Box::pin(Shared::inspect(self, known(self, kind).await?, key));
            let Inspection { state, mail, has_more, is_paused, is_kind_paused } =
                bounded(READ_WITHIN, read).await.map_err(|why| why.to_string())?;
            let mail = mail.into_iter().map(|it| letter_to(key, it)).collect();
            Ok(Inspected { state, mail, has_more, is_paused, is_kind_paused })
        })
    }

    fn control(
        self: Arc<Self>,
        kind: String,
        key: String,
        control: Control,
    ) -> BoxFuture<'static, Result<u64, String>> {
        Box::pin(async move {
            let scope = match control {
                Control::Cancel(id) => Scope::Mail(id.map_or(Which::All, Which::One)),
                Control::Purge => Scope::Actor,
                Control::Pause | Control::Resume => {
                    return change(&self, Box::pin(set_pause(&self, &kind, &key, control))).await;
                }
            };
            let client = Client::new(self.clone(), known(&self, &kind).await?);
            // A purge counts the state too, so that an operator learns of a mistyped key.
            let before = bounded(LOOK_WITHIN, Box::pin(Shared::inspect(&self, client.kind, &key)));
            let states = u64::from(
                scope == Scope::Actor && !before.await.is_ok_and(|it| it.state.is_none()),
            );
            let result = erase(&client, &key, scope).await;
            self.health.changed.notify_one();
            result.map(|mail| mail + states)
        })
    }
}

/// Returns the static name of a kind. A name that only the store knows is leaked once, because its inbox keeps it.
async fn known(shared: &Shared, kind: &str) -> Result<&'static str, String> {
    if let Some(name) = shared.kinds().into_iter().find(|it| *it == kind) {
        return Ok(name);
    }
    if !shared.stores(kind).await? {
        return Err(format!("the node's database has no durable actors {kind:?}"));
    }
    let name: &'static str = kind.to_owned().leak();
    shared.inbox(name);
    Ok(name)
}

/// Deletes rows of an actor through its holder, or directly if its kind has none.
async fn erase(client: &Client, key: &str, scope: Scope) -> Result<u64, String> {
    const UNFINISHED: &str = "a part may be left, so repeat the command";
    if !unheld::has_holder(&client.shared, client.kind).await {
        let erased = unheld::erase(&client.shared, client.kind, key, scope).await;
        return erased.map_err(|why| format!("{UNFINISHED}: {why}"));
    }
    client.erase(key, scope, CHANGE_WITHIN).await.map_err(|why| match why.was_not_handled() {
        true => format!("nothing was changed: {why}"),
        false => format!("{UNFINISHED}: {why}"),
    })
}

async fn set_pause(
    shared: &Shared,
    kind: &str,
    key: &str,
    control: Control,
) -> Result<u64, StoreError> {
    let key = if key.is_empty() { Keys::All } else { Keys::One(key) }.stored()?;
    match control {
        Control::Pause => shared.store_of(kind).await?.pause(kind, &key).await?,
        _ => shared.store_of(kind).await?.resume(kind, &key).await?,
    }
    Ok(0)
}

fn letter_to(key: &str, it: StoredMessage) -> Letter {
    let time =
        |at: SystemTime| millis(at.duration_since(UNIX_EPOCH).unwrap_or_default()).unsigned_abs();
    Letter {
        id: it.id,
        key: key.into(),
        reminder: it.name,
        sent: time(it.sent),
        due: it.due.map(time),
        attempts: it.attempts.into(),
        crashes: it.crashes.into(),
        error: it.error.unwrap_or_default(),
        message: it.message,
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
        due: None,
        attempts: mail.attempts.into(),
        crashes: mail.meta.crashes.into(),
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
