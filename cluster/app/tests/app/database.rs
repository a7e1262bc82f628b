//! The database that an application opens for its modules.

use tempfile::TempDir;
use umbel_testkit::modules::{Log, TestModule};

use crate::fixture::{self, stop};

#[tokio::test]
async fn an_unusable_database_is_reported_before_any_module_starts() {
    let (folder, log) = (TempDir::new().unwrap(), Log::default());
    let module = TestModule::new("catalog", &[], &log);
    let settings = "app.folder = 'data'\ndatabase.url = 'sqlite:/dev/null/shop.db'";
    let shop = fixture::app("shop", folder.path(), settings);
    let why = shop.module(move || module.clone()).start().await.unwrap_err().to_string();
    assert!(why.contains("/dev/null"), "{why}");
    assert_eq!(log.all(), [""; 0]);
}

#[tokio::test]
async fn a_wrong_setting_is_reported_before_any_data_is_opened_or_migrated() {
    for (settings, cause) in [
        ("http = { listen = '127.0.0.1:0', origins = ['https://example.com/app'] }", "origins"),
        ("modules.catalgo.size = 1", "catalgo"),
        ("run = ['catalgo']", "catalgo"),
    ] {
        let folder = TempDir::new().unwrap();
        let why = fixture::app("shop", folder.path(), settings).start().await.unwrap_err();
        assert!(why.to_string().contains(cause), "{why}");
        assert!(!folder.path().join("shop.db").exists(), "{settings}");
    }
}

#[tokio::test]
async fn the_database_has_the_configured_limits_of_transactions_and_is_closed_at_the_end() {
    let folder = TempDir::new().unwrap();
    let settings = format!(
        "[database]\nurl = 'sqlite:{}'\n\
        operation_within = '61s'\ntransaction_idle_max = '62s'\nlock_within = '63s'",
        folder.path().join("shop.db").display()
    );
    let app = fixture::app("shop", folder.path(), &settings).start().await.unwrap();
    let it = app.runtime().database().unwrap().options();
    let limits = [Some(it.operation_within), it.transaction_idle_max, it.lock_within];
    assert_eq!(limits.map(|it| it.unwrap().as_secs()), [61, 62, 63]);
    stop(&app).await;
    assert!(app.database().is_closed());
}
