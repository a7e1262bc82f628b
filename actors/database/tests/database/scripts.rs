//! Scripts as people and other tools write them run once, or not at all.
//!
//! The files in `dumps` are the output of `pg_dump --no-owner` 18 and of `.dump` in `sqlite3` 3.53.

use tempfile::TempDir;
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel_database::{Database, DatabaseKind, Migration};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server};

use crate::support::routes::{Routes, open, paid};

const PRICE: Migration =
    Migration::new(1, "price", "CREATE TABLE price (cents BIGINT); INSERT INTO price VALUES (25)");

/// Stands for a statement that must run once.
const RAISE: &str = "UPDATE price SET cents = cents * 100";

#[tokio::test]
async fn scripts_run_once_on_postgres() {
    let Some(mut routes) = Routes::start().await else { return };
    routes.run(each_form_of_a_script_runs_once).await;
    routes.run(a_failure_names_its_line_and_undoes_the_commits_of_the_script).await;
    routes.run(a_refused_script_names_its_line_before_any_migration_has_run).await;
    routes.run(a_dump_is_restored).await;
    routes.run(settings_of_postgres_end_with_their_script).await;
    routes.end().await;
}

#[tokio::test]
async fn scripts_run_once_on_sqlite() {
    for is_in_memory in [true, false] {
        let folder = TempDir::new().unwrap();
        let url = |name: &str| match is_in_memory {
            true => "sqlite::memory:".to_owned(),
            false => format!("sqlite:{}/{name}.db", folder.path().display()),
        };
        each_form_of_a_script_runs_once(url("forms")).await;
        a_failure_names_its_line_and_undoes_the_commits_of_the_script(url("failure")).await;
        a_refused_script_names_its_line_before_any_migration_has_run(url("refusal")).await;
        a_dump_is_restored(url("dump")).await;
        settings_of_sqlite_end_with_their_script(url("settings")).await;
    }
}

/// Opens a database with one connection, so that each query sees the session of the migrations.
async fn single(url: &str) -> Database {
    open(url, |it| it.connections_max = 1).await
}

fn script(version: u32, sql: &str) -> Migration {
    Migration::new(version, "script", sql.replace("RAISE", RAISE).leak())
}

async fn text(database: &Database, query: &str) -> String {
    let query = format!("SELECT CAST(({query}) AS TEXT)");
    database.pool().fetch_one(AssertSqlSafe(query)).await.unwrap().get(0)
}

async fn each_form_of_a_script_runs_once(url: String) {
    let database = single(&url).await;
    let mut forms = vec![
        "BEGIN;\nRAISE;\nCOMMIT;\n",
        "\u{feff}begin transaction;\r\nRAISE; -- cents\r\nend",
        "BEGIN; SELECT 1; COMMIT; BEGIN; RAISE; COMMIT; SELECT 2;",
        "COMMIT; BEGIN; RAISE; COMMIT; BEGIN;",
        "RAISE; SAVEPOINT a; RAISE; ROLLBACK TO a; RELEASE a",
        "SELECT 'a;\nCOMMIT;\n-- migrate:down'; /* ROLLBACK; */ RAISE",
        "-- migrate:up\nRAISE\n-- migrate:down\nDROP TABLE price;",
        "-- +goose Up\n-- +goose StatementBegin\nRAISE;\n-- +goose StatementEnd\n-- +goose Down\nDROP TABLE price;",
        "-- +migrate Down\r\nDROP TABLE price;\r\n-- +migrate Up notransaction\r\nRAISE;",
        "-- Up Migration\nRAISE;\n-- Down Migration\nDROP TABLE price;",
        "-- Up Migration\nSELECT 1;\n-- round up\nRAISE;\n-- Down Migration\nDROP TABLE price;",
        "-- Set up\nSELECT 1;\n-- Round down\n-- Down payments are in cents\nRAISE;",
        "-- rambler up\nRAISE;\n-- rambler down\nDROP TABLE price;",
        "RAISE;\n---- create above / drop below ----\nDROP TABLE price;",
        "-- migrate down the old rows\n-- down\nRAISE;--> statement-breakpoint",
    ];
    forms.extend(match database.kind() {
        DatabaseKind::Postgres => [
            "START TRANSACTION; SELECT now(), 1.5; RAISE; COMMIT AND CHAIN; COMMIT WORK",
            "\\set ON_ERROR_STOP on\n\\echo it's time\nDO $$ BEGIN RAISE; END $$;",
        ],
        _ => [
            "CREATE TABLE day (at DATETIME); INSERT INTO day VALUES (1); SELECT at FROM day; RAISE",
            ".bail on\nBEGIN IMMEDIATE; RAISE; END TRANSACTION;",
        ],
    });
    let mut migrations = vec![PRICE];
    for (version, form) in (2..).zip(forms) {
        migrations.push(script(version, form));
        for _start in 0..2 {
            database.migrate("shop", &migrations).await.expect(form);
        }
        assert_eq!(text(&database, "SELECT cents FROM price").await, "2500", "{form}");
        database.pool().execute("UPDATE price SET cents = 25").await.unwrap();
    }
    migrations.push(script(99, "-- This migration is empty."));
    assert_eq!(database.migrate("shop", &migrations).await.unwrap().ran, [99]);
}

