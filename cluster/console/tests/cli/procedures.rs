//! The backups, the restores and the move to PostgreSQL, by the commands on their page of the manual.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use umbel::App;
use umbel::app::AppBuilder;
use umbel::database::sqlx::{self, AnyConnection, Executor};
use umbel::database::{Database, Migration};
use umbel::durable::{Failure, Page, Turn};
use umbel::modules::Module;
use umbel_testkit::postgres::{Server, binaries};

use crate::support::{DEADLINE, run};

const PAGE: &str = include_str!("../../../../docs/operations/durable.md");

/// The URL that the page gives to PostgreSQL.
const EXAMPLE_URL: &str = "postgres://shop@db.example.org/shop";

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Order(i64);

#[umbel::actor(durable)]
impl Order {
    pub fn pay(&mut self, cents: i64, turn: &mut Turn<Self>) {
        self.0 += cents;
        turn.record(&cents);
    }

    pub fn paid(&self) -> i64 {
        self.0
    }
}

/// The module that the second release adds.
struct Report;

impl Module for Report {
    fn name(&self) -> &str {
        "report"
    }

    fn migrations(&self) -> &[Migration] {
        const TABLES: &[Migration] =
            &[Migration::new(1, "sales", "CREATE TABLE IF NOT EXISTS sale (cents BIGINT)")];
        TABLES
    }
}

async fn sales(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    for event in &page.events {
        let insert = sqlx::query("INSERT INTO sale VALUES ($1)").bind(event.decode::<i64>()?);
        insert.execute(&mut *connection).await?;
    }
    Ok(())
}

/// Returns the first block of shell commands below a heading that has a word.
fn commands(heading: &str, word: &str) -> &'static str {
    let (_, section) = PAGE.split_once(&format!("# {heading}\n")).expect(heading);
    let section = section.split("\n#").next().unwrap();
    let mut blocks = section.split("```sh\n").skip(1).filter_map(|it| it.split("```").next());
    blocks.find(|it| it.contains(word)).expect(word)
}

/// A working directory, and the database of the program.
struct Machine {
    folder: TempDir,
    /// The URL of the database `shop` on the server. Without it, the program is in development, and has a file.
    url: Option<String>,
    server: Option<Server>,
}

impl Machine {
    fn with_sqlite() -> Option<Self> {
        if Command::new("sqlite3").arg("-version").output().is_err() {
            umbel_testkit::skip("sqlite3", "install sqlite3");
            return None;
        }
        Some(Self { folder: TempDir::new().unwrap(), url: None, server: None })
    }

    async fn with_postgres() -> Option<Self> {
        let server = Server::start()?;
        let admin = Database::open(server.url("postgres").as_str()).await.unwrap();
        for statement in ["CREATE ROLE shop", "CREATE DATABASE shop OWNER shop"] {
            admin.pool().execute(statement).await.unwrap();
        }
        admin.close().await.unwrap();
        let url = Some(server.url("shop").to_string());
        Some(Self { folder: TempDir::new().unwrap(), url, server: Some(server) })
    }

