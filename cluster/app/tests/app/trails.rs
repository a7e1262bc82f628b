//! The audit trail of replicas in their database, and the loss of a trail in a folder.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tempfile::tempdir;
use umbel::App;
use umbel::actors::storage::DirStorage;
use umbel::agents::trail::{Entry, FolderAnchor, Query, Trail, TrailError};
use umbel::agents::{Agent, FileSessions, Script, SessionStore};
use umbel::app::AppError;
use umbel::database::sqlx::{self, AssertSqlSafe, Executor};
use umbel_testkit::agents::{has, lenient, say, until};
use umbel_testkit::postgres::Server;

use crate::fixture::{self, stop};

pub(crate) const SECRET: &str = "0123456789abcdef0123456789abcdef";
const NEW_SECRET: &str = "fedcba9876543210fedcba9876543210";

pub(crate) fn settings(server: &Server, secret: &str) -> String {
    let (url, lease) = (server.url("postgres"), fixture::SHORT_LEASE);
    format!("database.url = '{url}'\ncluster.secret = '{secret}'\ncluster.lease = '{lease}'")
}

async fn start(folder: &Path, settings: &str) -> Result<App, AppError> {
    let app = fixture::app("shop", folder, settings);
    app.agents(|it| it.model(Script::new().echoes()).policy(lenient()).agent(Agent::new("desk")))
        .start()
        .await
}

fn trail(app: &App) -> Trail {
    app.agents("shop").unwrap().trail().clone()
}

async fn note(app: &App, resource: &str) {
    trail(app).append(Entry::new("note", resource, "done")).unwrap();
    trail(app).sync().await.unwrap();
}

async fn notes(app: &App) -> Vec<String> {
    let notes = Query { action: Some("note".into()), ..Query::default() };
    trail(app)
        .reader()
        .find(&notes)
        .await
        .unwrap()
        .into_iter()
        .map(|it| it.entry.resource)
        .collect()
}

async fn execute(app: &App, sql: &str) {
    app.database().pool().execute(AssertSqlSafe(sql)).await.unwrap();
}

