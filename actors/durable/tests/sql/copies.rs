//! Copies from SQLite to PostgreSQL. The site of each case is the target.

use std::fs;

use umbel::database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel::durable::store::Deployment;
use umbel::durable::{Copied, CopyError, CopyOptions, SqlStore, Store};

use crate::account::MAIL;
use crate::formats::{check, load_1, load_2};
use crate::site::Site;

/// Returns a source with the tables of 0ac809c.
async fn released() -> Site {
    let source = Site::sqlite().await.unwrap();
    load_2(&source).await;
    source
}

/// Returns the URL of a backup, which no connection has open.
pub(crate) async fn backup(source: &Site) -> String {
    let path = source.file("the backup.db").unwrap();
    source.execute(&format!("VACUUM INTO '{}'", path.display())).await;
    format!("sqlite:{}", path.display())
}

async fn copy(from: &str, site: &Site) -> Result<Copied, CopyError> {
    SqlStore::copy(from, &site.url, CopyOptions::default()).await
}

async fn assert_refused(from: &str, site: &Site, reason: &str) {
    let why = copy(from, site).await.unwrap_err().to_string();
    assert!(why.contains(reason), "{why}");
}

pub(crate) async fn sorted(site: &Site, query: &str) -> Vec<String> {
    let rows = site.admin.pool().fetch_all(AssertSqlSafe(query)).await.unwrap();
    let mut texts: Vec<String> = rows.iter().map(|row| row.get(0)).collect();
    texts.sort();
    texts
}

on!(postgres, pgbouncer, unfit_postgres: actors_continue_on_the_copy_and_the_source_keeps_its_bytes);
async fn actors_continue_on_the_copy_and_the_source_keeps_its_bytes(site: &Site) {
    let source = released().await;
    source.admin.close().await.unwrap();
    let bytes = || fs::read(source.file("site.db").unwrap()).unwrap();
    let before = bytes();
    let copied = copy(&source.url, site).await.unwrap();
    assert_eq!((copied.rows["umbel_mail"], copied.has_shared_log), (4, false));
    assert!(bytes() == before);
    assert_eq!(site.number("SELECT nextval('umbel_mail_n_seq')").await, 6);
    check(site, &site.open().await).await;
}

on!(postgres: a_source_of_version_1_is_copied);
async fn a_source_of_version_1_is_copied(site: &Site) {
    let source = Site::sqlite().await.unwrap();
    load_1(&source).await;
    copy(&backup(&source).await, site).await.unwrap();
    check(site, &site.open().await).await;
}

on!(postgres: the_commits_in_the_wal_of_a_killed_process_are_copied);
async fn the_commits_in_the_wal_of_a_killed_process_are_copied(site: &Site) {
    let source = released().await;
    let file = |name| source.file(name).unwrap();
    fs::copy(file("site.db"), file("killed.db")).unwrap();
    assert!(fs::copy(file("site.db-wal"), file("killed.db-wal")).unwrap() > 0);
    copy(&source.url.replace("site.db", "killed.db"), site).await.unwrap();
    check(site, &site.open().await).await;
}

