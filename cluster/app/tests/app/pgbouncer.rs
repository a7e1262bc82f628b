//! A cluster behind PgBouncer in transaction mode, where a statement with a name collides with that of another client.

use serde::{Deserialize, Serialize};
use tempfile::tempdir;
use umbel::agents::{Note, Recall, SessionStore};
use umbel::app::{Delivery, Publish, Register, StoredEvent};
use umbel::database::sqlx::{AnyConnection, Executor, Row};
use umbel::database::{Database, Migration};
use umbel::durable::{Page, Turn};
use umbel::memory::{DatabaseSessions, Memory};
use umbel::modules::{Failure, Module, Registration};
use umbel_testkit::postgres::{IGNORED, PgBouncer, Server};
use umbel_testkit::until;

use crate::deployments::certified;
use crate::fixture::{self, PATIENCE, stop};

/// The number of PgBouncer's connections to the server.
const BACKENDS: usize = 3;

const TABLES: &[Migration] = &[Migration::new(1, "done", "CREATE TABLE done (work TEXT)")];

#[derive(Serialize, Deserialize)]
struct Placed;

impl StoredEvent for Placed {
    const TOPIC: &str = "placed";
}

#[derive(Default, Serialize, Deserialize)]
struct Shop(u64);

#[umbel::actor(durable)]
impl Shop {
    pub fn place(&mut self, turn: &mut Turn<Self>) -> u64 {
        turn.publish(Placed);
        turn.record(&());
        self.0 += 1;
        self.0
    }
}

/// A module whose own statements have no parameters, and so are not prepared.
struct Report;

impl Module for Report {
    fn name(&self) -> &'static str {
        "report"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.on_stored_event(|_: Placed, delivery: Delivery| async move {
            let insert = "INSERT INTO done VALUES ('delivery')";
            delivery.transact(async |it| Ok(it.execute(insert).await.map(drop)?)).await
        });
        module.projection::<Shop>("orders", async |it: &mut AnyConnection, page: &Page| {
            for _ in &page.events {
                it.execute("INSERT INTO done VALUES ('projection')").await?;
            }
            Ok(())
        });
        Ok(())
    }
}

/// Returns the first column of a query's rows.
async fn texts(connection: &mut AnyConnection, query: &'static str) -> Vec<String> {
    connection.fetch_all(query).await.unwrap().iter().map(|row| row.get(0)).collect()
}

/// Returns the statements that clients have left on the server.
async fn prepared(url: &str) -> Vec<String> {
    let database = Database::open(url).await.unwrap();
    let (mut open, mut statements) = (Vec::new(), Vec::new());
    // Each open transaction keeps a backend of its own.
    for _ in 0..BACKENDS {
        let mut transaction = database.begin().await.unwrap();
        statements
            .extend(texts(&mut transaction, "SELECT statement FROM pg_prepared_statements").await);
        open.push(transaction);
    }
    statements
}

/// Starts a server, and PgBouncer once that server answers.
async fn pooled() -> Option<(Server, PgBouncer)> {
    let server = Server::start()?;
    until_open(server.url("postgres").as_str()).await;
    let settings = format!("{IGNORED}\ndefault_pool_size = {BACKENDS}");
    let bouncer = PgBouncer::start(&server.url("postgres"), &settings)?;
    until_open(&bouncer.url).await;
    Some((server, bouncer))
}

async fn until_open(url: &str) {
    until(PATIENCE, "the database opens", async || Database::open(url).await.is_ok()).await;
}

#[tokio::test]
async fn nodes_find_each_other_run_events_and_projections_and_prepare_no_statement() {
    let Some((_server, bouncer)) = pooled().await else { return };
    let folder = tempdir().unwrap();
    let start = async |node| {
        let settings =
            format!("database.url = '{}'\n{}", bouncer.url, certified(folder.path(), node));
        let app = fixture::app("shop", folder.path(), &settings).migrations(TABLES);
        app.durable::<Shop>().module(|| Report).start().await.unwrap()
    };
    let (a, b) = (start("a").await, start("b").await);
    assert_eq!(a.get::<Shop>("x").place().once(1).within(PATIENCE).await, Ok(1));
    assert_eq!(b.get::<Shop>("x").place().once(2).within(PATIENCE).await, Ok(2));
    let mut transaction = a.database().begin().await.unwrap();
    a.publish_in(&mut transaction, Placed).await.unwrap();
    transaction.commit().await.unwrap();
    let database = Database::open(&bouncer.url).await.unwrap();
    let rows = async |query| texts(&mut database.acquire().await.unwrap(), query).await;
    until(PATIENCE, "three deliveries and two events are done", async || {
        rows("SELECT work FROM done").await.len() == 5
    })
    .await;
    assert_eq!(rows("SELECT node FROM umbel_member ORDER BY 1").await, ["a", "b"]);
    stop(&b).await;
    stop(&a).await;
    assert_eq!(prepared(&bouncer.url).await, [""; 0]);
}

#[tokio::test]
async fn the_notes_and_sessions_of_agents_prepare_no_statement() {
    let Some((_server, bouncer)) = pooled().await else { return };
    let database = Database::open(&bouncer.url).await.unwrap();
    let (memory, spaces) = (Memory::open(&database).await.unwrap(), ["home".to_owned()]);
    let note = Note { author: "ada".into(), ..Note::new("home", "1", "a kettle") };
    memory.remember(note.clone()).await.unwrap();
    assert_eq!(memory.recall(&spaces, "kettle").await.unwrap().notes, [note]);
    memory.remove_older(PATIENCE).await.unwrap();
    memory.forget("ada").await.unwrap();
    assert_eq!(memory.recall(&spaces, "kettle").await.unwrap().notes, []);

    let sessions = DatabaseSessions::open(&database).await.unwrap();
    let mut log = sessions.open("desk").await.unwrap().0;
    log.append(vec!["a".into()]).await.unwrap();
    log.replace("b".into()).await.unwrap();
    log.rest(Some(7)).await.unwrap();
    assert_eq!(sessions.dated(7).await.unwrap(), [("desk".to_owned(), 7)]);
    assert_eq!(sessions.busy().await.unwrap(), [""; 0]);
    assert_eq!(sessions.open("desk").await.unwrap().1, ["b"]);
    sessions.remove("desk").await.unwrap();
    assert_eq!(prepared(&bouncer.url).await, [""; 0]);
}