async fn execute_on(server: &Server, sql: &str) {
    let pool = sqlx::AnyPool::connect(server.url("postgres").as_str()).await.unwrap();
    pool.execute(AssertSqlSafe(sql)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_write_one_trail_that_outlasts_them_and_a_change_of_their_secret() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let start = async |secret: &str| start(folder.path(), &settings(&server, secret)).await;
    let old =
        [start(SECRET).await.unwrap(), start(&format!("{SECRET},{NEW_SECRET}")).await.unwrap()];
    let write = async |node: usize| {
        for number in 0..30 {
            note(&old[node], &format!("{node} {number:02}")).await;
        }
    };
    join_all([0, 1].map(write)).await;
    // A replica of the former deploy may restart last.
    stop(&old[0]).await;
    stop(&start(SECRET).await.unwrap()).await;
    let new = start(NEW_SECRET).await.unwrap();
    stop(&old[1]).await;
    let mut found = notes(&new).await;
    found.sort();
    let all = (0..60).map(|it| format!("{} {:02}", it / 30, it % 30));
    assert_eq!(found, Vec::from_iter(all));
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
    stop(&new).await;
    has(start(&"stranger".repeat(4)).await.unwrap_err(), "no secret of this node opens its key");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_change_by_a_writer_of_the_database_verifies() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let app = start(folder.path(), &settings(&server, SECRET)).await.unwrap();
    for resource in ["first", "second", "last"] {
        note(&app, resource).await;
    }
    trail(&app).anchor().await.unwrap();
    execute(&app, "CREATE TABLE whole AS SELECT * FROM agent_trail").await;
    for change in [
        "UPDATE agent_trail SET segment = replace(segment, 'second', 'sec0nd')",
        "DELETE FROM agent_trail WHERE start = 0",
        "DELETE FROM agent_trail WHERE segment LIKE '%second%'",
        "DELETE FROM agent_trail WHERE segment LIKE '%last%'",
        "INSERT INTO agent_trail SELECT trail, start + 1, bytes, segment FROM whole WHERE segment LIKE '%last%'",
        "DELETE FROM agent_trail",
    ] {
        execute(&app, change).await;
        let verified = trail(&app).verify().await;
        assert!(
            matches!(verified, Err(TrailError::Damaged { .. } | TrailError::Missing { .. })),
            "{change}: {verified:?}"
        );
        execute(&app, "DELETE FROM agent_trail; INSERT INTO agent_trail SELECT * FROM whole").await;
        trail(&app).verify().await.unwrap();
    }
    // An earlier time would have the record removed for its age.
    execute(&app, "UPDATE agent_trail SET segment = regexp_replace(segment, '\"time_ms\":\\d+', '\"time_ms\":1', 'g')").await;
    assert!(trail(&app).prune(Duration::from_secs(3600)).await.is_err());
    execute(&app, "DELETE FROM agent_trail; INSERT INTO agent_trail SELECT * FROM whole").await;
    trail(&app).prune(Duration::ZERO).await.unwrap();
    assert_eq!(notes(&app).await, ["last"]);

    // The gap stays when the node writes on.
    execute(&app, "DELETE FROM agent_trail WHERE start = (SELECT max(start) FROM agent_trail)")
        .await;
    note(&app, "later").await;
    has(&app.agents("shop").unwrap().health().problems["anchors"], "are missing");
    stop(&app).await;
    let app = start(folder.path(), &settings(&server, SECRET)).await.unwrap();
    assert!(matches!(trail(&app).verify().await, Err(TrailError::Missing { .. })));
    stop(&app).await;
    execute_on(&server, "DELETE FROM agent_trail").await;
    has(start(folder.path(), &settings(&server, SECRET)).await.unwrap_err(), "are missing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_that_another_replica_has_written_over_outlasts_both() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let start = async || start(folder.path(), &settings(&server, SECRET)).await.unwrap();
    let (first, second) = (start().await, start().await);
    note(&second, "kept").await;
    note(&first, "removed").await;
    execute(&first, "DELETE FROM agent_trail WHERE segment LIKE '%removed%'").await;
    for _ in 0..3 {
        note(&second, "later").await;
    }
    note(&first, "last").await;
    tokio::join!(stop(&first), stop(&second));
    let third = start().await;
    assert!(matches!(trail(&third).verify().await, Err(TrailError::Damaged { .. })));
    stop(&third).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cut_beside_an_idle_replica_outlasts_a_rolling_deployment() {
    for cut in [
        "DELETE FROM agent_trail WHERE segment LIKE '%removed%'",
        "DELETE FROM agent_trail; DELETE FROM agent_trail_key",
    ] {
        let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
        let start = async || start(folder.path(), &settings(&server, SECRET)).await.unwrap();
        let old = start().await;
        for resource in ["kept", "removed", "removed"] {
            note(&old, resource).await;
        }
        until(async || trail(&old).status().anchored == trail(&old).status().durable.count).await;
        execute(&old, cut).await;
        let new = start().await;
        stop(&old).await;
        trail(&new).verify().await.unwrap_err();
        stop(&new).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_steps_for_a_new_trail_a_replica_with_an_anchor_reports_nothing() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let disk = tempdir().unwrap();
    let anchor = FolderAnchor(Arc::new(DirStorage::open(disk.path()).await.unwrap()));
    let start = async || {
        let (app, anchor) =
            (fixture::app("shop", folder.path(), &settings(&server, SECRET)), anchor.clone());
        let app = app.agents(move |it| {
            let it = it.anchor(anchor.clone()).model(Script::new().echoes());
            it.policy(lenient()).agent(Agent::new("desk"))
        });
        app.start().await
    };
    let old = start().await.unwrap();
    note(&old, "old").await;
    stop(&old).await;
    for table in ["agent_trail", "agent_trail_key"] {
        let name = "trail = 'archived DATE ' || trail WHERE trail = 'shop/shop'";
        execute_on(&server, &format!("UPDATE {table} SET {name}")).await;
    }
    has(start().await.unwrap_err(), "are missing");

    std::fs::rename(disk.path().join("anchors"), disk.path().join("archived")).unwrap();
    let new = start().await.unwrap();
    note(&new, "new").await;
    trail(&new).anchor().await.unwrap();
    assert_eq!(notes(&new).await, ["new"]);
    assert!(!new.agents("shop").unwrap().health().problems.contains_key("anchors"));
    stop(&new).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_goes_on_with_a_trail_in_its_folder() {
    let (Some(server), folder) = (Server::start(), tempdir().unwrap()) else { return };
    let alone = start(folder.path(), "app.mode = 'production'\napp.folder = 'data'").await.unwrap();
    note(&alone, "before").await;
    stop(&alone).await;
    drop(alone);
    let replica =
        start(folder.path(), &(settings(&server, SECRET) + "\napp.folder = 'data'")).await.unwrap();
    note(&replica, "after").await;
    assert_eq!(notes(&replica).await, ["before", "after"]);
    stop(&replica).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_loss_of_a_folder_fails_the_verification_until_an_operator_accepts_it() {
    let folder = tempdir().unwrap();
    let app = start(folder.path(), "app.mode = 'production'").await.unwrap();
    say(&app.agent("desk", "ada").unwrap(), "hello").await;
    stop(&app).await;
    let agents = app.folder().join("agents");
    drop(app);
    std::fs::remove_dir_all(agents).unwrap();

    let app = start(folder.path(), "app.mode = 'production'").await.unwrap();
    let Err(TrailError::Replaced { anchor, .. }) = trail(&app).verify().await else {
        panic!("it is whole")
    };
    let is_reported = || app.agents("shop").unwrap().health().problems.contains_key("anchors");
    until(async || is_reported()).await;
    assert_eq!(say(&app.agent("desk", "ada").unwrap(), "still there").await, "still there");
    let accept = sqlx::query("DELETE FROM agent_session WHERE agent = $1").bind(anchor);
    accept.execute(app.database().pool()).await.unwrap();
    until(async || !is_reported()).await;
    trail(&app).verify().await.unwrap();
    stop(&app).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_programs_own_sessions_report_the_loss_of_a_folder() {
    let (folder, other) = (tempdir().unwrap(), tempdir().unwrap());
    let storage = Arc::new(DirStorage::open(other.path()).await.unwrap());
    let start = async || {
        let sessions = FileSessions::new(storage.clone()).await.unwrap();
        let app = fixture::app("shop", folder.path(), "app.mode = 'production'");
        let app = app.agents(move |it| {
            let it = it.sessions(sessions.clone()).model(Script::new().echoes());
            it.policy(lenient()).agent(Agent::new("desk"))
        });
        app.start().await.unwrap()
    };
    let app = start().await;
    note(&app, "lost").await;
    stop(&app).await;
    let agents = app.folder().join("agents");
    drop(app);
    std::fs::remove_dir_all(agents).unwrap();

    let app = start().await;
    let Err(TrailError::Replaced { anchor, .. }) = trail(&app).verify().await else {
        panic!("it is whole")
    };
    FileSessions::new(storage.clone()).await.unwrap().remove(&anchor).await.unwrap();
    trail(&app).verify().await.unwrap();
    stop(&app).await;
}
