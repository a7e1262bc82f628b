//! Migrations on SQLite that replace a table that rows of other tables refer to.

use std::time::Duration;

use tempfile::TempDir;
use umbel_database::sqlx::{self, Executor};
use umbel_database::{Database, MigrateError, Migration};

/// Three tables refer to the items, each with a different `ON DELETE` action.
const ITEMS: Migration = Migration::new(
    1,
    "items",
    "CREATE TABLE item (id INTEGER PRIMARY KEY, price BIGINT);
     CREATE TABLE picture (id INTEGER PRIMARY KEY, item BIGINT NOT NULL REFERENCES item (id) ON DELETE CASCADE);
     CREATE TABLE note (id INTEGER PRIMARY KEY, item BIGINT REFERENCES item (id) ON DELETE SET NULL);
     CREATE TABLE sale (id INTEGER PRIMARY KEY, item BIGINT REFERENCES item (id));
     INSERT INTO item VALUES (1, 250), (2, 300);
     INSERT INTO picture VALUES (1, 1), (2, 1), (3, 2);
     INSERT INTO note VALUES (1, 1);
     INSERT INTO sale VALUES (1, 2);",
);

/// Statements that replace the table of items, as in SQLite's manual.
macro_rules! rebuild {
    ($before:literal, $after:literal) => {
        concat!(
            $before,
            "CREATE TABLE new_item (id INTEGER PRIMARY KEY, price BIGINT NOT NULL);
             INSERT INTO new_item SELECT id, price FROM item;
             DROP TABLE item;
             ALTER TABLE new_item RENAME TO item;",
            $after
        )
    };
}

async fn number(database: &Database, sql: &'static str) -> i64 {
    sqlx::query_scalar(sql).fetch_one(database.pool()).await.unwrap()
}

/// Returns the number of items, and of the rows that refer to them in each of the other tables.
async fn rows(database: &Database) -> [i64; 4] {
    [
        number(database, "SELECT COUNT(*) FROM item").await,
        number(database, "SELECT COUNT(*) FROM picture").await,
        number(database, "SELECT COUNT(item) FROM note").await,
        number(database, "SELECT COUNT(item) FROM sale").await,
    ]
}

const ALL: [i64; 4] = [2, 3, 1, 1];

/// Returns a database in memory and one in a file, both with items.
async fn databases(directory: &TempDir) -> [Database; 2] {
    let file = format!("sqlite:{}/shop.db", directory.path().display());
    let databases =
        [Database::open("sqlite::memory:").await.unwrap(), Database::open(&file).await.unwrap()];
    for database in &databases {
        database.migrate("shop", &[ITEMS]).await.unwrap();
        assert_eq!(rows(database).await, ALL);
    }
    databases
}

/// Fails if the pool returns a connection that does not check foreign keys.
async fn foreign_keys_are_checked(database: &Database) {
    let mut connections = Vec::new();
    for _ in 0..database.options().connections_max {
        let mut connection = database.acquire().await.unwrap();
        let on = sqlx::query_scalar::<_, i64>("PRAGMA foreign_keys").fetch_one(&mut *connection);
        assert_eq!(on.await.unwrap(), 1);
        connections.push(connection);
    }
}

#[tokio::test]
async fn rebuilding_a_table_keeps_the_rows_that_refer_to_it() {
    for (name, sql) in [
        ("as in the manual", rebuild!("PRAGMA foreign_keys=OFF;\n", "")),
        (
            "as tools write it",
            rebuild!(
                "-- RedefineTables\nPRAGMA defer_foreign_keys=ON; pragma \"main\".Foreign_Keys ( 0 ) ;",
                "PRAGMA foreign_key_check; PRAGMA foreign_keys=ON; PRAGMA defer_foreign_keys=OFF;"
            ),
        ),
        ("without the pragma", rebuild!("", "")),
    ] {
        for (sales, wanted) in [("DELETE FROM sale", [2, 3, 1, 0]), ("SELECT 1", ALL)] {
            rebuild_keeps(name, sql, sales, wanted).await;
        }
    }
}

async fn rebuild_keeps(
    name: &'static str,
    sql: &'static str,
    sales: &'static str,
    wanted: [i64; 4],
) {
    let directory = TempDir::new().unwrap();
    for database in databases(&directory).await {
        database.pool().execute(sales).await.unwrap();
        let ran = database.migrate("shop", &[ITEMS, Migration::new(2, name, sql)]).await;
        assert_eq!(ran.expect(name).ran, [2]);
        assert_eq!(rows(&database).await, wanted, "{name}");
        foreign_keys_are_checked(&database).await;
        let nowhere = database.pool().execute("INSERT INTO picture VALUES (9, 77)").await;
        assert!(nowhere.is_err(), "{name}");
        let price = "INSERT INTO item VALUES (3, NULL)";
        assert!(
            database.pool().execute(price).await.is_err(),
            "the new table has replaced the old one"
        );
        database.close().await.unwrap();
    }
}

