//! The page in Chromium, behind HAProxy. browser.cjs has the checks, and asks for each fault by a line of its output.

use std::ffi::OsString;
use std::process::Stdio;

use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;
use umbel_testkit::site::{LONG, Site, stop};

use crate::postgres;

const PROGRAM: &[&str] = &[env!("CARGO_BIN_EXE_chat")];

/// Returns the folder of the scripts' packages. Without it, skips the test.
pub(crate) fn modules() -> Option<OsString> {
    let modules = std::env::var_os("TEST_BROWSER_MODULES");
    if modules.is_none() {
        umbel_testkit::skip("browser", "run .ci/console");
    }
    modules
}

/// Runs a script of this folder, and ends and starts the nodes for it.
pub(crate) async fn run_script(
    file: &str,
    modules: OsString,
    site: &Site,
    program: &[&str],
    nodes: &mut [Child],
) {
    let mut script = Command::new("node");
    script.arg(format!("{}/tests/chat/{file}", env!("CARGO_MANIFEST_DIR")));
    script.env("NODE_PATH", modules).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut script = script.kill_on_drop(true).spawn().unwrap();
    let mut requests = BufReader::new(script.stdout.take().unwrap()).lines();
    while let Some(request) = timeout(3 * LONG, requests.next_line()).await.unwrap().unwrap() {
        let (action, number) = request.split_once(' ').unwrap();
        let number: usize = number.parse().unwrap();
        match action {
            "kill" => nodes[number].kill().await.unwrap(),
            "stop" => stop(&mut nodes[number], Signal::TERM).await,
            "start" => nodes[number] = site.start(number, program).await,
            _ => panic!("the script asks for {request}"),
        }
        script.stdin.as_mut().unwrap().write_all(b"done\n").await.unwrap();
    }
    assert!(script.wait().await.unwrap().success());
}

#[tokio::test]
async fn through_a_kill_and_a_rolling_restart_each_line_appears_once_in_a_browser() {
    let Some(modules) = modules() else { return };
    let Some(site) = postgres::site().await else { return };
    let mut nodes = site.start_all(PROGRAM).await;
    let _proxy = site.start_proxy().await;
    run_script("browser.cjs", modules, &site, PROGRAM, &mut nodes).await;
}
