//! Migrations run once, in order, and completely or not at all, even if several programs migrate.

use std::time::Duration;

use umbel_database::__private::{Program, migrate_module};
use umbel_database::sqlx::{self, Executor};
use umbel_database::{Ahead, Database, DatabaseKind, MigrateError, Migrated, Migration};

use crate::support::Fixture;

const ITEM: Migration = Migration::new(1, "items", "CREATE TABLE item (name TEXT PRIMARY KEY)");
const TEA: Migration = Migration::new(2, "tea", "INSERT INTO item (name) VALUES ('tea')");
const PRICE: Migration = Migration::new(
    4,
    "prices",
    "ALTER TABLE item ADD COLUMN price BIGINT; UPDATE item SET price = 250; -- a comment; and more",
);

pub(crate) async fn all(fixture: &Fixture) {
    migrations_run_once_and_in_order(fixture).await;
    modules_have_separate_migrations(fixture).await;
    a_renamed_module_runs_only_its_new_migrations(fixture).await;
    a_history_is_not_taken_from_a_present_module_or_from_one_that_differs(fixture).await;
    a_migration_that_has_run_in_another_module_is_refused(fixture).await;
    a_changed_or_missing_or_late_migration_is_refused_by_name(fixture).await;
    an_older_version_of_a_program_is_accepted(fixture).await;
    a_failed_migration_is_rolled_back(fixture).await;
    a_migration_with_a_statement_that_cannot_run_in_a_transaction_is_rolled_back(fixture).await;
    when_several_programs_migrate_each_migration_runs_once(fixture).await;
    migrating_times_out_when_another_program_holds_the_lock(fixture).await;
    a_cancelled_migration_is_rolled_back(fixture).await;
}

fn migrated(result: Result<Migrated, MigrateError>) -> (Vec<u32>, Option<u32>) {
    let migrated = result.unwrap();
    (migrated.ran, migrated.version)
}

async fn items(database: &Database) -> Vec<String> {
    let items = sqlx::query_scalar("SELECT name FROM item ORDER BY name");
    items.fetch_all(database.pool()).await.unwrap()
}

async fn there_is(database: &Database, table: &str) -> bool {
    let sql = sqlx::AssertSqlSafe(format!("SELECT COUNT(*) FROM {table}"));
    database.pool().fetch_one(sql).await.is_ok()
}

async fn migrations_run_once_and_in_order(fixture: &Fixture) {
    let database = fixture.open().await;
    assert_eq!(migrated(database.migrate("catalog", &[]).await), (vec![], None));
    assert_eq!(migrated(database.migrate("catalog", &[ITEM, TEA]).await), (vec![1, 2], Some(2)));
    assert_eq!(migrated(database.migrate("catalog", &[ITEM, TEA]).await), (vec![], Some(2)));
    assert_eq!(
        migrated(database.migrate("catalog", &[ITEM, TEA, PRICE]).await),
        (vec![4], Some(4))
    );
    assert_eq!(items(&database).await, ["tea"]);
    let history = sqlx::query_as::<_, (String, i64, String, String)>(
        "SELECT module, version, name, ran_at FROM umbel_migrations ORDER BY version",
    );
    let history = history.fetch_all(database.pool()).await.unwrap();
    let names: Vec<_> = history.iter().map(|row| (&*row.0, row.1, &*row.2)).collect();
    assert_eq!(names, [("catalog", 1, "items"), ("catalog", 2, "tea"), ("catalog", 4, "prices")]);
    assert!(history.iter().all(|row| row.3.starts_with("20")), "{history:?}");
    database.close().await.unwrap();
    // The state after a restart of the program.
    let database = Database::open_with(database.options().clone()).await.unwrap();
    assert_eq!(migrated(database.migrate("catalog", &[ITEM, TEA, PRICE]).await), (vec![], Some(4)));
    database.close().await.unwrap();
}

/// Migrates a module of a program that has the named ones, and returns the numbers that have run.
async fn ran(database: &Database, program: &[&str], migrations: &[Migration]) -> Vec<u32> {
    let names: Program =
        program.iter().map(|it| ((*it).to_owned(), Some(migrations.to_vec()))).collect();
    migrate_module(database, program[0], migrations, &names).await.unwrap().ran
}

async fn a_renamed_module_runs_only_its_new_migrations(fixture: &Fixture) {
    let database = fixture.open().await;
    assert_eq!(ran(&database, &["catalog"], &[ITEM]).await, [1]);
    assert_eq!(ran(&database, &["goods"], &[ITEM, TEA]).await, [2]);
    assert_eq!(ran(&database, &["wares"], &[ITEM, TEA, PRICE]).await, [4]);
    assert!(ran(&database, &["goods"], &[ITEM, TEA]).await.is_empty(), "a rollback");
    assert_eq!(items(&database).await, ["tea"]);
    database.close().await.unwrap();
}

