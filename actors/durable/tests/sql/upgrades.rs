//! The migration of the tables of the releases 0.1, and the fence against their nodes.

use std::assert_matches;
use std::cell::Cell;
use std::fs::File;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::{join, select};
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use umbel::database::{Database, MigrateError, Migration};
use umbel::durable::store::{Committed, Deployment, Mail, NEVER};
use umbel::durable::{CopyOptions, OpenStoreError, SqlStore, Store};
use umbel_testkit::log::Warnings;
use umbel_testkit::postgres::Server;

use crate::calls::{KIND, PARENT, claim, mail, plain, set};
use crate::copies::{backup, sorted};
use crate::formats::{CHANGES_2, check, load_0_1_1, load_0_1_2, load_2};
use crate::locks::hold;
use crate::queues::near;
use crate::schema::runnable;
use crate::site::{LONG, Site, database, options};

const VERSION: &str = "SELECT max(version) FROM umbel_migrations WHERE module = 'umbel-durable'";

/// The message `[7]` with the mark of a buffered value and that of a trace context.
const TRACED: &str = include_str!("formats/traced-1.json");
const CRASHES: &str = "\nturns that have begun and not ended: ";

const READ_SHARDS: &str = "SELECT count(*) FROM umbel_shard";

/// Takes a snapshot that stays open.
const SNAPSHOT: &str = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1";

/// Returns mail as 0.1.1 and 0.1.2 store it, each with the form that it must get.
fn marked_mail() -> Vec<(Mail, Mail)> {
    let traced: String = serde_json::from_str(TRACED).unwrap();
    let trace = json!({"traceparent": PARENT, "tracestate": "a=1", "buffered": true});
    let stateless = traced_as(&traced, 1, "");
    let state = format!("a={},b={}zz", "x".repeat(253), "\\\"'y".repeat(63));
    let longest = traced_as(&traced, 1, &state);
    let of_other_version = traced_as(&traced, 2, "");
    let crashed = format!("{CRASHES}1");
    let both = format!("postponed for 1.5s{CRASHES}2");
    let imitation = format!("ü{CRASHES}2.");
    let lookalike = Some("postponed for lack of paper");
    let cases = [
        (0, (&*traced, None), ("[7]", None), trace.clone()),
        (
            50,
            ("7", Some(&*both)),
            ("7", Some("postponed for 1.5s")),
            json!({"postponed": true, "crashes": 2}),
        ),
        (NEVER, (&*traced, Some("no")), ("[7]", Some("no")), trace),
        (
            0,
            (&*stateless, Some(&*crashed)),
            ("7", None),
            json!({"traceparent": PARENT, "crashes": 1}),
        ),
        (0, (&*longest, None), ("7", None), json!({"traceparent": PARENT, "tracestate": state})),
        (0, (&*of_other_version, None), ("7", None), json!({})),
        (60, ("\"ü \" ", None), ("\"ü \"", None), json!({"buffered": true})),
        (0, ("[\n7\n]\n", None), ("[\n7\n]\n", None), json!({})),
        (70, ("7", Some(&*imitation)), ("7", Some(&*imitation)), json!({})),
        (70, ("7", lookalike), ("7", lookalike), json!({})),
    ];
    let key = &near(1)[0];
    let mut pairs = Vec::new();
    for (id, (due, old, new, meta)) in (1..).zip(cases) {
        let row = |(message, error): (&str, Option<&str>), meta: Value| Mail {
            due,
            name: (due == 60).then(|| "reminder".into()),
            error: error.map(Arc::from),
            meta: serde_json::from_value(meta).unwrap(),
            ..plain(id, key, message)
        };
        pairs.push((row(old, json!({})), row(new, meta)));
    }
    pairs
}

/// Returns the message `7` with the ids of the fixture, and with another version and state.
fn traced_as(fixture: &str, version: u8, state: &str) -> String {
    let bits = |byte: u8| format!("{byte:08b}").replace('0', " ").replace('1', "\t");
    let ids = &fixture.split_once('\n').unwrap().1[8..26 * 8];
    format!("7\n{}{ids}{}\n", bits(version), state.bytes().map(bits).collect::<String>())
}

