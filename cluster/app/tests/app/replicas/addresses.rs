//! The name and the address that a replica finds in different networks. Its database does not exist.

use std::fs;

use tempfile::tempdir;
use umbel_testkit::site::has_own_network;
use umbel_testkit::until;

use super::platform::container;
use super::{SECRET, program};
use crate::fixture::PATIENCE;

/// Two interfaces that lead only to each other.
const INTERFACES: &str = "
    ip link add one type veth peer name two
    ip link set one up
    ip link set two up
    ip address add 10.1.0.5/24 dev one
    ip address add 10.2.0.5/24 dev two
    ip address add fd00:2::5/64 dev two nodad";

const DEFAULT_ROUTE: &str = "ip route add default via 10.1.0.1";

const REMOTE: &str = "postgres://10.2.0.9/shop";
const SIDECAR: &str = "postgres://127.0.0.1:6432/shop";
const SOCKET: &str = "postgres:///shop?host=/nowhere";

/// Starts a replica, and waits until its log has the text.
async fn expect(script: &str, url: &str, setting: Option<(&str, &str)>, text: &str) {
    let folder = tempdir().unwrap();
    let log = folder.path().join("log");
    let mut variables = vec![("DATABASE_URL", url), ("UMBEL_RUNTIME_CLUSTER__SECRET", SECRET)];
    variables.extend(setting);
    let mut child = container(&format!("{INTERFACES}\n{script}"), &variables, &log);
    until(PATIENCE, text, async || {
        let has_ended = child.try_wait().unwrap().is_some();
        let log = fs::read_to_string(&log).unwrap();
        assert!(log.contains(text) || !has_ended, "no {text:?} in {log}");
        log.contains(text)
    })
    .await;
}

#[tokio::test]
async fn a_replica_advertises_its_way_to_the_database_or_else_its_default_route() {
    program::be_the_child();
    if !has_own_network(&[]).await {
        return;
    }
    let listen = |address| Some(("UMBEL_RUNTIME_CLUSTER__LISTEN", address));
    let advertise = Some(("UMBEL_RUNTIME_CLUSTER__ADVERTISE", "shop.example:7401"));
    for (script, url, setting, text) in [
        (DEFAULT_ROUTE, REMOTE, None, ", at 10.2.0.5:"),
        (DEFAULT_ROUTE, "postgres://[fd00:2::9]/shop", None, ", at [fd00:2::5]:"),
        (DEFAULT_ROUTE, SIDECAR, None, ", at 10.1.0.5:"),
        (DEFAULT_ROUTE, SOCKET, None, ", at 10.1.0.5:"),
        ("ip route add default via fd00:2::1", SOCKET, None, ", at [fd00:2::5]:"),
        ("", SIDECAR, None, "advertises a loopback address"),
        ("", "postgres://10.3.0.9/shop", None, "no route to its database"),
        ("", REMOTE, listen("0.0.0.0:7401"), ", at 10.2.0.5:7401"),
        ("", REMOTE, listen("10.1.0.5:0"), ", at 10.1.0.5:"),
        ("", REMOTE, advertise, ", at shop.example:7401"),
    ] {
        expect(script, url, setting, text).await;
    }
}

#[tokio::test]
async fn a_replica_has_the_name_of_its_host_in_the_form_of_a_nodes_name() {
    program::be_the_child();
    if !has_own_network(&[]).await {
        return;
    }
    let (long, end) = (format!("{}-{}", "a".repeat(10), "b".repeat(53)), "b".repeat(53));
    for (script, name) in [
        ("hostname Web-1.example.org".to_owned(), "web-1"),
        (format!("hostname {long}"), &end),
        ("mount -t tmpfs none /proc/sys".to_owned(), "my-counter"),
    ] {
        expect(&script, REMOTE, None, &format!("is the node {name}-")).await;
    }
}
