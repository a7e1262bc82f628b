//! Tests of modules with a database.

use std::sync::Arc;

use parking_lot::Mutex;
use umbel_app::modules::{Failure, Module, ModuleContext, Needs, Registration};
use umbel_database::{Database, Migration, sqlx};
use umbel_testkit::modules::BareRuntime;

const CATALOG: &[Migration] = &[
    Migration::new(1, "items", "CREATE TABLE item (name TEXT PRIMARY KEY, cents BIGINT NOT NULL)"),
    Migration::new(2, "tea", "INSERT INTO item (name, cents) VALUES ('tea', 450)"),
];

/// Reads the table that the migrations of `catalog` create.
const ORDERING: &[Migration] =
    &[Migration::new(1, "orders", "CREATE TABLE orders AS SELECT name FROM item")];

/// A module that records the names of all tables when it starts.
struct Tables {
    name: &'static str,
    requires: &'static [&'static str],
    migrations: &'static [Migration],
    can_start: bool,
    seen: Arc<Mutex<Vec<String>>>,
}

impl Module for Tables {
    fn name(&self) -> &str {
        self.name
    }

    fn requires(&self) -> &[&str] {
        self.requires
    }

    fn migrations(&self) -> &[Migration] {
        self.migrations
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.database()?;
        Ok(())
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        let tables = "SELECT name FROM sqlite_master WHERE type = 'table' ORDER BY name";
        let tables: Vec<String> =
            sqlx::query_scalar(tables).fetch_all(context.database()?.pool()).await?;
        self.seen.lock().push(format!("{}: {}", self.name, tables.join(" ")));
        if self.can_start { Ok(()) } else { Err(Failure::new("it cannot start")) }
    }
}

type Seen = Arc<Mutex<Vec<String>>>;

fn tables(
    name: &'static str,
    requires: &'static [&'static str],
    migrations: &'static [Migration],
    seen: &Seen,
) -> impl Fn() -> Tables + use<> {
    let seen = seen.clone();
    move || Tables { name, requires, migrations, can_start: true, seen: seen.clone() }
}

async fn open(directory: &tempfile::TempDir) -> Database {
    let url = format!("sqlite:{}", directory.path().join("shop.db").display());
    Database::open(&url).await.unwrap()
}

#[tokio::test]
async fn migrations_run_once_and_after_those_of_required_modules() {
    let (directory, seen) = (tempfile::tempdir().unwrap(), Seen::default());
    for _ in 0..2 {
        let runtime = BareRuntime::new("shop")
            .module(tables("ordering", &["catalog"], ORDERING, &seen))
            .module(tables("catalog", &[], CATALOG, &seen))
            .database(open(&directory).await)
            .start()
            .await
            .unwrap();
        runtime.reload("catalog").await.unwrap();
        let database = runtime.database().unwrap().clone();
        let items: i64 = sqlx::query_scalar("SELECT COUNT(*) FROM item")
            .fetch_one(database.pool())
            .await
            .unwrap();
        assert_eq!(items, 1);
        assert!(runtime.shutdown(std::time::Duration::from_secs(60)).await);
        database.close().await.unwrap();
    }
    let first = seen.lock().iter().take(2).cloned().collect::<Vec<_>>();
    assert_eq!(first, ["catalog: item umbel_migrations", "ordering: item orders umbel_migrations"]);
}

struct WithoutMigrations(&'static str);

impl Module for WithoutMigrations {
    fn name(&self) -> &str {
        self.0
    }
}

#[tokio::test]
async fn migrations_do_not_run_again_after_a_rename_or_a_move_to_a_new_module() {
    let (directory, seen) = (tempfile::tempdir().unwrap(), Seen::default());
    for (name, other) in [("catalog", "blog"), ("goods", "blog"), ("wares", "goods")] {
        let runtime = BareRuntime::new("shop")
            .module(tables(name, &[], CATALOG, &seen))
            .module(move || WithoutMigrations(other))
            .database(open(&directory).await)
            .start()
            .await
            .unwrap();
        let items = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM item");
        assert_eq!(items.fetch_one(runtime.database().unwrap().pool()).await.unwrap(), 1);
        assert!(runtime.shutdown(std::time::Duration::from_secs(60)).await);
        runtime.database().unwrap().close().await.unwrap();
    }
}

#[tokio::test]
async fn when_a_migration_fails_only_its_module_is_not_loaded() {
    const BROKEN: &[Migration] = &[Migration::new(1, "nonsense", "CREATE NONSENSE")];
    let (directory, seen) = (tempfile::tempdir().unwrap(), Seen::default());
    let runtime = BareRuntime::new("shop")
        .module(tables("catalog", &[], CATALOG, &seen))
        .database(open(&directory).await)
        .start()
        .await
        .unwrap();
    let why = runtime.load(tables("ordering", &[], BROKEN, &seen)).await.unwrap_err().to_string();
    assert!(why.contains("ordering") && why.contains("nonsense"), "{why}");
    assert_eq!(runtime.modules().len(), 1);
    runtime.load(tables("ordering", &[], ORDERING, &seen)).await.unwrap();
}

#[tokio::test]
async fn after_an_upgrade_that_was_rolled_back_the_old_version_can_be_reloaded() {
    const LATER: &[Migration] = &[
        CATALOG[0],
        CATALOG[1],
        Migration::new(3, "more", "ALTER TABLE item ADD COLUMN stock BIGINT NOT NULL DEFAULT 0"),
    ];
    let (directory, seen) = (tempfile::tempdir().unwrap(), Seen::default());
    let runtime = BareRuntime::new("shop")
        .module(tables("catalog", &[], CATALOG, &seen))
        .database(open(&directory).await)
        .start()
        .await
        .unwrap();
    let new = tables("catalog", &[], LATER, &seen);
    let why = runtime.upgrade("catalog", move || Tables { can_start: false, ..new() }).await;
    assert!(why.unwrap_err().to_string().contains("it cannot start"));
    runtime.reload("catalog").await.unwrap();
    assert_eq!(runtime.modules()[0].generation, 3);
}

#[tokio::test]
async fn each_module_gets_the_database_which_stays_open_after_the_runtime() {
    struct Undeclared;
    impl Module for Undeclared {
        fn name(&self) -> &str {
            "undeclared"
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            module.database()?;
            Ok(())
        }
    }
    struct Declared;
    impl Module for Declared {
        fn name(&self) -> &str {
            "declared"
        }
        fn needs(&self) -> Needs {
            Needs::database()
        }
        fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
            module.database()?;
            Ok(())
        }
    }
    let database = Database::open("sqlite::memory:").await.unwrap();
    let builder = BareRuntime::new("shop").module(|| Declared).database(database.clone());
    let runtime = builder.start().await.unwrap();
    runtime.load(|| Undeclared).await.unwrap();
    runtime.shutdown(std::time::Duration::from_secs(60)).await;
    assert!(!database.is_closed());
    database.health().await.unwrap();
}