/// Returns the statement that inserts that mail as an older node does.
fn insertion() -> String {
    let text = |it: Option<&str>| it.map_or_else(|| "NULL".to_owned(), |it| format!("'{it}'"));
    let mut rows = Vec::new();
    for (Mail { id, key, message, name, due, error, .. }, _) in marked_mail() {
        let (name, error) = (text(name.as_deref()), text(error.as_deref()));
        rows.push(format!(
            "('{KIND}', 0, {due}, {id}, 1, 0, '{key}', '{message}', {name}, {error})"
        ));
    }
    format!(
        "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, name, error) VALUES {}",
        rows.join(", ")
    )
}

async fn check_marks(store: &SqlStore) {
    let mut found: Vec<_> = mail(store).await.into_iter().map(|it| it.mail).collect();
    found.sort_by_key(|it| it.id);
    assert_eq!(found, Vec::from_iter(marked_mail().into_iter().map(|(_, new)| new)));
    assert_eq!(found[4].meta.trace.as_ref().unwrap().state().len(), 512);
    assert_eq!(runnable(store).await, [2], "postponed mail holds its key");
}

async fn open(url: &str) -> Result<SqlStore, OpenStoreError> {
    SqlStore::new(database(url).await).await
}

async fn commits(store: &SqlStore) {
    let commit = set(claim(store, "a", 0).await.unwrap(), "a", 1, 1);
    assert_eq!(store.commit(&commit).await, Ok(Committed::Done));
}

on!(sqlite, postgres: the_marks_of_0_1_1_move_into_meta_and_other_text_stays);
async fn the_marks_of_0_1_1_move_into_meta_and_other_text_stays(site: &Site) {
    load_0_1_1(site).await;
    site.execute(&insertion()).await;
    check_marks(&site.open().await).await;
}