async fn a_failure_names_its_line_and_undoes_the_commits_of_the_script(url: String) {
    let database = single(&url).await;
    for wrong in ["INSERT INTO nowhere VALUES (1)", "NONSENSE", "INSERT INTO once VALUES (1), (1)"]
    {
        let sql = format!(
            "-- größer\nBEGIN;\nRAISE;\nCOMMIT;\nCREATE TABLE once\n(n INT UNIQUE); SELECT 'äöü';\n\n{wrong};\nSELECT 1"
        );
        let why = database.migrate("shop", &[PRICE, script(2, &sql)]).await.unwrap_err();
        assert!(why.to_string().contains("failed at line 8 and was rolled back"), "{why}");
        assert_eq!(why.to_string().matches("at line").count(), 1, "{why}");
        assert_eq!(text(&database, "SELECT cents FROM price").await, "25");
    }
}

async fn a_refused_script_names_its_line_before_any_migration_has_run(url: String) {
    let database = single(&url).await;
    let mut scripts = vec![
        ("BEGIN; RAISE;\nROLLBACK; -- due to errors", "ROLLBACK"),
        ("SELECT 1;\nBEGIN;\nRAISE;", "no COMMIT"),
        ("RAISE;\nSELECT 'a;\nCOMMIT;", "quote"),
        ("BEGIN;\nSELECT (1;\nCOMMIT;", "parenthesis"),
        ("-- Up\nRAISE; -- Down\nDROP TABLE price", "migrate:down"),
        ("-- Up Migration\nRAISE; -- Down Migration (rollback)\nDROP TABLE price", "migrate:down"),
        ("\n-- Down Migration\nDROP TABLE price;\n-- Up Migration\nRAISE", "migrate:down"),
        ("-- Up\nRAISE; -- Down\n-- Clean up\nDROP TABLE price", "migrate:down"),
        ("-- 1 up (cents)\nRAISE; -- 1 down\nDROP TABLE price", "migrate:down"),
        ("RAISE;\n-- Down: back to euros\nDROP TABLE price", "migrate:down"),
        ("RAISE;\nCREATE TABLE public.umbel_migrations (module TEXT)", "Umbel's own tables"),
        ("\nBEGIN\nRAISE;\nCOMMIT;", "semicolon"),
        ("BEGIN;\nCOMMIT\nRAISE;", "semicolon"),
        ("-- +goose Up\n-- +goose ENVSUB ON\nRAISE", "variables"),
    ];
    scripts.extend(match database.kind() {
        DatabaseKind::Postgres => &[
            ("RAISE;\n\\connect other\n", "psql"),
            ("SELECT 'RAISE'\n\\gexec", "psql"),
            ("RAISE;\nPREPARE TRANSACTION 'a'", "two phases"),
            ("\nBEGIN ISOLATION LEVEL SERIALIZABLE; RAISE; COMMIT", "READ COMMITTED"),
            ("BEGIN;\nSET LOCAL search_path = a; COMMIT; RAISE", "SET LOCAL"),
            ("BEGIN;\nSELECT set_config('a.b', 'c', true); COMMIT; RAISE", "outlast"),
            ("BEGIN;\nCREATE TEMP TABLE t (n INT) ON COMMIT DELETE ROWS; COMMIT; RAISE", "outlast"),
            ("\nSET standard_conforming_strings = off; RAISE", "backslash"),
            ("\nCOPY price FROM stdin;\n1\n2", "\\."),
            ("\nCOPY price FROM stdin WITH (FORMAT csv);\n1\n\\.", "options"),
            ("\nCOPY price FROM stdin;\n1\n\\.", "columns"),
            ("\nCOPY price TO STDOUT", "STDOUT"),
        ][..],
        _ => &[
            ("RAISE;\n.read other.sql", "sqlite3"),
            ("RAISE;\nPRAGMA journal_mode = DELETE", "WAL"),
            ("RAISE;\nATTACH ':memory:' AS other", "ATTACH"),
            ("\n-- cents\rRAISE;\r", "carriage return"),
        ],
    });
    for (sql, cause) in scripts {
        let why = database.migrate("shop", &[PRICE, script(2, sql)]).await.expect_err(sql);
        let why = why.to_string();
        assert!(why.contains("line 2:") && why.contains(cause), "{sql}: {why}");
        database.pool().execute("SELECT * FROM price").await.unwrap_err();
    }
}