    /// Runs commands in a shell, and returns their output, or their errors if the last one has failed.
    fn shell(&self, commands: &str) -> Result<String, String> {
        let own = Path::new(env!("CARGO_BIN_EXE_umbel")).parent().unwrap().to_owned();
        let mut path = vec![own];
        path.extend(binaries());
        path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap()));
        let mut shell = Command::new("sh");
        shell.args(["-c", commands]).current_dir(&self.folder);
        shell.env("PATH", std::env::join_paths(path).unwrap());
        if let Some(server) = &self.server {
            for (name, value) in server.url("shop").query_pairs() {
                shell.env(format!("PG{}", name.to_uppercase()), &*value);
            }
        }
        let output = run(shell);
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap().trim().to_owned();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    fn psql(&self, database: &str, sql: &str) -> String {
        self.shell(&format!("psql -XAt --dbname={database} --command=\"{sql}\"")).unwrap()
    }

    fn first_release(&self) -> AppBuilder {
        let app = App::builder("shop").isolated(&self.folder).durable::<Order>();
        let app = app.setting("app.start_within", format!("{DEADLINE:?}"));
        match &self.url {
            Some(url) => app.setting("app.mode", "production").setting("database.url", url),
            None => app,
        }
    }

    fn second_release(&self) -> AppBuilder {
        self.first_release().module(|| Report)
    }

    async fn pay(&self, cents: i64) {
        let app = self.first_release().start().await.unwrap();
        app.get::<Order>("ada").pay(cents).await.unwrap();
        app.shutdown(DEADLINE).await;
    }

    /// Runs the second release, and returns the sums in the actor's state and in the report.
    async fn sums(&self) -> (i64, i64) {
        let app = self.second_release().start().await.unwrap();
        app.store().project::<Order>("sales", sales).await.unwrap();
        let sum = sqlx::query_scalar("SELECT CAST(sum(cents) AS BIGINT) FROM sale");
        let reported: i64 = sum.fetch_one(app.database().pool()).await.unwrap();
        let paid = app.get::<Order>("ada").paid().await.unwrap();
        app.shutdown(DEADLINE).await;
        (paid, reported)
    }

    /// Makes a backup of 100 cents. Then 20 more are paid, and the second release adds its table.
    async fn back_up_and_release(&self, backup: &str) {
        self.pay(100).await;
        self.shell(backup).unwrap();
        self.pay(20).await;
        assert_eq!(self.sums().await, (120, 120));
    }

    /// Runs the commands of a restore on PostgreSQL, once the server has noticed that the program has ended.
    async fn restore(&self) -> Result<String, String> {
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop'";
        let are_closed = async || self.psql("postgres", sessions) == "0";
        umbel_testkit::until(DEADLINE, sessions, are_closed).await;
        self.shell(commands("Restore", "pg_restore"))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_sqlite_removes_newer_tables_and_keeps_the_present_data_aside() {
    let Some(machine) = Machine::with_sqlite() else { return };
    machine.back_up_and_release(commands("Back up", "sqlite3")).await;
    machine.shell(commands("Restore", "sqlite3")).unwrap();
    assert_eq!(machine.sums().await, (100, 100));
    assert_eq!(machine.shell("sqlite3 shop-old.db 'SELECT sum(cents) FROM sale'").unwrap(), "120");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_empty_or_cut_backup_leaves_the_file_of_sqlite_as_it_is() {
    let Some(machine) = Machine::with_sqlite() else { return };
    machine.back_up_and_release(commands("Back up", "sqlite3")).await;
    for damage in ["truncate --size=8192 backup.db", "truncate --size=0 backup.db", "rm backup.db"]
    {
        machine.shell(damage).unwrap();
        assert!(machine.shell(commands("Restore", "sqlite3")).is_err(), "{damage}");
    }
    assert_eq!(machine.sums().await, (120, 120));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_postgres_removes_newer_tables_and_keeps_the_owner_grants_and_settings() {
    let Some(machine) = Machine::with_postgres().await else { return };
    machine.psql(
        "shop",
        "REVOKE CONNECT ON DATABASE shop FROM PUBLIC; ALTER DATABASE shop SET work_mem = '5MB'",
    );
    let facts = "SELECT datdba, encoding, has_database_privilege('public', oid, 'CONNECT'), current_setting('work_mem')
        FROM pg_database WHERE datname = 'shop'";
    let before = machine.psql("shop", facts);
    machine.back_up_and_release(commands("Back up", "pg_dump")).await;
    machine.restore().await.unwrap();
    assert_eq!(machine.sums().await, (100, 100));
    assert_eq!(machine.psql("shop", facts), before);
    assert_eq!(machine.psql("shop_old", "SELECT sum(cents) FROM sale"), "120");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_or_a_damaged_dump_fails_the_restore_of_postgres_and_loses_nothing() {
    let Some(machine) = Machine::with_postgres().await else { return };
    machine.back_up_and_release(commands("Back up", "pg_dump")).await;
    let app = machine.first_release().start().await.unwrap();
    assert!(machine.shell(commands("Restore", "pg_restore")).is_err());
    assert_eq!(app.get::<Order>("ada").paid().await.unwrap(), 120);
    app.shutdown(DEADLINE).await;

    machine.shell("truncate --size=-100 shop.dump").unwrap();
    assert!(machine.restore().await.is_err());
    assert_eq!(machine.psql("shop_old", "SELECT sum(cents) FROM sale"), "120");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_of_one_tenant_leaves_the_other_schemas_alone() {
    let Some(mut machine) = Machine::with_postgres().await else { return };
    machine.psql("shop", "CREATE SCHEMA acme AUTHORIZATION shop");
    machine.url = machine.url.take().map(|it| format!("{it}&options=-c%20search_path%3Dacme"));
    machine.back_up_and_release(commands("Restore one tenant", "pg_dump")).await;
    machine.psql("shop", "CREATE TABLE public.other AS SELECT 7 AS n");
    machine.shell(commands("Restore one tenant", "pg_restore")).unwrap();
    assert_eq!(machine.sums().await, (100, 100));
    let kept = "SELECT n, nspowner::regrole FROM public.other, pg_namespace WHERE nspname = 'acme'";
    assert_eq!(machine.psql("shop", kept), "7|shop");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_from_development_moves_to_postgres_with_the_tables_of_its_modules() {
    let Some(mut machine) = Machine::with_postgres().await else { return };
    let url = machine.url.take().unwrap();
    machine.pay(100).await;
    assert_eq!(machine.sums().await, (100, 100));

    machine.url = Some(url.clone());
    let steps = commands("Move from SQLite to PostgreSQL", "umbel durable copy");
    let (migrate, copy) = steps.split_once('\n').unwrap();
    let copy = copy.replace(EXAMPLE_URL, &format!("'{url}'"));
    assert!(machine.shell(&copy).is_err(), "the target has no table for the report yet");
    // This test is the program, so it makes the call that the page gives to this command.
    assert_eq!(migrate, format!("DATABASE_URL={EXAMPLE_URL} ./shop migrate"));
    machine.second_release().migrate().await.unwrap();
    machine.shell(&copy).unwrap();

    machine.pay(1).await;
    assert_eq!(machine.sums().await, (101, 101));
}
