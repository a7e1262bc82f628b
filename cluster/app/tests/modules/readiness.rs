//! The errors that the public `/readyz` keeps to the log.

use std::io;

use serde_json::Value;
use umbel_app::modules::{Failure, HttpConfig, Module, ModuleContext, Runtime};
use umbel_database::{Database, DatabaseOptions, DatabaseUrl};
use umbel_testkit::log::Warnings;
use umbel_testkit::modules::BareRuntime;

const HIDDEN: &str = "its check has failed: see the log of the process";

struct Catalog;

impl Module for Catalog {
    fn name(&self) -> &str {
        "catalog"
    }

    async fn health(&self, _: &ModuleContext) -> Result<(), Failure> {
        Err(io::Error::other("the role shop_admin is locked").into())
    }
}

async fn parts(runtime: &Runtime) -> Value {
    let url = format!("http://{}/readyz", runtime.http_addresses()[0]);
    let response = reqwest::get(url).await.unwrap();
    assert_eq!(response.status(), 503);
    response.json::<Value>().await.unwrap()["parts"].take()
}

#[tokio::test]
async fn when_a_health_check_passes_on_an_error_only_the_log_and_the_program_get_its_text() {
    let warnings = Warnings::record();
    let runtime = BareRuntime::new("shop").module(|| Catalog).http(HttpConfig::new("127.0.0.1:0"));
    let runtime = runtime.start().await.unwrap();
    for _ in 0..2 {
        assert_eq!(parts(&runtime).await["catalog"], HIDDEN);
    }
    assert_eq!(warnings.text().matches("shop_admin").count(), 1);
    assert_eq!(runtime.health().await[0].why.as_deref(), Some("the role shop_admin is locked"));
}

#[tokio::test]
async fn when_the_database_fails_only_the_log_gets_its_error() {
    let (warnings, folder) = (Warnings::record(), tempfile::tempdir().unwrap());
    let options = DatabaseOptions::new(DatabaseUrl::file(folder.path().join("shop.db")));
    let database = Database::open_with(options).await.unwrap();
    let runtime = BareRuntime::new("shop").database(database.clone());
    let runtime = runtime.http(HttpConfig::new("127.0.0.1:0")).start().await.unwrap();
    database.close().await.unwrap();
    assert_eq!(parts(&runtime).await["database"], HIDDEN);
    let why = database.ping().await.unwrap_err().to_string();
    assert!(warnings.text().contains(&why), "{}", warnings.text());
}
