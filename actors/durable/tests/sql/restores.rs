//! Changes of the tables under a running holder, as the manual describes them.

use umbel::durable::DurableError;
use umbel::methods::Error;

use crate::account::{Bank, MAIL};
use crate::site::Site;

const TABLES: [&str; 6] = ["shard", "state", "mail", "receipt", "event", "cursor"];

on!(sqlite, postgres, pgbouncer: a_holder_goes_on_from_a_backup_that_is_restored_under_it);
async fn a_holder_goes_on_from_a_backup_that_is_restored_under_it(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    let (ada, bob) = (bank.accounts.get("ada"), bank.accounts.get("bob"));
    ada.deposit(100).once("kept").await.unwrap();
    ada.transfer("bob".into(), 30).await.unwrap();
    let restore = match site.file("backup.db") {
        Some(path) => {
            site.execute(&format!("VACUUM INTO '{}'", path.display())).await;
            let copy = |it| {
                format!(
                    "DELETE FROM umbel_{it}; INSERT INTO umbel_{it} SELECT * FROM old.umbel_{it};"
                )
            };
            format!(
                "ATTACH '{}' AS old; BEGIN IMMEDIATE; {} COMMIT",
                path.display(),
                TABLES.map(copy).concat()
            )
        }
        None => site.dump().await,
    };
    ada.transfer("bob".into(), 50).once("lost").await.unwrap();
    site.until(MAIL, 0).await;
    assert_eq!((ada.balance().await, bob.balance().await), (Ok(20), Ok(80)));
    match site.file("") {
        Some(_) => site.execute(&restore).await,
        None => site.load(&restore).await,
    }
    assert_eq!(ada.deposit(1).once("after").await, Ok(71));
    assert_eq!(ada.deposit(100).once("kept").await, Ok(100));
    assert_eq!(ada.transfer("bob".into(), 5).once("lost").await, Ok(()));
    site.until(MAIL, 0).await;
    assert_eq!((ada.balance().await, bob.balance().await), (Ok(66), Ok(35)));
}

on!(sqlite, postgres: a_holder_sees_an_edit_by_hand_that_changes_the_stamps);
async fn a_holder_sees_an_edit_by_hand_that_changes_the_stamps(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    let ada = bank.accounts.get("ada");
    ada.deposit(100).await.unwrap();
    let edit = async |state: &str| {
        let sql = format!(
            "BEGIN; UPDATE umbel_shard SET stamp = 0 WHERE kind = 'Account';
            UPDATE umbel_state SET state = '{state}' WHERE kind = 'Account' AND key = 'ada'; COMMIT"
        );
        site.execute(&sql).await;
    };
    edit(r#"{"cents": 7}"#).await;
    assert_eq!(ada.deposit(1).once(1).await, Ok(8));
    edit(r#"{"cents": "many"}"#).await;
    let unreadable = ada.deposit(1).once(2).await;
    assert!(
        matches!(unreadable, Err(Error::Durable(DurableError::Unreadable(_)))),
        "{unreadable:?}"
    );
    assert_eq!(bank.accounts.check().await.unwrap().unreadable, 1);
}
