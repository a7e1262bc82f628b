//! Calls of a store for the tests of single cases. They are about counters.

use umbel::actors::TraceContext;
use umbel::durable::store::{
    Commit, EventRow, Fence, Listing, Mail, Meta, Posted, Read, State, Waiting, shard_of,
};
use umbel::durable::{Store, StoreError};

pub(crate) const KIND: &str = "counter";

pub(crate) const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Claims the shard of a key.
pub(crate) async fn claim(store: &dyn Store, key: &str, stamp: i64) -> Result<Fence, StoreError> {
    let claimed = store.claim(KIND, &[shard_of(key)], stamp).await?[0];
    Ok(Fence { shard: claimed.shard, stamp, version: claimed.version, events: claimed.events })
}

/// Returns a commit that sets a counter, and has a message and an event with its value.
pub(crate) fn set(held: Fence, key: &str, value: u64, stamp: i64) -> Commit {
    let (json, number) = (value.to_string(), held.events + 1);
    let event =
        EventRow { shard: held.shard, number, key: key.into(), at: 1, json: (*json).into() };
    Commit {
        kind: KIND,
        stamp,
        shards: vec![Fence { version: held.version + 1, events: number, ..held }],
        states: vec![(key.into(), State { format: 1, json: (*json).into() })],
        mail: vec![Posted { kind: KIND, mail: plain(stamp, key, &json) }],
        events: vec![event],
        ..Commit::default()
    }
}

/// Returns the shard as a commit has left it.
pub(crate) fn after(commit: &Commit) -> Fence {
    Fence { stamp: commit.stamp, ..commit.shards[0] }
}

pub(crate) fn plain(id: i64, key: &str, message: &str) -> Mail {
    let (key, message) = (key.into(), message.into());
    Mail {
        id,
        key,
        message,
        name: None,
        repeat: None,
        sent: 1,
        due: 0,
        attempts: 0,
        error: None,
        meta: Meta::default(),
    }
}

/// Returns the trace context of the fixture `traced-1.json`.
pub(crate) fn trace() -> TraceContext {
    PARENT.parse::<TraceContext>().unwrap().with_state("a=1").unwrap()
}

/// Reads a counter.
pub(crate) async fn get(store: &dyn Store, key: &str) -> Result<u64, StoreError> {
    let read = Read { kind: KIND, states: vec![key.into()], ..Read::default() };
    Ok(store.read(&read).await?.states[0].as_ref().map_or(0, |it| it.json.parse().unwrap()))
}

pub(crate) fn all_mail(kind: &str) -> Listing {
    Listing { kind: kind.into(), only_dead: false, after: None, limit: usize::MAX }
}

pub(crate) async fn mail(store: &dyn Store) -> Vec<Waiting> {
    store.mail(&all_mail(KIND)).await.unwrap()
}