on!(sqlite, postgres: the_marks_of_0_1_2_win_over_its_meta);
async fn the_marks_of_0_1_2_win_over_its_meta(site: &Site) {
    load_0_1_2(site).await;
    site.execute(&insertion()).await;
    site.execute(r#"UPDATE umbel_mail SET meta = '{"postponed":true,"crashes":4}'"#).await;
    check_marks(&site.open().await).await;
}

on!(postgres: the_copy_of_an_older_file_has_its_marks_in_meta);
async fn the_copy_of_an_older_file_has_its_marks_in_meta(site: &Site) {
    let source = Site::sqlite().await.unwrap();
    load_0_1_2(&source).await;
    source.execute(&insertion()).await;
    SqlStore::copy(&backup(&source).await, &site.url, CopyOptions::default()).await.unwrap();
    check_marks(&site.open().await).await;
}

on!(sqlite, postgres: a_migrated_database_has_the_schema_of_a_new_one);
async fn a_migrated_database_has_the_schema_of_a_new_one(site: &Site) {
    let (new, query) = match site.file("") {
        Some(_) => (
            Site::sqlite().await,
            "SELECT sql FROM sqlite_schema WHERE name GLOB 'umbel_*' AND name <> 'umbel_migrations'",
        ),
        None => (
            Site::postgres().await,
            "SELECT concat_ws(' ', table_name, ordinal_position, column_name, data_type, column_default)
                FROM information_schema.columns WHERE table_schema = 'public'
            UNION ALL SELECT indexdef FROM pg_indexes WHERE schemaname = 'public'
            UNION ALL SELECT pg_get_functiondef(oid) FROM pg_proc WHERE pronamespace = 'public'::regnamespace",
        ),
    };
    let new = new.unwrap();
    load_0_1_2(site).await;
    drop((site.open().await, new.open().await));
    assert_eq!(sorted(site, query).await, sorted(&new, query).await);
    new.end().await;
}

on!(sqlite, postgres: a_migration_that_ends_in_the_middle_changes_no_row_and_runs_again);
async fn a_migration_that_ends_in_the_middle_changes_no_row_and_runs_again(site: &Site) {
    load_0_1_1(site).await;
    site.execute(&insertion()).await;
    let (end, removal) = match site.file("") {
        Some(_) => (
            "CREATE TRIGGER die BEFORE UPDATE ON umbel_mail WHEN NEW.id = 2 BEGIN SELECT RAISE(FAIL, 'dead'); END",
            "DROP TRIGGER die",
        ),
        None => (
            "CREATE FUNCTION die() RETURNS trigger LANGUAGE plpgsql AS $$
                BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NEW; END $$;
            CREATE TRIGGER die BEFORE UPDATE ON umbel_mail FOR EACH ROW WHEN (NEW.id = 2) EXECUTE FUNCTION die()",
            "DROP FUNCTION die CASCADE",
        ),
    };
    site.execute(end).await;
    let texts = "SELECT CAST(message AS TEXT) || coalesce(error, '') FROM umbel_mail";
    let before = sorted(site, texts).await;
    assert_matches!(open(&site.url).await, Err(OpenStoreError::Migrate(_)));
    assert_eq!((site.number(VERSION).await, sorted(site, texts).await), (2, before));
    site.execute(removal).await;
    check_marks(&site.open().await).await;
}

on!(sqlite, postgres, pgbouncer, unfit_postgres: four_nodes_begin_the_migration_at_once_beside_another_program);
async fn four_nodes_begin_the_migration_at_once_beside_another_program(site: &Site) {
    load_0_1_1(site).await;
    site.execute(&insertion()).await;
    let _snapshot = if site.file("").is_none() { Some(hold(site, SNAPSHOT).await) } else { None };
    // The first nodes claim shards while the others are still opening.
    let start = async |number: u8| {
        let store = site.open().await;
        store.attach(Deployment::Development).unwrap();
        store.claim("Account", &[number], 7).await.unwrap();
        store
    };
    for store in join_all((0..4).map(start)).await {
        check_marks(&store).await;
    }
}

on!(sqlite, postgres: a_start_waits_beyond_its_limit_for_the_upgrade_but_for_no_other_migration);
async fn a_start_waits_beyond_its_limit_for_the_upgrade_but_for_no_other_migration(site: &Site) {
    let warnings = Warnings::record();
    let lock = match site.file("") {
        Some(_) => "SELECT 1".to_owned(),
        None => format!("SELECT pg_advisory_xact_lock({})::text", i64::from_be_bytes(*b"umbel-mi")),
    };
    load_0_1_2(site).await;
    let mut hasty = options(&site.url);
    hasty.migrate_within = Duration::from_millis(200);
    hasty.busy_within = Duration::from_secs(1);
    let hasty = Database::open_with(hasty).await.unwrap();
    let other = hold(site, &lock).await;
    let (opened, ()) = join!(SqlStore::new(hasty.clone()), async {
        let waits = async || warnings.text().contains("waiting for another process that migrates");
        umbel_testkit::until(LONG, "the warning", waits).await;
        other.rollback().await.unwrap();
    });
    opened.unwrap();

    let _other = hold(site, &lock).await;
    let why = SqlStore::new(hasty).await.unwrap_err();
    assert_matches!(why, OpenStoreError::Migrate(MigrateError::Locked { .. }));
}

on!(postgres: the_migration_waits_for_the_open_transaction_of_an_older_process);
async fn the_migration_waits_for_the_open_transaction_of_an_older_process(site: &Site) {
    load_0_1_1(site).await;
    let writer = hold(site, &insertion()).await;
    let (store, ()) = join!(site.open(), async {
        site.until_blocked(1).await;
        writer.commit().await.unwrap();
    });
    check_marks(&store).await;
}

async fn assert_refused(site: &Site) {
    let why = open(&site.url).await.unwrap_err();
    assert_matches!(why, OpenStoreError::OlderNode);
    assert!(why.to_string().contains("back up the database, stop all old nodes"), "{why}");
    assert_eq!(site.number(VERSION).await, 2);
}

on!(sqlite: the_migration_is_refused_until_older_processes_have_released_the_file);
async fn the_migration_is_refused_until_older_processes_have_released_the_file(site: &Site) {
    load_0_1_2(site).await;
    let lock = File::create(site.file("site.db-lock").unwrap()).unwrap();
    for is_alone in [true, false] {
        let taken = if is_alone { lock.lock() } else { lock.lock_shared() };
        taken.unwrap();
        assert_refused(site).await;
        lock.unlock().unwrap();
    }
    check(site, &site.open().await).await;
}

on!(postgres, pgbouncer: the_migration_is_refused_until_older_nodes_have_ended_and_leaves_them_their_shards);
async fn the_migration_is_refused_until_older_nodes_have_ended_and_leaves_them_their_shards(
    site: &Site,
) {
    // The holder of a long turn only reads, and so does an idle projection.
    let holder = "SELECT * FROM umbel_read_1('Account', '[8]', '[]', '[]', '[]', '[]', 1, 1, 1)";
    let projection = "SELECT * FROM umbel_events_1('Account', '[0]', 1, 1)";
    let committer = "SELECT umbel_claim_1('Account', '[8]', 7)";
    let leader = "SELECT umbel_commit_1(kind, stamp + 1,
            json_build_array(json_build_object('shard', 0, 'stamp', stamp, 'version', 1, 'events', 0))::text,
            '[]', '[]', '[]', '[]', '[]', '[]', '[]')::text
        FROM umbel_shard WHERE kind = '$umbel/ownership'";
    load_0_1_2(site).await;
    site.execute("SELECT umbel_claim_1('$umbel/ownership', '[0]', 1)").await;
    for step in [holder, projection, leader, committer] {
        let dump = if step == committer { Some(hold(site, READ_SHARDS).await) } else { None };
        site.execute(step).await;
        let has_ended = Cell::new(false);
        let node = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(100));
            while !has_ended.get() {
                ticks.tick().await;
                site.execute(step).await;
            }
        };
        join!(node, async {
            assert_refused(site).await;
            has_ended.set(true);
        });
        if let Some(dump) = dump {
            dump.rollback().await.unwrap();
        }
        assert_eq!(site.number("SELECT count(*) FROM umbel_shard WHERE stamp = 0").await, 0);
    }
    // The nodes have not given their shards up, as after a kill.
    check(site, &site.open().await).await;
}

