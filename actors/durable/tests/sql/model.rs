//! The same calls give the same results on a database and on the model.
//!
//! `TEST_SEQUENCES=10000` runs more random sequences than the default.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use umbel::durable::store::{
    Commit, Committed, EventRow, Fence, KeyRead, LIST_BYTES, Listing, NewReceipt, Place, Posted,
    Read, Receipt, SHARDS, State, Sweep, Tables, Waiting, shard_of, shards,
};
use umbel::durable::{SqlStore, Store, StoreError, Which};
use umbel_durable::VALUE_BYTES_MAX;

use crate::calls::{KIND, all_mail, plain};
use crate::dice::{Dice, KINDS};
use crate::key_events::{Plain, all_of};
use crate::site::Site;

const CALLS: usize = 25;

const CLEAR: &str = "DELETE FROM umbel_shard; DELETE FROM umbel_state; DELETE FROM umbel_mail;
    DELETE FROM umbel_receipt; DELETE FROM umbel_event";

#[tokio::test]
async fn random_calls_give_the_results_of_the_model_on_sqlite() {
    compare(Site::sqlite().await).await;
}

#[tokio::test]
async fn random_calls_give_the_results_of_the_model_on_postgres() {
    compare(Site::postgres().await).await;
}

#[tokio::test]
async fn random_calls_give_the_results_of_the_model_behind_pgbouncer() {
    let site = Site::pgbouncer().await;
    if let Some(site) = &site {
        // Behind a pooler the values are part of the statement.
        site.set("standard_conforming_strings = off").await;
    }
    compare(site).await;
}

async fn compare(site: Option<Site>) {
    let Some(site) = site else { return };
    let store = site.open().await;
    let sequences = std::env::var("TEST_SEQUENCES")
        .map_or(umbel_testkit::size(20, 50), |it| it.parse().unwrap());
    let mut outcomes = BTreeSet::new();
    for seed in 0..sequences {
        let mut twins = Twins::new(&store, seed);
        let all = twins.dice.all_shards();
        twins.claim(KINDS[0], &all).await;
        for _ in 0..CALLS {
            twins.call().await;
        }
        twins.compare_all().await;
        twins.compare_keys().await;
        outcomes.append(&mut twins.outcomes);
        site.execute(CLEAR).await;
    }
    assert_eq!(Vec::from_iter(outcomes), ["again", "done", "fenced", "rejected"]);
    site.end().await;
}

/// A store and the model, which get the same calls.
struct Twins<'a> {
    store: &'a SqlStore,
    model: Tables,
    dice: Dice,
    seed: u64,
    /// The shards as their last holders know them.
    held: BTreeMap<(&'static str, u8), Fence>,
    commits: Vec<Commit>,
    /// The store's number for each of the model's numbers of mail. Only their order is specified.
    numbers: BTreeMap<i64, i64>,
    outcomes: BTreeSet<&'static str>,
}

impl<'a> Twins<'a> {
    fn new(store: &'a SqlStore, seed: u64) -> Self {
        let (model, held, commits, numbers, outcomes) = Default::default();
        Self { store, model, dice: Dice::new(seed), seed, held, commits, numbers, outcomes }
    }

    async fn call(&mut self) {
        let (store, seed, kind, now) = (self.store, self.seed, self.dice.kind(), self.dice.time());
        let waiting = self.model.mail(&all_mail(kind));
        let (chosen, limit) = (self.dice.pick(&waiting), 1 + self.dice.below(6));
        let which =
            chosen.as_ref().filter(|_| limit > 2).map_or(Which::All, |it| Which::One(it.mail.id));
        match self.dice.below(24) {
            0 | 1 => {
                let shards = self.dice.shards();
                self.claim(kind, &shards).await;
            }
            2..=9 => {
                // A shard that was never claimed has no row.
                let unclaimed = |shard| Fence { shard, stamp: 0, version: 0, events: 0 };
                let held =
                    |shard| self.held.get(&(kind, shard)).copied().unwrap_or(unclaimed(shard));
                let held: Vec<_> = self.dice.shards().into_iter().map(held).collect();
                let commit = self.dice.commit(kind, &held, &waiting);
                self.commits.push(commit.clone());
                // The others are delayed, and may arrive later.
                if !self.dice.one_in(6) {
                    self.commit(&commit).await;
                }
            }
            10..=12 => {
                if let Some(commit) = self.dice.pick(&self.commits) {
                    self.commit(&commit).await;
                }
            }
            13..=16 => {
                let read = self.dice.read(kind);
                self.read(&read).await;
            }
            17 => {
                let after = [0, 0, 1, 2, 3, u64::MAX];
                let after = std::array::from_fn(|_| after[self.dice.below(after.len())]);
                let expected = self.model.events(kind, &after, limit);
                assert_eq!(store.events(kind, &after, limit).await, Ok(expected), "seed {seed}");
            }
            18 => {
                let sweep =
                    Sweep { kind, now, events_before: (limit > 1).then(|| self.dice.time()) };
                self.model.sweep(&sweep);
                while store.sweep(&sweep).await.unwrap() {}
            }
            19 => {
                let after = self.dice.one_in(2).then(|| self.dice.key());
                let expected = self.model.states(kind, after.as_deref(), limit);
                assert_eq!(
                    store.states(kind, after.as_deref(), limit).await,
                    Ok(expected),
                    "seed {seed}"
                );
            }
            20 => {
                let after = chosen.filter(|_| !self.dice.one_in(3)).map(|it| it.place());
                let only_dead = self.dice.one_in(2);
                self.list(Listing { kind: kind.into(), only_dead, after, limit }).await;
            }
            21 => {
                let expected = self.model.retry(kind, which);
                assert_eq!(store.retry(kind, which).await, Ok(expected), "seed {seed}");
            }
            22 => {
                let expected = self.model.discard(kind, which);
                assert_eq!(store.discard(kind, which).await, Ok(expected), "seed {seed}");
            }
            _ => assert_eq!(store.survey(now).await, Ok(self.model.survey(now)), "seed {seed}"),
        }
    }

