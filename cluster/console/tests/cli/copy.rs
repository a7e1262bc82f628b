//! `umbel durable copy`.

use umbel_database::sqlx::{AssertSqlSafe, Executor};
use umbel_durable::sql::SqlStore;
use umbel_testkit::postgres::Server;

use crate::support::{run, stderr, stdout, umbel};

/// Returns the URL of a file with one state and a table of the program. No connection has it open.
#[tokio::main(flavor = "current_thread")]
async fn source(directory: &std::path::Path) -> String {
    let directory = directory.display();
    let store = SqlStore::open(&format!("sqlite:{directory}/open.db")).await.unwrap();
    let fill = format!(
        "INSERT INTO umbel_state VALUES ('order', 'ada', 1, '7'); CREATE TABLE sales (cents INTEGER);
        VACUUM INTO '{directory}/shop.db'"
    );
    store.database().pool().execute(AssertSqlSafe(fill)).await.unwrap();
    format!("sqlite:{directory}/shop.db")
}

#[test]
fn a_store_beside_own_tables_is_copied_after_a_confirmation() {
    let Some(server) = Server::start() else { return };
    let directory = tempfile::tempdir().unwrap();
    let from = source(directory.path());
    let to = server.url("postgres").to_string();

    let refused = run(umbel(&["durable", "copy", &from, &to]));
    assert_eq!(refused.status.code(), Some(2));
    assert!(stderr(&refused).contains("confirm with --only-store"), "{refused:?}");

    let copied = run(umbel(&["durable", "copy", &from, &to, "--only-store"]));
    assert!(copied.status.success(), "{copied:?}");
    for part in ["umbel_state     1 row\n", "copied and verified", "move your own table sales"] {
        assert!(stdout(&copied).contains(part), "{copied:?}");
    }
}
