//! `umbel durable skip`.

use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_durable::sql::SqlStore;
use umbel_durable::store::{Deployment, shard_of};
use umbel_durable::{Cursor, Store, serde_json};
use umbel_testkit::postgres::Server;

use crate::support::{run, stderr, stdout, umbel};

/// Runs the command while a program has the store, whose projection is stalled at the first of two events.
fn check(url: &str) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let shard = shard_of("ada");
    let cursor = serde_json::to_string(&Cursor::default()).unwrap();
    let store = runtime.block_on(SqlStore::open(url)).unwrap();
    let fill = format!(
        "INSERT INTO umbel_shard VALUES ('order', {shard}, 1, 1, 2, 3);
        INSERT INTO umbel_event VALUES ('order', {shard}, 1, 1, 'ada', '7'), ('order', {shard}, 2, 2, 'ada', '8');
        INSERT INTO umbel_cursor VALUES ('order', 'sales', '{cursor}', 0, 1, 'it is full')"
    );
    runtime.block_on(async {
        store.database().pool().execute(AssertSqlSafe(fill)).await.unwrap();
        store.attach(Deployment::Alone).unwrap();
    });
    let skip = |number: u32, yes: &[&str]| {
        let event = format!("{shard}:{number}");
        let mut command = umbel(&["durable", "skip", url, "order", "sales", &event]);
        command.args(yes);
        run(command)
    };
    let assert_refused = |number: u32, yes: &[&str], advice: &str| {
        let refused = skip(number, yes);
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        assert!(stderr(&refused).contains(advice), "{refused:?}");
    };
    assert_refused(1, &[], "confirm with --yes order");
    assert_refused(1, &["--yes", "sales"], "confirm with --yes order");
    assert_refused(2, &["--yes", "order"], "is not stalled at");

    let skipped = skip(1, &["--yes", "order"]);
    let done = format!("Skipped the event {shard}:1 of the actor ada");
    assert!(skipped.status.success() && stdout(&skipped).contains(&done), "{skipped:?}");
    for number in [1, 2] {
        assert_refused(number, &["--yes", "order"], "is not stalled at");
    }
    runtime.block_on(async move { drop(store) });
}

#[test]
fn on_sqlite_only_the_stalled_event_is_skipped_after_a_confirmation() {
    let directory = tempfile::tempdir().unwrap();
    check(&format!("sqlite:{}/shop.db", directory.path().display()));
}

#[test]
fn on_postgres_only_the_stalled_event_is_skipped_after_a_confirmation() {
    let Some(server) = Server::start() else { return };
    let url = server.url("postgres").to_string();
    check(&url);
}

#[test]
fn a_skip_in_a_missing_file_is_refused_and_creates_none() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("shop.db");
    let url = format!("sqlite:{}", file.display());
    let refused = run(umbel(&["durable", "skip", &url, "order", "sales", "1:1", "--yes", "order"]));
    assert!(stderr(&refused).contains("does not exist") && !file.exists(), "{refused:?}");
}