on!(postgres: a_single_read_of_the_shards_does_not_refuse_the_migration);
async fn a_single_read_of_the_shards_does_not_refuse_the_migration(site: &Site) {
    let locks = "SELECT count(*) FROM pg_locks JOIN pg_stat_activity USING (pid)
        WHERE datname = current_database() AND relation = 'umbel_shard'::regclass AND mode = 'AccessExclusiveLock'";
    load_0_1_2(site).await;
    let monitor = async {
        site.until(locks, 1).await;
        site.execute(READ_SHARDS).await;
        pending::<()>().await;
    };
    let store = select! {
        store = site.open() => store,
        () = monitor => unreachable!("the monitor has no end"),
    };
    check(site, &store).await;
}

on!(sqlite, postgres: an_older_node_cannot_start_claim_commit_or_tell_after_the_migration);
async fn an_older_node_cannot_start_claim_commit_or_tell_after_the_migration(site: &Site) {
    let on_both = [
        "INSERT INTO umbel_shard (kind, shard, stamp, version, events) VALUES ('Account', 8, 7, 1, 0)
        ON CONFLICT (kind, shard) DO UPDATE SET stamp = 7",
        "INSERT INTO umbel_shard (kind, shard, stamp, version, events) VALUES ('$umbel/ownership', 0, 7, 1, 0)",
        "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message) VALUES ('a', 0, 0, 0, 0, 0, 'a', '0')",
        "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, meta, message)
        VALUES ('a', 0, 0, 0, 0, 0, 'a', '{}', '0')",
    ];
    let own: &[&str] = match site.file("") {
        Some(_) => &[
            "INSERT OR REPLACE INTO umbel_shard (kind, shard, stamp, version, events) VALUES ('Account', 8, 7, 9, 2)",
        ],
        None => &[
            "SELECT * FROM umbel_claim_1('$umbel/ownership', '[0]', 7)",
            "SELECT umbel_commit_1('a', 7, '[]', '[]', '[]', '[]', '[]', '[]', '[]', '[]')",
            "SELECT umbel_commit_2('a', 7, '[]', '[]', '[]', '[]', '[]', '[]', '[]', '[]', ' ', false)",
            "SELECT umbel_commit_3('a', 7, '[]', '[]', '[]', '[]', '[]', '[]', '[]', '[]', ' ', false)",
            "SELECT * FROM umbel_read_1('a', '[0]', '[]', '[]', '[]', '[]', 1, 1, 1)",
            "SELECT * FROM umbel_queues_1('a', '[0]', '[]', 1, 1, 1, 1, 1, false, '[]', 1)",
        ],
    };
    load_0_1_2(site).await;
    site.open().await;
    for &statement in on_both.iter().chain(own) {
        let why = site.admin.pool().execute(AssertSqlSafe(statement)).await.expect_err(statement);
        assert!(why.to_string().contains("need Umbel 0.2 or later; stop this process"), "{why}");
    }
    assert_eq!(site.number("SELECT count(*) FROM umbel_shard WHERE stamp <> 0").await, 0);
    // Each older release refuses this version, and 0.1.2 also names the release that it needs.
    assert_eq!(site.number(VERSION).await, 3);
    assert_eq!(sorted(site, "SELECT oldest_release FROM umbel_schema").await, ["0.2.0"]);
}