async fn a_dump_is_restored(url: String) {
    let database = single(&url).await;
    let dump = Migration::new(1, "dump", include_str!("dumps/sqlite.sql"))
        .on_postgres(include_str!("dumps/postgres.sql"));
    // A checkout on Windows.
    let windows = dump.sql(database.kind()).replace("\r\n", "\n").replace('\n', "\r\n");
    let windows = Migration::new(1, "dump", format!("\u{feff}{windows}").leak());
    let next = script(2, "INSERT INTO item (name) VALUES ('rice')");
    assert_eq!(database.migrate("shop", &[windows, next]).await.unwrap().ran, [1, 2]);
    assert!(database.migrate("shop", &[dump, next]).await.unwrap().ran.is_empty());

    let note = text(&database, "SELECT note FROM item WHERE name = 'tea'").await;
    assert_eq!(note, "it's\tgrün;\nCOMMIT;\n\\.\n\\N \\u00e4\x0b");
    assert_eq!(text(&database, "SELECT sum(id) FROM item WHERE note IS NULL").await, "5");
    if database.kind() == DatabaseKind::Postgres {
        let values = "SELECT concat_ws('|', size, tags[1], png, facts->>'a', letters, items()) FROM item WHERE id = 1";
        assert_eq!(text(&database, values).await, r#"small|a b|\x00ff|b"c|3|3"#);
    } else {
        assert_eq!(text(&database, "SELECT count(*) FROM words('tea OR rice')").await, "2");
    }
}

async fn settings_of_postgres_end_with_their_script(url: String) {
    let database = single(&url).await;
    let session = "SELECT concat_ws('|', current_user, session_user, current_setting('search_path'),
        current_setting('TimeZone'), current_setting('lock_timeout'), current_setting('idle_in_transaction_session_timeout'),
        nullif(current_setting('app.tenant', true), ''), to_regclass('scratch'))";
    let before = text(&database, session).await;
    let changes = "CREATE SCHEMA IF NOT EXISTS app; SET search_path TO app; SET TIME ZONE 'Asia/Tokyo';
        SET lock_timeout = 7; SET idle_in_transaction_session_timeout = '1h'; SET app.tenant = 'acme';
        CREATE TEMP TABLE scratch (n INT); SET SESSION AUTHORIZATION pg_monitor; SET ROLE pg_read_all_stats";
    let migrations =
        [script(1, changes), script(2, changes), script(3, "INSERT INTO paid VALUES (1)")];
    assert_eq!(database.migrate("shop", &migrations).await.unwrap().ran, [1, 2, 3]);
    assert_eq!((text(&database, session).await, paid(&database).await), (before, 1));
}

