//! Unique indexes of a program on the states, with and without `report_unique_violations`.

use std::time::Duration;

use futures_util::future::join_all;
use umbel::durable::store::{Commit, Forgotten, Mail, NewReceipt, Posted, Receipt, State};
use umbel::durable::{DurableError, Options, Store, StoreError};
use umbel::methods::{Error, ErrorClass};
use umbel_actors::__private::methods::class_of_durable;
use umbel_testkit::until;

use crate::account::Bank;
use crate::calls::{KIND, after, claim, mail, plain, set};
use crate::site::{LONG, Site};

const INDEX: &str = "CREATE UNIQUE INDEX email ON umbel_state ((state->>'email'))";

const EMAIL: &str = "7@example.org";

fn state(email: &str) -> State {
    State { format: 1, json: format!(r#"{{"email":"{email}"}}"#).into() }
}

/// Starts a bank that reports unique violations, and in which `ada` has [`EMAIL`].
async fn bank(site: &Site, options: Options) -> Bank {
    let store = site.open().await.report_unique_violations();
    site.execute(INDEX).await;
    let bank = Bank::start_with(&store, options).await;
    bank.accounts.get("ada").register(EMAIL.into()).await.unwrap();
    bank
}

on!(sqlite, postgres, pgbouncer: a_duplicate_among_many_calls_is_the_only_one_that_is_refused);
async fn a_duplicate_among_many_calls_is_the_only_one_that_is_refused(site: &Site) {
    let bank = bank(site, Options::new()).await;
    let registrations = (0..20).map(async |it| {
        bank.accounts.get(it.to_string()).register(format!("{it}@example.org")).await
    });
    let mut results = join_all(registrations).await;
    let refused = results.remove(7).unwrap_err();
    assert_eq!(refused, Error::Durable(DurableError::NotUnique));
    assert!(refused.was_not_handled());
    assert_eq!(class_of_durable(&DurableError::NotUnique), ErrorClass::Refused);
    assert_eq!(results, vec![Ok(()); 19]);
    assert_eq!(bank.accounts.get("7").deposit(1).await, Ok(1));
    assert_eq!(site.number("SELECT count(state->>'email') FROM umbel_state").await, 20);
}

on!(sqlite, postgres: a_refused_duplicate_succeeds_under_its_id_when_the_value_is_free);
async fn a_refused_duplicate_succeeds_under_its_id_when_the_value_is_free(site: &Site) {
    let bank = bank(site, Options::new()).await;
    let bob = bank.accounts.get("bob");
    let refused = bob.register(EMAIL.into()).once("id").await;
    assert_eq!(refused, Err(Error::Durable(DurableError::NotUnique)));
    bank.accounts.get("ada").register("ada@example.org".into()).await.unwrap();
    assert_eq!(bob.register(EMAIL.into()).once("id").await, Ok(()));
}

on!(sqlite, postgres: a_stored_duplicate_uses_all_attempts_and_keeps_the_text_of_the_database);
async fn a_stored_duplicate_uses_all_attempts_and_keeps_the_text_of_the_database(site: &Site) {
    let pause = Duration::from_millis(1);
    let bank = bank(site, Options::new().attempts(2).pauses(pause, pause)).await;
    bank.accounts.get("bob").register(EMAIL.into()).tell().await.unwrap();
    let is_dead = async || !bank.accounts.dead(None).await.unwrap().is_empty();
    until(LONG, "the message is a dead letter", is_dead).await;
    let dead = bank.accounts.dead(None).await.unwrap().remove(0);
    assert_eq!(dead.attempts, 2);
    assert!(dead.error.starts_with("the database has rejected a value: "), "{}", dead.error);
    assert!(dead.error.contains("email"), "{}", dead.error);
}

on!(sqlite, postgres: a_duplicate_state_is_rejected_unless_the_store_reports_unique_violations);
async fn a_duplicate_state_is_rejected_unless_the_store_reports_unique_violations(site: &Site) {
    let store = site.open().await;
    site.execute(INDEX).await;
    let held = claim(&store, "a", 0).await.unwrap();
    let first = Commit { states: vec![("a".into(), state(EMAIL))], ..set(held, "a", 1, 1) };
    store.commit(&first).await.unwrap();
    let alone =
        Commit { states: vec![("b".into(), state(EMAIL))], ..set(after(&first), "a", 2, 2) };
    // On SQLite, each of these parts adds statements before that of the states.
    let waiting = mail(&store).await.remove(0);
    let forgotten = |name| Forgotten { key: "c".into(), name };
    let with_all_parts = Commit {
        taken: vec![(waiting.place(), waiting.mail.id)],
        forgotten: vec![forgotten(Some("fee".into())), forgotten(None)],
        ..alone.clone()
    };

    let Err(StoreError::Rejected(text)) = store.commit(&alone).await else {
        panic!("the commit is not rejected")
    };
    let store = store.report_unique_violations();
    for commit in [alone, with_all_parts] {
        assert_eq!(store.commit(&commit).await, Err(StoreError::NotUnique(text.clone())));
    }
}

on!(sqlite, postgres: a_duplicate_of_a_receipt_a_reminder_or_an_event_stays_rejected);
async fn a_duplicate_of_a_receipt_a_reminder_or_an_event_stays_rejected(site: &Site) {
    let store = site.open().await.report_unique_violations();
    let receipt = Receipt { digest: 1, answer: "1".into() };
    let reminder = Mail { name: Some("fee".into()), due: 9, ..plain(1, "a", "1") };
    let first = Commit {
        receipts: vec![NewReceipt { key: "a".into(), id: "id".into(), receipt, until: 9 }],
        mail: vec![Posted { kind: KIND, mail: reminder }],
        ..set(claim(&store, "a", 0).await.unwrap(), "a", 1, 1)
    };
    store.commit(&first).await.unwrap();
    let good = set(after(&first), "a", 2, 2);
    for commit in [
        Commit { receipts: first.receipts, ..good.clone() },
        Commit { mail: first.mail.clone(), ..good.clone() },
        Commit { mail: first.mail, states: Vec::new(), ..good.clone() },
        Commit { events: first.events, ..good.clone() },
    ] {
        let why = store.commit(&commit).await.unwrap_err();
        assert!(matches!(why, StoreError::Rejected(_)), "{why}");
    }
    store.commit(&good).await.unwrap();
}

on!(sqlite, postgres: a_state_that_violates_another_constraint_fails_its_turn);
async fn a_state_that_violates_another_constraint_fails_its_turn(site: &Site) {
    let bank = bank(site, Options::new()).await;
    site.execute(if site.url.starts_with("sqlite") {
        "CREATE TRIGGER only_ada BEFORE INSERT ON umbel_state BEGIN SELECT RAISE(ABORT, 'no'); END"
    } else {
        "ALTER TABLE umbel_state ADD CHECK (key = 'ada')"
    })
    .await;
    let why = bank.accounts.get("bob").deposit(1).await.unwrap_err();
    assert!(matches!(why, Error::Durable(DurableError::Failed(_))), "{why}");
}
