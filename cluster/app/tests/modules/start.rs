//! Tests of what a runtime requires from its environment when it starts.

use umbel_app::modules::{
    ConfigFormat, Module, Needs, Runtime, RuntimeBuilder, RuntimeConfig, StartRuntimeError,
};
use umbel_database::Database;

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

fn reader(config: &str) -> RuntimeBuilder {
    let config = RuntimeConfig::parse(config, ConfigFormat::Toml, []).unwrap();
    Runtime::builder("shop").module(|| Reader).config(config)
}

#[tokio::test]
async fn a_module_without_migrations_works_on_a_read_only_database() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", directory.path().join("plain.db").display());
    Database::open(&url).await.unwrap().close().await.unwrap();
    reader(&format!("[database]\nurl = '{url}?mode=ro'")).start().await.unwrap();
}

#[tokio::test]
async fn a_start_that_fails_because_the_port_is_in_use_creates_no_database_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("shop.db");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap();
    let config =
        format!("[database]\nurl = 'sqlite:{}'\n[http]\nlisten = '{port}'", file.display());
    let why = reader(&config).start().await.unwrap_err();
    assert!(matches!(why, StartRuntimeError::Http(_)), "{why}");
    assert!(!file.exists());
}