#[tokio::test]
async fn rows_that_refer_to_the_table_and_are_added_by_the_rebuild_are_kept() {
    let items = Migration::new(
        1,
        "items",
        "CREATE TABLE item (id INTEGER PRIMARY KEY, price BIGINT NOT NULL);
         CREATE TABLE tag (item BIGINT REFERENCES item (id) ON DELETE CASCADE);
         INSERT INTO item VALUES (1, 250), (2, 300);",
    );
    for (name, sql, moved) in [
        (
            "into a new table",
            rebuild!(
                "CREATE TABLE cost (item BIGINT REFERENCES item (id) ON DELETE CASCADE, price BIGINT);
                 INSERT INTO cost SELECT id, price FROM item; DROP TABLE tag;",
                ""
            ),
            "SELECT COUNT(*) FROM cost",
        ),
        (
            "into an empty table",
            rebuild!("INSERT INTO tag SELECT id FROM item;", ""),
            "SELECT COUNT(*) FROM tag",
        ),
        (
            "into a table that gets another name",
            rebuild!("INSERT INTO tag SELECT id FROM item; ALTER TABLE tag RENAME TO label;", ""),
            "SELECT COUNT(*) FROM label",
        ),
    ] {
        let database = Database::open("sqlite::memory:").await.unwrap();
        database.migrate("shop", &[items, Migration::new(2, name, sql)]).await.unwrap();
        assert_eq!(number(&database, moved).await, 2, "{name}");
        foreign_keys_are_checked(&database).await;
        database.close().await.unwrap();
    }
}

#[tokio::test]
async fn a_migration_that_leaves_rows_without_their_parent_is_rolled_back() {
    for (name, sql) in [
        ("too few", rebuild!("PRAGMA foreign_keys=OFF;", "DELETE FROM item WHERE id = 2;")),
        ("too few, without the pragma", rebuild!("", "DELETE FROM item WHERE id = 2;")),
        ("dropped", "DROP TABLE item;"),
        (
            "renamed first",
            "ALTER TABLE item RENAME TO old; CREATE TABLE item (id INTEGER PRIMARY KEY);
             INSERT INTO item SELECT id FROM old; DROP TABLE old;",
        ),
    ] {
        let directory = TempDir::new().unwrap();
        for database in databases(&directory).await {
            let why = database.migrate("shop", &[ITEMS, Migration::new(2, name, sql)]).await;
            let why = why.expect_err(name);
            assert!(matches!(&why, MigrateError::Orphans { version: 2, .. }), "{name}: {why}");
            let text = why.to_string();
            assert!(text.contains("'shop'") && text.contains("refer to"), "{text}");
            assert_eq!(rows(&database).await, ALL, "{name}");
            foreign_keys_are_checked(&database).await;
            database.close().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_migration_may_delete_rows_and_drop_all_related_tables() {
    let directory = TempDir::new().unwrap();
    for database in databases(&directory).await {
        let more = Migration::new(
            2,
            "actions",
            "CREATE TABLE old (a BIGINT); DELETE FROM sale; DELETE FROM item WHERE id = 1; DROP TABLE old;",
        );
        database.migrate("shop", &[ITEMS, more]).await.unwrap();
        assert_eq!(rows(&database).await, [1, 1, 0, 0], "ON DELETE had its effect");
        let end = Migration::new(
            3,
            "no items",
            "DROP TABLE item; DROP TABLE picture; DROP TABLE note; DROP TABLE sale;",
        );
        database.migrate("shop", &[ITEMS, more, end]).await.unwrap();
        foreign_keys_are_checked(&database).await;
        database.close().await.unwrap();
    }
}

#[tokio::test]
async fn rows_that_already_had_no_parent_do_not_fail_a_migration() {
    let directory = TempDir::new().unwrap();
    let [memory, database] = databases(&directory).await;
    memory.close().await.unwrap();
    let mut other = database.acquire().await.unwrap();
    other.execute("PRAGMA foreign_keys = OFF; INSERT INTO picture VALUES (9, 77)").await.unwrap();
    other.close().await.unwrap();
    let rebuild = Migration::new(2, "rebuild", rebuild!("PRAGMA foreign_keys=OFF;", ""));
    database.migrate("shop", &[ITEMS, rebuild]).await.unwrap();
    assert_eq!(rows(&database).await, [2, 4, 1, 1]);
    database.close().await.unwrap();
}

#[tokio::test]
async fn a_rebuild_that_fails_or_is_cancelled_leaves_foreign_keys_on() {
    let directory = TempDir::new().unwrap();
    for database in databases(&directory).await {
        let wrong = rebuild!("PRAGMA foreign_keys=OFF;", "INSERT INTO nowhere VALUES (1);");
        let why = database.migrate("shop", &[ITEMS, Migration::new(2, "wrong", wrong)]).await;
        assert!(matches!(why, Err(MigrateError::Failed { version: 2, .. })), "{why:?}");
        foreign_keys_are_checked(&database).await;
        let slow = rebuild!(
            "PRAGMA foreign_keys=OFF;",
            "INSERT INTO item WITH RECURSIVE n (i) AS (SELECT 9 UNION ALL SELECT i + 1 FROM n WHERE i < 99999)
             SELECT i, i FROM n;"
        );
        for millis in [1, 5, 25] {
            let slow = [ITEMS, Migration::new(2, "slow", slow)];
            let migrating = tokio::time::timeout(Duration::from_millis(millis), async {
                database.migrate("shop", &slow).await.unwrap();
                std::future::pending::<()>().await;
            });
            assert!(migrating.await.is_err());
            foreign_keys_are_checked(&database).await;
            assert_eq!(&rows(&database).await[1..], &ALL[1..]);
        }
        database.close().await.unwrap();
    }
}