async fn settings_of_sqlite_end_with_their_script(url: String) {
    let database = single(&url).await;
    let changes = "PRAGMA ignore_check_constraints = ON; PRAGMA case_sensitive_like(1);
        CREATE TEMP TABLE scratch (n INT UNIQUE)";
    let fails = script(3, &format!("{changes}; NONSENSE"));
    let migrations = [script(1, changes), script(2, changes), fails];
    for count in [2, 3] {
        assert_eq!(database.migrate("shop", &migrations[..count]).await.is_ok(), count == 2);
        let session = "SELECT ('a' LIKE 'A') || (SELECT count(*) FROM temp.sqlite_schema) || ignore_check_constraints
            FROM pragma_ignore_check_constraints";
        assert_eq!(text(&database, session).await, "100");
    }
}

#[tokio::test]
async fn a_script_that_would_hide_the_history_from_the_next_start_is_rolled_back() {
    let Some(server) = Server::start() else { return };
    let database = single(server.url("postgres").as_str()).await;
    for sql in [
        // The default search path begins with the schema that has the role's name.
        "CREATE SCHEMA umbel",
        "CREATE SCHEMA app; ALTER ROLE umbel SET search_path = app",
        "CREATE SCHEMA app; ALTER DATABASE postgres SET search_path = app, public",
    ] {
        let why = database.migrate("shop", &[PRICE, script(2, sql)]).await.expect_err(sql);
        assert!(why.to_string().contains("rolled back: it makes"), "{why}");
    }
    let appends =
        script(2, "CREATE SCHEMA app; ALTER DATABASE postgres SET search_path = public, app");
    assert_eq!(database.migrate("shop", &[PRICE, appends]).await.unwrap().ran, [2]);
}

#[tokio::test]
async fn behind_a_pooler_a_setting_outside_a_transaction_is_refused() {
    let Some(server) = Server::start() else { return };
    single(server.url("postgres").as_str()).await.close().await.unwrap();
    let Some(bouncer) = PgBouncer::start(&server.url("postgres"), IGNORED) else { return };
    let database = single(&bouncer.url).await;
    let outside = script(1, "SELECT 1;\nSET work_mem = '9MB'").outside_transaction();
    let why = database.migrate("shop", &[outside]).await.unwrap_err().to_string();
    assert!(why.contains("line 2:") && why.contains("other clients"), "{why}");
}

#[tokio::test]
async fn a_database_does_not_open_if_the_first_schema_of_its_path_is_unusable() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres");
    let admin = single(url.as_str()).await;
    let roles = r#"CREATE ROLE acme LOGIN; ALTER ROLE acme SET search_path = tenant, public; CREATE ROLE plain LOGIN;
        CREATE ROLE hosted LOGIN; ALTER ROLE hosted SET search_path TO "\$user", public"#;
    admin.pool().execute(roles).await.unwrap();
    let opened = async |options: &str| {
        Database::open(&format!("{url}&{options}")).await.map(drop).map_err(|why| why.to_string())
    };
    let is_refused = async |options: &str| {
        let why = opened(options).await.expect_err(options);
        assert!(why.contains("CREATE SCHEMA") && why.contains("`tenant`"), "{why}");
    };
    is_refused("options=-csearch_path%3Dtenant,public").await;
    is_refused("options=-csearch_path%3Dtenant").await;
    is_refused("user=acme").await;
    admin.pool().execute("CREATE SCHEMA tenant").await.unwrap();
    is_refused("user=acme").await;
    admin.pool().execute("GRANT USAGE ON SCHEMA tenant TO acme").await.unwrap();
    for options in
        ["user=acme", "user=plain", "user=hosted", "options=-csearch_path%3Dpublic,missing"]
    {
        opened(options).await.unwrap();
    }
}
