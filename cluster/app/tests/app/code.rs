//! Code execution in a module.

#![cfg(target_os = "linux")]

use umbel::code::{CodeOptions, Run, RunCode};

use crate::fixture::{self, stop};

#[tokio::test]
async fn code_runs_before_and_after_a_reload_and_ends_with_the_application() {
    let folder = tempfile::tempdir().unwrap();
    let judge = fixture::app("judge", folder.path(), "").code("code", CodeOptions::default());
    let app = judge.start().await.unwrap();
    for _ in 0..2 {
        let done = app.services().call("code", RunCode(Run::new("js", "return_val(6 * 7)"))).await;
        assert_eq!(done.unwrap().ret_val.as_deref(), Some("42"));
        app.runtime().reload("judge").await.unwrap();
    }
    stop(&app).await;
}
