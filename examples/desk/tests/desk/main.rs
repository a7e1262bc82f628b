//! The tests of the demo.
#![cfg(target_os = "linux")]

mod code;
mod replicas;

use serde_json::{Value, json};

#[test]
fn the_five_points_of_the_demo_hold() {
    let output =
        std::process::Command::new(env!("CARGO_BIN_EXE_desk")).arg("--json").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let checks =
        json!({ "sources": true, "approval": true, "kill": true, "budget": true, "trail": true });
    assert_eq!(serde_json::from_slice::<Value>(&output.stdout).unwrap()["checks"], checks);
}