async fn a_history_is_not_taken_from_a_present_module_or_from_one_that_differs(fixture: &Fixture) {
    const SHARED: Migration =
        Migration::new(1, "items", "CREATE TABLE IF NOT EXISTS item (name TEXT PRIMARY KEY)");
    const MILK: Migration = Migration::new(2, "milk", "INSERT INTO item (name) VALUES ('milk')");
    let database = fixture.open().await;
    assert_eq!(ran(&database, &["tea"], &[SHARED, TEA]).await, [1, 2]);
    assert_eq!(ran(&database, &["milk"], &[SHARED, MILK]).await, [1, 2]);
    assert_eq!(ran(&database, &["first"], &[SHARED]).await, [1]);
    assert_eq!(ran(&database, &["second", "first"], &[SHARED]).await, [1]);
    assert_eq!(migrated(database.migrate("third", &[SHARED]).await), (vec![1], Some(1)));
    database.close().await.unwrap();
}

async fn a_migration_that_has_run_in_another_module_is_refused(fixture: &Fixture) {
    const MILK: Migration = Migration::new(1, "milk", "INSERT INTO item (name) VALUES ('milk')");
    let database = fixture.open().await;
    database.migrate("catalog", &[ITEM, TEA]).await.unwrap();
    let drinks = [MILK, Migration::new(7, TEA.name(), TEA.sql(database.kind()))];
    // The former module has lost the migration, runs elsewhere, or was removed.
    let programs = [
        Program::from([("catalog".into(), Some(vec![ITEM]))]),
        Program::from([("catalog".into(), None)]),
        Program::new(),
    ];
    let mut results = vec![database.migrate("drinks", &drinks).await];
    for program in programs {
        results.push(migrate_module(&database, "drinks", &drinks, &program).await);
    }
    for result in results {
        let is_refused =
            matches!(result, Err(MigrateError::Moved { version: 7, former_version: 2, .. }));
        assert!(is_refused, "{result:?}");
    }
    assert_eq!(items(&database).await, ["tea"]);
    database.close().await.unwrap();
}

async fn modules_have_separate_migrations(fixture: &Fixture) {
    let database = fixture.open().await;
    let other = [Migration::new(1, "orders", "CREATE TABLE placed (item TEXT NOT NULL)")];
    assert_eq!(migrated(database.migrate("catalog", &[ITEM, TEA]).await), (vec![1, 2], Some(2)));
    assert_eq!(migrated(database.migrate("ordering", &other).await), (vec![1], Some(1)));
    assert_eq!(migrated(database.migrate("it's \"odd\"", &[]).await), (vec![], None));
    database.close().await.unwrap();
}

async fn a_changed_or_missing_or_late_migration_is_refused_by_name(fixture: &Fixture) {
    let database = fixture.open().await;
    database.migrate("catalog", &[ITEM, TEA]).await.unwrap();
    let changed = [ITEM, Migration::new(2, "tea", "DROP TABLE item"), PRICE];
    let why = database.migrate("catalog", &changed).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Changed { version: 2, .. }), "{why}");
    let text = why.to_string();
    assert!(text.contains("migration 2 (tea) of module 'catalog' was changed"), "{text}");
    let own = [ITEM, Migration::new(3, "late", "DROP TABLE item")];
    let why = database.migrate("catalog", &own).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Unknown { version: 2, .. }), "{why}");
    database.migrate("catalog", &[ITEM, TEA, PRICE]).await.unwrap();
    let late = Migration::new(3, "late", "DROP TABLE item");
    let why = database.migrate("catalog", &[ITEM, TEA, late, PRICE]).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Late { version: 3, last: 4, .. }), "{why}");
    let why = database.migrate("catalog", &[TEA, ITEM]).await.unwrap_err();
    assert!(matches!(&why, MigrateError::List { .. }), "{why}");
    assert_eq!(items(&database).await, ["tea"], "no refused migration ran");
    database.close().await.unwrap();
}

async fn an_older_version_of_a_program_is_accepted(fixture: &Fixture) {
    let database = fixture.open().await;
    let ahead = async |list: &[Migration]| {
        let migrated = database.migrate("catalog", list).await.unwrap();
        (migrated.ran, migrated.version, migrated.ahead)
    };
    assert_eq!(ahead(&[ITEM]).await, (vec![1], Some(1), vec![]));
    assert_eq!(ahead(&[ITEM, TEA, PRICE]).await, (vec![2, 4], Some(4), vec![]));
    assert_eq!(
        ahead(&[ITEM]).await,
        (vec![], Some(4), vec![2, 4]),
        "the older program is accepted"
    );
    assert_eq!(ahead(&[ITEM, TEA, PRICE]).await, (vec![], Some(4), vec![]));
    let another = [ITEM, Migration::new(2, "coffee", "INSERT INTO item (name) VALUES ('coffee')")];
    let why = database.migrate("catalog", &another).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Changed { version: 2, .. }), "{why}");
    assert_eq!(items(&database).await, ["tea"]);
    let mut strict = database.options().clone();
    database.close().await.unwrap();
    strict.ahead = Ahead::Refuse;
    let database = Database::open_with(strict).await.unwrap();
    let why = database.migrate("catalog", &[ITEM]).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Unknown { version: 2, .. }), "{why}");
    database.migrate("catalog", &[ITEM, TEA, PRICE]).await.unwrap();
    database.close().await.unwrap();
}