    async fn claim(&mut self, kind: &'static str, shards: &[u8]) {
        let stamp = self.dice.number();
        let claimed = self.store.claim(kind, shards, stamp).await.unwrap();
        assert_eq!(claimed, self.model.claim(kind, shards, stamp), "seed {}", self.seed);
        for it in claimed {
            let fence = Fence { shard: it.shard, stamp, version: it.version, events: it.events };
            self.held.insert((kind, it.shard), fence);
        }
    }

    async fn commit(&mut self, commit: &Commit) {
        let taken = commit.taken.iter().map(|&(place, id)| (self.stored(place), id)).collect();
        let result = self.store.commit(&Commit { taken, ..commit.clone() }).await;
        let outcome = match (result, self.model.commit(commit)) {
            (Ok(Committed::Done), Ok(Committed::Done)) => "done",
            (Ok(Committed::Again), Ok(Committed::Again)) => "again",
            (Err(StoreError::Rejected(_)), Err(StoreError::Rejected(_))) => "rejected",
            (Err(why), Err(expected)) if why == expected => "fenced",
            results => panic!("seed {}: {results:?} for {commit:#?}", self.seed),
        };
        self.outcomes.insert(outcome);
        if outcome != "done" {
            return;
        }
        for it in &commit.shards {
            self.held.insert((commit.kind, it.shard), Fence { stamp: commit.stamp, ..*it });
        }
        for kind in BTreeSet::from_iter(commit.mail.iter().map(|it| it.kind)) {
            let mut listing = all_mail(kind);
            // A page of large messages ends early.
            while let expected @ [.., last] = &self.model.mail(&listing)[..] {
                let after = listing.after.map(|it| self.stored(it));
                let found = self.store.mail(&Listing { after, ..listing.clone() }).await.unwrap();
                for (expected, found) in expected.iter().zip(&found) {
                    self.numbers.entry(expected.n).or_insert(found.n);
                }
                assert_eq!(found, self.renumbered(expected), "seed {}", self.seed);
                listing.after = Some(last.place());
            }
        }
        assert!(self.numbers.values().is_sorted(), "seed {}: {:?}", self.seed, self.numbers);
    }

    async fn read(&self, read: &Read) {
        let mut expected = self.model.read(read);
        for it in &mut expected.mail {
            (it.timed, it.plain) = (self.renumbered(&it.timed), self.renumbered(&it.plain));
        }
        assert_eq!(self.store.read(read).await, Ok(expected), "seed {}: {read:?}", self.seed);
    }

    async fn list(&self, listing: Listing) {
        let expected = self.renumbered(&self.model.mail(&listing));
        let listing = Listing { after: listing.after.map(|it| self.stored(it)), ..listing };
        assert_eq!(
            self.store.mail(&listing).await,
            Ok(expected),
            "seed {}: {listing:?}",
            self.seed
        );
    }

    /// Compares all rows of all kinds.
    async fn compare_all(&self) {
        let (store, model, seed) = (self.store, &self.model, self.seed);
        for kind in BTreeSet::from_iter(self.commits.iter().map(|it| it.kind)) {
            let receipts = self.commits.iter().flat_map(|it| &it.receipts);
            let receipts = receipts.map(|it| (it.key.clone(), it.id.clone())).collect();
            self.read(&Read { kind, stamps: shards().collect(), receipts, ..Read::default() })
                .await;
            self.list(all_mail(kind)).await;
            let (start, all) = ([0; SHARDS], usize::MAX);
            assert_eq!(
                store.states(kind, None, all).await,
                Ok(model.states(kind, None, all)),
                "seed {seed}"
            );
            assert_eq!(
                store.events(kind, &start, all).await,
                Ok(model.events(kind, &start, all)),
                "seed {seed}"
            );
        }
    }

