//! The two ways in which a commit sends its values.

use std::sync::Arc;

use umbel::database::sqlx::{AnyConnection, Connection, Executor};
use umbel::durable::store::{Commit, Committed, NewReceipt, Read, Receipt, SHARDS, State};
use umbel::durable::{SqlStore, Store};

use crate::calls::{KIND, claim, mail, set};
use crate::site::{Site, database};

fn value(number: i64, repeats: usize) -> Arc<str> {
    format!("[{number}, \"{}\"] ", "it's \\\" \\\\ $1; é \u{1F980}".repeat(repeats)).into()
}

/// Commits long and short values of each sort, and reads them back.
async fn round_trip(store: &dyn Store, stamp: i64) {
    let mut commit = set(claim(store, "a", 0).await.unwrap(), "a", 0, stamp);
    let state = |(key, repeats)| (Arc::from(key), State { format: 1, json: value(stamp, repeats) });
    commit.states = [("a", 3000), ("b", 0), ("c", 100)].map(state).into();
    commit.mail[0].mail.message = value(stamp, 500);
    commit.events[0].json = value(stamp, 1);
    let id = Arc::<str>::from(stamp.to_string());
    let receipt = Receipt { digest: 1, answer: value(stamp, 200) };
    commit.receipts.push(NewReceipt {
        key: "a".into(),
        id: id.clone(),
        receipt: receipt.clone(),
        until: 9,
    });
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
    assert_eq!(store.commit(&commit).await, Ok(Committed::Again));

    let Commit { states, mail: posted, mut events, .. } = commit;
    assert_eq!(store.states(KIND, None, 9).await, Ok(states));
    assert_eq!(mail(store).await.pop().unwrap().mail, posted[0].mail);
    assert_eq!(store.events(KIND, &[0; SHARDS], 9).await.unwrap().events.pop(), events.pop());
    let read = Read { kind: KIND, receipts: vec![("a".into(), id)], ..Read::default() };
    assert_eq!(store.read(&read).await.unwrap().receipts, [Some(receipt)]);
}

on!(model, memory, sqlite, postgres, pgbouncer: long_and_short_values_come_back_as_they_were);
async fn long_and_short_values_come_back_as_they_were(site: &Site) {
    round_trip(&*site.store().await, 1).await;
}

on!(sqlite: a_file_in_utf_16_keeps_its_values);
async fn a_file_in_utf_16_keeps_its_values(site: &Site) {
    let url = format!("sqlite:{}?mode=rwc", site.file("wide.db").unwrap().display());
    let mut connection = AnyConnection::connect(&url).await.unwrap();
    connection.execute("PRAGMA encoding = 'UTF-16'; CREATE TABLE own (n)").await.unwrap();
    connection.close().await.unwrap();
    round_trip(&SqlStore::new(database(&url).await).await.unwrap(), 1).await;
}
