//! The page in Chromium, behind HAProxy. browser.cjs has the checks, and asks for each fault by a line of its output.

use std::process::Stdio;

use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::timeout;
use umbel_testkit::site::{LONG, stop};

use crate::postgres;

const PROGRAM: &[&str] = &[env!("CARGO_BIN_EXE_chat")];

#[tokio::test]
async fn through_a_kill_and_a_rolling_restart_each_line_appears_once_in_a_browser() {
    let Some(modules) = std::env::var_os("TEST_BROWSER_MODULES") else {
        return umbel_testkit::skip("browser", "run .ci/console");
    };
    let Some(site) = postgres::site().await else { return };
    let mut nodes = site.start_all(PROGRAM).await;
    let _proxy = site.start_proxy().await;
    let mut script = Command::new("node");
    script.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chat/browser.cjs"));
    script.env("NODE_PATH", modules).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut script = script.kill_on_drop(true).spawn().unwrap();
    let mut requests = BufReader::new(script.stdout.take().unwrap()).lines();
    while let Some(request) = timeout(3 * LONG, requests.next_line()).await.unwrap().unwrap() {
        let (action, number) = request.split_once(' ').unwrap();
        let number: usize = number.parse().unwrap();
        match action {
            "kill" => nodes[number].kill().await.unwrap(),
            "stop" => stop(&mut nodes[number], Signal::TERM).await,
            "start" => nodes[number] = site.start(number, PROGRAM).await,
            _ => panic!("the script asks for {request}"),
        }
        script.stdin.as_mut().unwrap().write_all(b"done\n").await.unwrap();
    }
    assert!(script.wait().await.unwrap().success());
}