on!(postgres, pgbouncer: each_column_of_each_table_arrives_exactly);
async fn each_column_of_each_table_arrives_exactly(site: &Site) {
    let source = Site::sqlite().await.unwrap();
    drop((source.open().await, site.open().await));
    let tables = "SELECT tablename::text FROM pg_tables WHERE schemaname = 'public' AND tablename <> 'umbel_migrations'";
    let mut queries = Vec::new();
    for table in sorted(site, tables).await {
        let columns = format!(
            "SELECT column_name || ' ' || data_type FROM information_schema.columns WHERE table_name = '{table}'"
        );
        let columns = sorted(site, &columns).await;
        let (mut names, mut values) = (Vec::new(), Vec::new());
        for (at, column) in (1..).zip(&columns) {
            let (name, data_type) = column.split_once(' ').unwrap();
            names.push(name);
            values.push(match data_type {
                "integer" => at.to_string(),
                "bigint" => (i64::MAX - at).to_string(),
                _ => format!(r#"'{{"z":  {at}.10, "a": "ü😀 '' $1 \\ \u0000"}}'"#),
            });
            queries.push(format!("SELECT CAST({name} AS TEXT) FROM {table}"));
        }
        source
            .execute(&format!(
                "INSERT INTO {table} ({}) VALUES ({})",
                names.join(","),
                values.join(",")
            ))
            .await;
    }
    let copied = copy(&backup(&source).await, site).await.unwrap();
    assert!(copied.rows.values().all(|it| *it == 1), "{copied:?}");
    for query in queries {
        assert_eq!(sorted(site, &query).await, sorted(&source, &query).await, "{query}");
    }
    let sequences = site.number("SELECT count(*) FROM pg_sequences").await;
    assert_eq!(sequences, 1, "the copy sets only the sequence of mail");
}

on!(postgres: a_large_table_is_sent_in_batches);
async fn a_large_table_is_sent_in_batches(site: &Site) {
    let source = released().await;
    let fill = "WITH RECURSIVE w(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM w WHERE i < 50)
        INSERT INTO umbel_state SELECT 'Large', i, 1, json_quote(hex(zeroblob(50000))) FROM w";
    source.execute(fill).await;
    copy(&backup(&source).await, site).await.unwrap();
    let of_large = |value| format!("SELECT {value} FROM umbel_state WHERE kind = 'Large'");
    assert_eq!(site.number(&of_large("count(*)")).await, 50);
    // `cmin` is the number of the statement within its transaction.
    assert_eq!(site.number(&of_large("count(DISTINCT cmin::text)")).await, 5);
}

on!(postgres: a_missing_empty_or_newer_source_is_refused);
async fn a_missing_empty_or_newer_source_is_refused(site: &Site) {
    let source = released().await;
    let other = source.url.replace("site.db", "other.db");
    assert_refused(&other, site, "No such file").await;
    fs::File::create_new(source.file("other.db").unwrap()).unwrap();
    assert_refused(&other, site, "has no durable actors").await;
    source.execute("UPDATE umbel_migrations SET version = 99 WHERE version = 2").await;
    assert_refused(&backup(&source).await, site, "migration 99 of umbel-durable").await;
    assert_eq!(site.number("SELECT count(*) FROM pg_tables WHERE schemaname = 'public'").await, 0);
}

on!(postgres: a_source_in_use_is_refused);
async fn a_source_in_use_is_refused(site: &Site) {
    let source = Site::sqlite().await.unwrap();
    let store = source.open().await;
    assert_refused(&source.url, site, "site.db open").await;
    store.attach(Deployment::Development).unwrap();
    assert_refused(&source.url, site, "runs durable actors").await;
}

on!(postgres: a_target_with_data_is_refused_and_not_upgraded);
async fn a_target_with_data_is_refused_and_not_upgraded(site: &Site) {
    let source = released().await;
    load_2(site).await;
    assert_refused(&backup(&source).await, site, "already has rows").await;
    assert_eq!(site.number("SELECT count(*) FROM umbel_migrations").await, 2);
}

on!(postgres, unfit_postgres: a_row_that_commits_while_the_copy_begins_is_noticed);
async fn a_row_that_commits_while_the_copy_begins_is_noticed(site: &Site) {
    let source = released().await;
    let from = backup(&source).await;
    site.open().await;
    let mut writer = site.admin.begin().await.unwrap();
    writer.execute("INSERT INTO umbel_pause VALUES ('Account', '')").await.unwrap();
    tokio::join!(assert_refused(&from, site, "already has rows in umbel_pause"), async {
        site.until_blocked(1).await;
        writer.commit().await.unwrap();
    });
}

/// Creates the target's tables, with a statement that runs before each new state. The mail is written by then.
async fn before_each_state(site: &Site, statement: &str) {
    site.open().await;
    let trigger = format!(
        "CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN {statement}; RETURN NEW; END $$;
        CREATE TRIGGER hook BEFORE INSERT ON umbel_state FOR EACH ROW EXECUTE FUNCTION hook()"
    );
    site.execute(&trigger).await;
}

on!(postgres: a_changed_value_fails_the_verification_and_leaves_no_row);
async fn a_changed_value_fails_the_verification_and_leaves_no_row(site: &Site) {
    let source = released().await;
    before_each_state(site, "NEW.state := replace(NEW.state::text, '70', '71')").await;
    assert_refused(&backup(&source).await, site, "umbel_state differs").await;
    assert_eq!(site.number(MAIL).await, 0);
}

on!(postgres: a_copy_that_loses_its_connection_leaves_no_row_and_can_be_repeated);
async fn a_copy_that_loses_its_connection_leaves_no_row_and_can_be_repeated(site: &Site) {
    let source = released().await;
    let from = backup(&source).await;
    before_each_state(site, "PERFORM pg_terminate_backend(pg_backend_pid())").await;
    assert_refused(&from, site, "nothing was copied: umbel_state").await;
    assert_eq!(site.number(MAIL).await, 0);
    site.execute("DROP TRIGGER hook ON umbel_state").await;
    copy(&from, site).await.unwrap();
    check(site, &site.open().await).await;
}

on!(postgres: own_objects_need_consent_and_a_shared_log_is_reported);
async fn own_objects_need_consent_and_a_shared_log_is_reported(site: &Site) {
    let source = released().await;
    let additions =
        "CREATE TABLE sales (day TEXT PRIMARY KEY); ALTER TABLE umbel_state ADD note TEXT;
        CREATE UNIQUE INDEX umbel_email ON umbel_state (state->>'email');
        INSERT INTO umbel_state VALUES ('$umbel/ownership', 'head', 1, '[]', NULL)";
    source.execute(additions).await;
    let from = backup(&source).await;
    let own = "index umbel_email, table sales, column umbel_state.note";
    assert_refused(&from, site, own).await;
    let mut options = CopyOptions::default();
    options.only_store = true;
    let copied = SqlStore::copy(&from, &site.url, options).await.unwrap();
    assert_eq!((&*copied.left_out.join(", "), copied.has_shared_log), (own, true));
}

on!(postgres: no_error_of_a_copy_has_the_password);
async fn no_error_of_a_copy_has_the_password(site: &Site) {
    let source = released().await;
    let file = backup(&source).await;
    let mut server: url::Url = site.url.parse().unwrap();
    server.query_pairs_mut().append_pair("password", "hunter2").append_pair("dbname", "missing");
    let malformed = format!("{server}&colour=red");
    for (from, to) in [(&*file, server.as_str()), (server.as_str(), &file), (&file, &malformed)] {
        let why = SqlStore::copy(from, to, CopyOptions::default()).await.unwrap_err();
        assert!(!format!("{why} {why:?}").contains("hunter2"), "{why}");
    }
}
