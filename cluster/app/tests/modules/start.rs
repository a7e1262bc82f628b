//! Tests of what a runtime requires from its environment when it starts.

use umbel_app::modules::{Module, Needs};
use umbel_database::Database;
use umbel_testkit::modules::BareRuntime;

/// A module that uses the database but has no migrations.
struct Reader;

impl Module for Reader {
    fn name(&self) -> &str {
        "reader"
    }

    fn needs(&self) -> Needs {
        Needs::database()
    }
}

#[tokio::test]
async fn a_module_without_migrations_works_on_a_read_only_database() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", directory.path().join("plain.db").display());
    Database::open(&url).await.unwrap().close().await.unwrap();
    let url = format!("{url}?mode=ro");
    let database = Database::open(&url).await.unwrap();
    BareRuntime::new("shop").module(|| Reader).database(database).start().await.unwrap();
}
