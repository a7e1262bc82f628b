//! The signals of a host's process.

use std::future::pending;
use std::time::Duration;

use rustix::process::{Signal, getpid, kill_process};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;
use umbel::hosting::{Host, HostError};

use crate::volume::{Volume, authority, issue};
use crate::{DEADLINE, node, until, until_response};

#[tokio::test]
async fn sighup_renews_the_certificate_sigterm_begins_the_leave_and_a_second_one_interrupts_it() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    // Under `nohup`, the process ignores SIGHUP until it has a handler.
    let _handler = signal(SignalKind::hangup()).unwrap();
    let authority = authority();
    let volume = Volume::new(&issue(&authority, "a"), "");
    let host = Host::builder(node()).certificates(volume.files().reread_every(Duration::ZERO));
    let host = host.probes("127.0.0.1:0").leave_within(DEADLINE).start().await.unwrap();
    let node = host.node().clone();
    let probes = host.probes_address().unwrap();
    let serving = tokio::spawn(host.serve(pending::<Result<(), String>>()));

    let renewed = issue(&authority, "a");
    volume.update(&renewed, "");
    kill_process(getpid(), Signal::HUP).unwrap();
    until("the renewal", async || node.credentials().unwrap().key_pem() == renewed.key_pem()).await;
    until_response(probes, "/readyz", "200 OK").await;

    kill_process(getpid(), Signal::TERM).unwrap();
    until_response(probes, "/readyz", "leaving").await;
    kill_process(getpid(), Signal::TERM).unwrap();
    let ended = timeout(DEADLINE, serving).await.unwrap().unwrap();
    assert!(matches!(ended, Err(HostError::Interrupted(umbel::Signal::Terminate))), "{ended:?}");
}

#[tokio::test]
async fn without_files_sighup_makes_the_node_leave() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let _handler = signal(SignalKind::hangup()).unwrap();
    let host = Host::builder(node().credentials(issue(&authority(), "a")));
    let host = host.leave_within(DEADLINE).start().await.unwrap();
    kill_process(getpid(), Signal::HUP).unwrap();
    assert!(timeout(DEADLINE, host.run()).await.unwrap().unwrap().is_clean());
}