    /// Compares the events of some keys, also with the default of the trait.
    async fn compare_keys(&mut self) {
        let plain = Plain(Arc::new(self.store.clone()));
        for _ in 0..6 {
            let read = KeyRead {
                first: self.dice.below(3) as u64,
                last: self.dice.below(20) as u64,
                newest: self.dice.one_in(2),
                limit: self.dice.below(5),
                bytes_max: self.dice.below(30),
                ..all_of(self.dice.kind(), &self.dice.key())
            };
            let expected = Ok(self.model.key_events(&read));
            assert_eq!(
                self.store.key_events(&read).await,
                expected,
                "seed {}: {read:?}",
                self.seed
            );
            assert_eq!(plain.key_events(&read).await, expected, "seed {}: {read:?}", self.seed);
        }
    }

    fn stored(&self, place: Place) -> Place {
        Place { n: self.numbers[&place.n], ..place }
    }

    fn renumbered(&self, mail: &[Waiting]) -> Vec<Waiting> {
        let n = |it: &Waiting| self.numbers.get(&it.n).copied().unwrap_or(-1);
        mail.iter().map(|it| Waiting { n: n(it), mail: it.mail.clone() }).collect()
    }
}

on!(sqlite, postgres: lists_of_large_values_end_where_those_of_the_model_end);
async fn lists_of_large_values_end_where_those_of_the_model_end(site: &Site) {
    let store = site.open().await;
    let mut twins = Twins::new(&store, 0);
    let keys: Vec<Arc<str>> =
        (0..LIST_BYTES / VALUE_BYTES_MAX + 2).map(|it| it.to_string().into()).collect();
    let json: Arc<str> = format!("\"{}\"", "x".repeat(VALUE_BYTES_MAX - 2)).into();
    twins.claim(KIND, &[0]).await;
    let shard = Fence { version: 2, events: keys.len() as u64, ..twins.held[&(KIND, 0)] };
    let mut commit = Commit { kind: KIND, stamp: 1, shards: vec![shard], ..Commit::default() };
    for (key, number) in keys.iter().zip(1..) {
        let receipt = Receipt { digest: 0, answer: json.clone() };
        commit.states.push((key.clone(), State { format: 1, json: json.clone() }));
        commit.mail.push(Posted { kind: KIND, mail: plain(0, key, &json) });
        commit.receipts.push(NewReceipt { key: key.clone(), id: "1".into(), receipt, until: 1 });
        commit.events.push(EventRow {
            shard: 0,
            number,
            key: key.clone(),
            at: 1,
            json: json.clone(),
        });
    }
    twins.commits.push(commit.clone());
    twins.commit(&commit).await;
    let mail = Vec::from_iter(BTreeSet::from_iter(keys.iter().map(|it| shard_of(it))));
    let read = Read { kind: KIND, states: keys, mail, mail_max: 100, ..Read::default() };
    assert!(twins.model.read(&read).states.len() < read.states.len());
    twins.read(&read).await;
    twins.compare_all().await;
}

on!(sqlite, postgres: a_large_sweep_takes_several_calls_and_deletes_all_that_has_expired);
async fn a_large_sweep_takes_several_calls_and_deletes_all_that_has_expired(site: &Site) {
    let store = site.open().await;
    let mut twins = Twins::new(&store, 0);
    twins.claim(KIND, &[0]).await;
    let shard = Fence { version: 2, events: 300, ..twins.held[&(KIND, 0)] };
    let receipt = |until: i64| NewReceipt {
        key: "a".into(),
        id: until.to_string().into(),
        receipt: Receipt { digest: 0, answer: "0".into() },
        until,
    };
    let event = |at: i64| EventRow {
        shard: 0,
        number: at.unsigned_abs(),
        key: "a".into(),
        at,
        json: "0".into(),
    };
    let (receipts, events) = ((0..2500).map(receipt).collect(), (1..=300).map(event).collect());
    let commit =
        Commit { kind: KIND, stamp: 1, shards: vec![shard], receipts, events, ..Commit::default() };
    twins.commits.push(commit.clone());
    twins.commit(&commit).await;
    let sweep = Sweep { kind: KIND, now: 2400, events_before: Some(290) };
    assert_eq!(store.sweep(&sweep).await, Ok(true));
    while store.sweep(&sweep).await.unwrap() {}
    twins.model.sweep(&sweep);
    twins.compare_all().await;
}