async fn a_failed_migration_is_rolled_back(fixture: &Fixture) {
    let database = fixture.open().await;
    let wrong = Migration::new(
        2,
        "tea",
        "CREATE TABLE half (a BIGINT);
         INSERT INTO item (name) VALUES ('coffee');
         INSERT INTO nowhere (name) VALUES ('tea')",
    );
    let why = database.migrate("catalog", &[ITEM, wrong, PRICE]).await.unwrap_err();
    assert!(matches!(&why, MigrateError::Failed { version: 2, .. }), "{why:?}");
    let text = why.to_string();
    for part in ["migration 2 (tea)", "module 'catalog'", "rolled back", "nowhere"] {
        assert!(text.contains(part), "{text}");
    }
    assert!(!there_is(&database, "half").await);
    assert!(
        items(&database).await.is_empty(),
        "the first migration is kept, the second is rolled back"
    );
    // After the migration was corrected, the next call continues with it.
    assert_eq!(
        migrated(database.migrate("catalog", &[ITEM, TEA, PRICE]).await),
        (vec![2, 4], Some(4))
    );
    database.close().await.unwrap();
}

async fn a_migration_with_a_statement_that_cannot_run_in_a_transaction_is_rolled_back(
    fixture: &Fixture,
) {
    let database = fixture.open().await;
    for outside in [
        Migration::new(2, "outside", "INSERT INTO item (name) VALUES ('tea'); VACUUM"),
        Migration::new(
            2,
            "outside",
            "INSERT INTO item (name) VALUES ('tea'); PRAGMA journal_mode = DELETE",
        )
        .on_postgres(
            "INSERT INTO item (name) VALUES ('tea'); CREATE INDEX CONCURRENTLY by_name ON item (name)",
        ),
    ] {
        let why = database.migrate("catalog", &[ITEM, outside]).await.unwrap_err();
        let text = why.to_string();
        assert!(text.contains("migration 2 (outside)") && text.contains("transaction"), "{text}");
        assert!(items(&database).await.is_empty());
    }
    database.close().await.unwrap();
}

async fn when_several_programs_migrate_each_migration_runs_once(fixture: &Fixture) {
    let first = fixture.open().await;
    let options = first.options().clone();
    let start = std::sync::Arc::new(tokio::sync::Barrier::new(8));
    let programs = (0..8).map(|_| {
        let (options, start) = (options.clone(), start.clone());
        tokio::spawn(async move {
            // Each program has its own pool, as separate processes would.
            let database = Database::open_with(options).await.unwrap();
            start.wait().await;
            let ran = database.migrate("catalog", &[ITEM, TEA, PRICE]).await.unwrap().ran;
            database.close().await.unwrap();
            ran
        })
    });
    let mut ran = Vec::new();
    for program in programs.collect::<Vec<_>>() {
        ran.extend(program.await.unwrap());
    }
    ran.sort_unstable();
    assert_eq!(ran, [1, 2, 4], "each ran once in total");
    assert_eq!(items(&first).await, ["tea"]);
    first.close().await.unwrap();
}

async fn migrating_times_out_when_another_program_holds_the_lock(fixture: &Fixture) {
    let mut options = fixture.options().await;
    options.migrate_within = Duration::from_millis(300);
    options.busy_within = Duration::from_millis(50);
    let database = Database::open_with(options).await.unwrap();
    database.migrate("catalog", &[ITEM]).await.unwrap();
    let mut held = database.begin().await.unwrap();
    if database.kind() == DatabaseKind::Postgres {
        let lock = sqlx::query("SELECT pg_advisory_xact_lock($1)");
        lock.bind(i64::from_be_bytes(*b"umbel-mi")).execute(&mut *held).await.unwrap();
    }
    let why = database.migrate("catalog", &[ITEM, TEA]).await.unwrap_err();
    let within = Duration::from_millis(300);
    assert!(matches!(&why, MigrateError::Locked { within: it, .. } if *it == within), "{why:?}");
    held.rollback().await.unwrap();
    assert_eq!(migrated(database.migrate("catalog", &[ITEM, TEA]).await), (vec![2], Some(2)));
    database.close().await.unwrap();
}

async fn a_cancelled_migration_is_rolled_back(fixture: &Fixture) {
    let database = fixture.open().await;
    // A hundred thousand rows, which take longer than the timeout.
    let slow = Migration::new(
        1,
        "slow",
        "CREATE TABLE half (a BIGINT);
         INSERT INTO half WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100000)
         SELECT MAX(i) FROM n",
    );
    for _ in 0..3 {
        let migrating = tokio::time::timeout(Duration::from_millis(5), async {
            database.migrate("catalog", &[slow]).await.unwrap();
            std::future::pending::<()>().await;
        });
        assert!(migrating.await.is_err());
    }
    let ran = migrated(database.migrate("catalog", &[slow]).await);
    assert_eq!(ran.1, Some(1));
    let rows = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM half");
    assert_eq!(rows.fetch_one(database.pool()).await.unwrap(), 1);
    database.close().await.unwrap();
}