on!(postgres, pgbouncer: a_start_waits_for_the_indexes_of_a_large_table_also_after_a_failed_build);
async fn a_start_waits_for_the_indexes_of_a_large_table_also_after_a_failed_build(site: &Site) {
    let large = "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message)
        SELECT 'large', 0, 0, 0, 0, 0, 'a', to_json(repeat('x', 1500)) FROM generate_series(1, 4000)";
    let builds = "FROM pg_stat_progress_create_index
        WHERE datname = current_database() AND phase = 'waiting for old snapshots'";
    let valid =
        "SELECT count(*) FROM pg_index WHERE indrelid = 'umbel_mail'::regclass AND indisvalid";
    let until_building = async || site.until(&format!("SELECT count(*) {builds}"), 1).await;
    load_2(site).await;
    site.execute(large).await;
    let snapshot = hold(site, SNAPSHOT).await;
    let cancelling = async {
        loop {
            until_building().await;
            site.number(&format!("SELECT count(pg_cancel_backend(pid)) {builds}")).await;
        }
    };
    let why = select! {
        opened = open(&site.url) => opened.unwrap_err(),
        () = cancelling => unreachable!("the loop has no end"),
    };
    assert_matches!(&why, OpenStoreError::Indexes(it) if it.contains("CREATE INDEX CONCURRENTLY"));

    let start = async |_: u8| {
        let store = site.open().await;
        assert_eq!(site.number(valid).await, 5);
        store
    };
    let (stores, ()) = join!(join_all((0..3).map(start)), async {
        until_building().await;
        snapshot.rollback().await.unwrap();
    });
    commits(&stores[0]).await;
    assert_eq!(site.number("SELECT count(*) FROM pg_index WHERE NOT indisvalid").await, 0);
}

async fn assert_denied(url: &str) {
    let why = open(url).await.unwrap_err();
    assert_matches!(why, OpenStoreError::Denied(_));
    assert!(
        why.to_string().contains("once as the owner of its tables, with write access"),
        "{why}"
    );
}

on!(sqlite: a_read_only_file_opens_only_after_another_process_has_migrated_it);
async fn a_read_only_file_opens_only_after_another_process_has_migrated_it(site: &Site) {
    load_2(site).await;
    let read_only = format!("{}?mode=ro", site.url);
    assert_denied(&read_only).await;
    site.open().await;
    assert_eq!(open(&read_only).await.unwrap().is_paused(KIND, "a").await, Ok(false));
}

/// Creates the empty tables of the commit 0ac809c.
async fn create_older_tables(url: &str) -> Database {
    let owner = database(url).await;
    let script = include_str!("../../src/sql/migrate/postgres/1.sql");
    owner.migrate("umbel-durable", &[Migration::new(1, "durable actors", script)]).await.unwrap();
    owner.pool().execute(CHANGES_2).await.unwrap();
    owner
}

#[tokio::test]
async fn a_limited_role_opens_only_after_the_owner_has_migrated_and_needs_no_further_grant() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    let limited = format!("{url}&user=app");
    let role = "CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app;
        ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC";
    let owner = create_older_tables(&url).await;
    owner.pool().execute(role).await.unwrap();
    assert_denied(&limited).await;
    open(&url).await.unwrap();
    let store = open(&limited).await.unwrap();
    store.check_writable().await.unwrap();
    store.pause(KIND, "a").await.unwrap();
    commits(&store).await;
}

#[tokio::test]
async fn a_standby_with_older_tables_does_not_open() {
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    create_older_tables(&url).await;
    server.become_a_replica();
    assert_denied(&url).await;
}
