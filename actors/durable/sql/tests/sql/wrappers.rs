//! A program's own store around one of Umbel's.

use std::sync::Arc;

use umbel::System;
use umbel::durable::store::{
    Backlog, Claimed, Commit, Committed, EventRows, Listing, Queues, Read, SHARDS, Snapshot, State,
    Stored, Sweep, Waiting,
};
use umbel::durable::{Durables, Keys, Options, SqlStore, Store, Which};

use crate::account::{Account, MAIL};
use crate::key_events::pass_on;
use crate::site::{LONG, Site};

/// A store with only documented methods.
#[derive(Debug)]
struct Wrapper(SqlStore);

impl Store for Wrapper {
    pass_on! {
        claim(kind: &'a str, shards: &'a [u8], stamp: i64) -> Vec<Claimed>;
        read(read: &'a Read) -> Snapshot;
        commit(commit: &'a Commit) -> Committed;
        events(kind: &'a str, after: &'a [u64; SHARDS], limit: usize) -> EventRows;
        sweep(sweep: &'a Sweep) -> bool;
        states(kind: &'a str, after: Option<&'a str>, limit: usize) -> Vec<(Arc<str>, State)>;
        mail(listing: &'a Listing) -> Vec<Waiting>;
        retry(kind: &'a str, which: Which, now: i64) -> u64;
        discard(kind: &'a str, which: Which) -> u64;
        survey(now: i64) -> Vec<Backlog>;
    }

    fn queues(&self) -> Option<&dyn Queues> {
        self.0.queues()
    }
}

on!(sqlite: a_wrapper_that_passes_the_queues_on_has_order_pauses_and_purges);
async fn a_wrapper_that_passes_the_queues_on_has_order_pauses_and_purges(site: &Site) {
    let system = System::new("bank");
    let durables = Durables::start(&system, Wrapper(site.open().await)).await.unwrap();
    let accounts =
        durables.run_with::<Account>(Options::new().in_order()).await.unwrap().within(LONG);
    accounts.pause(Keys::One("ada")).await.unwrap();
    for key in ["ada", "bob"] {
        accounts.get(key).deposit(5).tell().await.unwrap();
    }
    assert_eq!(accounts.get("bob").balance().await, Ok(5));
    assert_eq!(site.number(MAIL).await, 1);
    accounts.purge("ada").await.unwrap();
    assert_eq!(site.number(MAIL).await, 0);
}
