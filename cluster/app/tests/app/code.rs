//! Code execution in a module.

#![cfg(target_os = "linux")]

use std::time::Duration;

use umbel::App;
use umbel::code::{CodeOptions, Run, RunCode};

#[tokio::test]
async fn code_runs_before_and_after_a_reload_and_ends_with_the_application() {
    let folder = tempfile::tempdir().unwrap();
    let judge = App::builder("judge").code("code", CodeOptions::default());
    let app = judge.isolated(folder.path()).start().await.unwrap();
    for _ in 0..2 {
        let done = app.services().call("code", RunCode(Run::new("js", "return_val(6 * 7)"))).await;
        assert_eq!(done.unwrap().ret_val.as_deref(), Some("42"));
        app.runtime().reload("judge").await.unwrap();
    }
    let report = app.shutdown(Duration::from_secs(120)).await;
    assert!(report.is_clean(), "{report}");
}
