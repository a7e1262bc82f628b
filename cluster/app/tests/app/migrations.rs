//! `AppBuilder::migrate` runs what a start would run, and nothing twice.

use tempfile::TempDir;
use umbel::database::sqlx::{self, Executor};
use umbel::database::{Database, Migration};
use umbel::memory::Memory;
use umbel::modules::Module;
use umbel_testkit::postgres::Server;

use crate::fixture::{self, stop};

/// Modules of this type have equal migrations, as a module has before and after a rename.
struct Branch(&'static str);

impl Module for Branch {
    fn name(&self) -> &str {
        self.0
    }

    fn migrations(&self) -> &[Migration] {
        const TILL: &[Migration] = &[
            Migration::new(1, "tills", "CREATE TABLE IF NOT EXISTS till (cents BIGINT)"),
            Migration::new(2, "first till", "INSERT INTO till (cents) VALUES (0)"),
        ];
        TILL
    }
}

#[tokio::test]
async fn a_module_that_runs_elsewhere_is_not_taken_for_the_former_name_of_a_new_one() {
    for is_registered in [true, false] {
        let folder = TempDir::new().unwrap();
        let shop = |settings: &str| {
            fixture::app("shop", folder.path(), &format!("app.mode = 'production'\n{settings}"))
        };
        let first = || shop("").module(|| Branch("north"));
        let second = || {
            let program = shop("elsewhere = ['north']");
            let program = if is_registered { program.module(|| Branch("north")) } else { program };
            program.module(|| Branch("south"))
        };
        first().migrate().await.unwrap();
        second().migrate().await.unwrap();

        let app = second().start().await.unwrap();
        let tills = sqlx::query_scalar::<_, i64>("SELECT COUNT(*) FROM till");
        let tills = tills.fetch_one(app.database().pool()).await.unwrap();
        assert_eq!(tills, 2, "registered: {is_registered}");
        stop(&app).await;
    }
}

struct Part(&'static str, Vec<Migration>);

impl Module for Part {
    fn name(&self) -> &str {
        self.0
    }

    fn migrations(&self) -> &[Migration] {
        &self.1
    }
}

#[tokio::test]
async fn a_migration_that_has_moved_to_another_module_refuses_the_start_until_its_row_follows() {
    const RAISE: &str = "UPDATE price SET cents = cents * 100";
    const PRICE: Migration = Migration::new(1, "price", "CREATE TABLE price AS SELECT 25 AS cents");
    let folder = TempDir::new().unwrap();
    let shop = || fixture::app("shop", folder.path(), "app.mode = 'production'");
    let whole = || Part("goods", vec![PRICE, Migration::new(2, "cents", RAISE)]);
    shop().module(whole).migrate().await.unwrap();

    let split = || {
        let rest = shop().module(|| Part("goods", vec![PRICE]));
        rest.module(|| Part("prices", vec![Migration::new(1, "in cents", RAISE)]))
    };
    split().migrate().await.unwrap_err();
    let why = split().start().await.map(drop).unwrap_err().to_string();
    assert!(why.contains("migration 2 of module 'goods'"), "{why}");

    let database = format!("sqlite:{}/shop.db", folder.path().display());
    let database = Database::open(&database).await.unwrap();
    let advice = why.split('`').find(|it| it.starts_with("UPDATE")).unwrap();
    database.pool().execute(sqlx::AssertSqlSafe(advice)).await.unwrap();
    stop(&split().start().await.unwrap()).await;
    let cents = sqlx::query_scalar::<_, i64>("SELECT cents FROM price");
    assert_eq!(cents.fetch_one(database.pool()).await.unwrap(), 2500);
}

/// Returns the tables, views, sequences and functions that a role can use.
async fn open_to(database: &Database, role: &str) -> Vec<String> {
    let names = "SELECT relname::text FROM pg_class WHERE relnamespace = 'public'::regnamespace AND CASE
            WHEN relkind = 'S' THEN has_sequence_privilege($1::name, oid, 'USAGE, SELECT, UPDATE')
            WHEN relkind <> 'i' THEN has_table_privilege($1::name, oid, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE') END
        UNION ALL SELECT proname::text FROM pg_proc
        WHERE pronamespace = 'public'::regnamespace AND has_function_privilege($1::name, oid, 'EXECUTE')";
    sqlx::query_scalar(names).bind(role).fetch_all(database.pool()).await.unwrap()
}

#[tokio::test]
async fn default_privileges_reach_the_tables_of_umbel_only_for_a_role_that_was_admitted() {
    const OWN: &[Migration] = &[Migration::new(1, "own", "CREATE TABLE own (n INT)")];
    let Some(server) = Server::start() else { return };
    let (folder, url) = (TempDir::new().unwrap(), server.url("postgres"));
    let mut options = fixture::config(folder.path(), &format!("database.url = '{url}'"));
    let database = Database::open_with(options.database.take().unwrap().options()).await.unwrap();
    let provider =
        "CREATE ROLE anon; CREATE ROLE gateway LOGIN NOINHERIT IN ROLE anon; CREATE ROLE app LOGIN;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, app;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO anon, app;
        ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON FUNCTIONS TO anon, app";
    database.pool().execute(provider).await.unwrap();
    let shop = |user: &str| {
        let settings = format!("database.url = '{url}&user={user}'");
        fixture::app("shop", folder.path(), &settings).migrations(OWN)
    };
    shop("umbel").migrate().await.unwrap();
    assert_eq!(open_to(&database, "anon").await, ["own"]);
    assert_eq!(open_to(&database, "app").await, ["own"]);

    let why = shop("app").start().await.map(drop).unwrap_err().to_string();
    let advice = why.split('`').find(|it| it.starts_with("GRANT")).expect(&why);
    let advice = advice.replace("NAME", "public").replace("ROLE", "app");
    database.pool().execute(sqlx::AssertSqlSafe(advice)).await.unwrap();
    stop(&shop("app").start().await.unwrap()).await;

    // The history of an earlier release has the default privileges.
    database.pool().execute("GRANT ALL ON umbel_migrations TO anon").await.unwrap();
    drop(Memory::open(&database).await.unwrap());
    assert!(open_to(&database, "app").await.contains(&"agent_note".to_owned()));
    assert_eq!(open_to(&database, "anon").await.len(), ["own", "umbel_migrations"].len());
}
