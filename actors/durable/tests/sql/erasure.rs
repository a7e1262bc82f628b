//! The deletion of one actor. `TEST_BACKLOG=1000000` gives it more mail.

use umbel::database::sqlx::Executor;
use umbel::durable::store::{Erase, NEVER, Part, shard_of};
use umbel::durable::{Cursor, DurableError, Inspection, Keys, StoreError, Which};
use umbel_testkit::log::Warnings;

use crate::account::{Account, Bank};
use crate::calls::{KIND, plain};
use crate::queues::{near, post};
use crate::site::Site;

on!(sqlite, postgres, pgbouncer: a_purge_empties_all_tables_while_another_key_goes_on);
async fn a_purge_empties_all_tables_while_another_key_goes_on(site: &Site) {
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let (accounts, keys) = (&bank.accounts, near(2));
    let (key, other) = (&*keys[0], accounts.get(&keys[1]));
    let deposit = async |id: u32| accounts.get(key).deposit(1).once(id.to_string()).await.unwrap();
    other.deposit(1).await.unwrap();
    futures_util::future::join_all((0..600).map(deposit)).await;
    accounts.get(key).subscribe().await.unwrap();
    accounts.pause(Keys::One(key)).await.unwrap();
    let rows = std::env::var("TEST_BACKLOG").map_or(2400, |it| it.parse().unwrap());
    site.execute(&format!(
        "WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {rows})
        INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
        SELECT kind, 0, i % 2 * {NEVER}, i, 1, 0, key, '0', 3 FROM s, umbel_pause"
    ))
    .await;
    let seen = accounts.inspect(key).await.unwrap();
    assert_eq!((seen.state.as_deref(), seen.mail.len()), (Some(r#"{"cents":600}"#), 42));
    assert!(seen.has_more && seen.is_paused && !seen.is_kind_paused);
    assert!(seen.mail[0].name.is_some() && seen.mail[41].due.is_none());
    for id in [rows, rows - 1] {
        assert_eq!(accounts.cancel(key, Which::One(id)).await, Ok(1));
    }
    let mut purge = Box::pin(accounts.purge(key));
    let mut deposits = 1;
    while futures_util::poll!(&mut purge).map(Result::unwrap).is_pending() {
        deposits = other.deposit(1).await.unwrap();
    }
    drop(purge);
    assert!(deposits > 2);
    for table in ["state", "mail", "receipt", "event", "pause"] {
        let count = format!("SELECT count(*) FROM umbel_{table} WHERE key = '{key}'");
        assert_eq!(site.number(&count).await, 0, "{table}");
    }
    assert_eq!(accounts.keys(None).await.unwrap(), keys[1..]);
    let projected = store.project::<Account>("all", async |_, _| Ok(())).await.unwrap();
    assert_eq!((projected.events, projected.missed), (deposits.unsigned_abs(), 0));
    site.execute("DELETE FROM umbel_event WHERE number = 1").await;
    assert_eq!(accounts.events(&Cursor::default()).await.unwrap().missed, 1);
    assert_eq!(deposit(599).await, 1);
    bank.stop().await;
}

/// Returns whether SQLite's file or its log has a text. Closing either in this process would release SQLite's locks.
fn is_in_files(site: &Site, text: &str) -> bool {
    let files = ["site.db", "site.db-wal"].map(|it| site.file(it).unwrap());
    let mut grep = std::process::Command::new("grep");
    let status = grep.args(["-qF", text]).args(files).status().unwrap();
    assert!(matches!(status.code(), Some(0 | 1)), "{status}");
    status.success()
}

on!(sqlite: after_a_purge_no_version_of_the_state_is_in_the_file_or_its_log);
async fn after_a_purge_no_version_of_the_state_is_in_the_file_or_its_log(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    // A long state has pages of its own, which its next version frees.
    for length in [5000, 1, 2] {
        for key in ["ada", "bob"] {
            bank.accounts.get(key).register(format!("{key}@home ").repeat(length)).await.unwrap();
        }
        site.execute("PRAGMA wal_checkpoint").await;
    }
    assert!(is_in_files(site, "ada@home"));
    bank.accounts.purge("ada").await.unwrap();
    assert!(!is_in_files(site, "ada@home") && is_in_files(site, "bob@home"));
    bank.stop().await;
}

on!(sqlite: during_a_long_read_a_purge_warns_and_the_next_one_empties_the_log);
async fn during_a_long_read_a_purge_warns_and_the_next_one_empties_the_log(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    bank.accounts.get("ada").register("ada@home".to_owned()).await.unwrap();
    let mut reader = site.admin.acquire().await.unwrap();
    reader.execute("BEGIN; SELECT count(*) FROM umbel_state").await.unwrap();
    let warnings = Warnings::record();
    bank.accounts.purge("ada").await.unwrap();
    assert!(warnings.text().contains("deleted data stays in SQLite's files"));
    reader.execute("COMMIT").await.unwrap();
    bank.accounts.purge("ada").await.unwrap();
    assert!(!is_in_files(site, "ada@home"));
    bank.stop().await;
}

on!(postgres: a_locked_row_fails_a_purge_and_no_other_call);
async fn a_locked_row_fails_a_purge_and_no_other_call(site: &Site) {
    let bank = Bank::start(&site.open().await).await;
    bank.accounts.get("ada").deposit(1).await.unwrap();
    let mut lock = site.admin.begin().await.unwrap();
    lock.execute("SELECT 1 FROM umbel_state FOR UPDATE").await.unwrap();
    assert!(matches!(bank.accounts.purge("ada").await, Err(DurableError::Unknown(_))));
    bank.accounts.get("bob").deposit(1).await.unwrap();
    lock.commit().await.unwrap();
    bank.accounts.purge("ada").await.unwrap();
    assert_eq!(bank.accounts.inspect("ada").await, Ok(Inspection::default()));
    bank.stop().await;
}

on!(sqlite, postgres: a_late_or_repeated_step_deletes_nothing);
async fn a_late_or_repeated_step_deletes_nothing(site: &Site) {
    let store = site.store().await;
    let shard = shard_of("ada");
    post(&site.open().await, [plain(1, "ada", "0")]).await;
    store.claim(KIND, &[shard], 7).await.unwrap();
    for (stamp, fresh, result) in
        [(5, 6, Err(StoreError::Fenced { shard })), (6, 7, Ok(0)), (7, 8, Ok(1))]
    {
        let step = Erase {
            kind: KIND,
            key: "ada".into(),
            stamp,
            fresh,
            part: Part::Plain,
            which: Which::All,
            after: (0, 0),
            rows_max: 9,
        };
        assert_eq!(store.erase(&step).await.map(|it| it.mail), result);
    }
}
