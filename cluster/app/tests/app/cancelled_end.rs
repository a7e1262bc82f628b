//! An end whose caller stops waiting.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::timeout;
use umbel::App;

const PATIENCE: Duration = Duration::from_secs(120);

#[tokio::test]
async fn a_shutdown_goes_on_when_its_caller_is_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let app = App::builder("shop").isolated(folder.path()).start().await.unwrap();
    assert!(app.shutdown(PATIENCE).now_or_never().is_none());
    timeout(PATIENCE, app.run()).await.unwrap().unwrap();
}
