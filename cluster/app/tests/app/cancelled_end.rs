//! An end whose caller stops waiting.

use futures_util::FutureExt;
use tokio::time::timeout;

use crate::fixture::{self, PATIENCE};

#[tokio::test]
async fn a_shutdown_goes_on_when_its_caller_is_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("shop", folder.path(), "").start().await.unwrap();
    assert!(app.shutdown(PATIENCE).now_or_never().is_none());
    timeout(PATIENCE, app.run()).await.unwrap().unwrap();
}
