//! Tests that running nodes reload their certificates.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;
use umbel_cluster::certs::rustls::pki_types::UnixTime;
use umbel_cluster::{Authority, IssueOptions, Overwrite};

use crate::support::{Running, file, http, run, stderr, stdout, umbel, until_text};

fn certs(directory: &Path, arguments: &[&str]) {
    let mut command = umbel(&[&["certs"], arguments].concat());
    command.current_dir(directory);
    let output = run(command);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
}

/// Issues a certificate. Replaces an existing one.
fn issue(directory: &Path, name: &str) {
    let _ = fs::remove_file(directory.join(format!("{name}.pem")));
    let _ = fs::remove_file(directory.join(format!("{name}-key.pem")));
    certs(directory, &["issue", "--dir", ".", "--node", name]);
}

/// Returns the section `[certs]` of a node's configuration.
fn section(name: &str) -> String {
    format!(
        "[certs]\ncertificate = \"{name}.pem\"\nkey = \"{name}-key.pem\"\nauthorities = \"ca.pem\"\n"
    )
}

fn node(config: &Path) -> Command {
    umbel(&["node", "--json", "--config", config.to_str().unwrap()])
}

fn event(running: &mut Running, part: &str) -> Value {
    serde_json::from_str(&running.line(part)).unwrap()
}

/// Starts two nodes that are linked. `more` is added to the section `[certs]` of the first.
fn pair(directory: &Path, more: &str) -> (Running, Running) {
    let a = file(directory, "a.toml", format!("listen = \"127.0.0.1:0\"\n{}{more}", section("a")));
    let mut a = Running::start(node(&a));
    let address = event(&mut a, "\"started\"")["address"].as_str().unwrap().to_owned();
    let b = format!("join = [\"{address}\"]\n{}", section("b"));
    let mut b = Running::start(node(&file(directory, "b.toml", b)));
    b.line("\"linked\"");
    a.line("\"linked\"");
    (a, b)
}

#[test]
fn a_hangup_reloads_the_certificates_and_an_invalid_one_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    certs(directory, &["new-ca", "--cluster", "shop", "--dir", "."]);
    issue(directory, "a");
    issue(directory, "b");
    let (a, mut b) = pair(directory, "");

    b.signal(Signal::HUP);
    assert_eq!(event(&mut b, "\"certificates\"")["changed"], false);
    issue(directory, "b");
    b.signal(Signal::HUP);
    assert_eq!(event(&mut b, "\"certificates\"")["changed"], true);
    // Replace only the key, as if the files were read in the middle of a change.
    let whole = fs::read(directory.join("b-key.pem")).unwrap();
    fs::write(directory.join("b-key.pem"), fs::read(directory.join("a-key.pem")).unwrap()).unwrap();
    b.signal(Signal::HUP);
    let wrong = event(&mut b, "\"certificates\"");
    let error = wrong["error"].as_str().unwrap();
    assert!(error.contains("does not belong to the certificate"), "{error}");
    fs::write(directory.join("b-key.pem"), whole).unwrap();
    issue(directory, "b");
    b.signal(Signal::HUP);
    assert_eq!(event(&mut b, "\"certificates\"")["changed"], true);

    for mut node in [b, a] {
        assert!(node.output().iter().all(|line| !line.contains("unlinked")), "{:?}", node.output());
        node.signal(Signal::TERM);
        assert_eq!(node.wait().code(), Some(0));
    }
}

#[test]
fn changed_files_are_used_without_a_signal_and_a_revoked_node_is_unlinked() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    certs(directory, &["new-ca", "--cluster", "shop", "--dir", "."]);
    for name in ["a", "b", "stolen"] {
        issue(directory, name);
    }
    certs(directory, &["revoke", "--dir", ".", "stolen.pem"]);
    let (mut a, mut b) = pair(directory, "reread = \"200ms\"\nrevoked = \"revoked.pem\"\n");
    issue(directory, "a");
    assert_eq!(event(&mut a, "\"changed\":true")["event"], "certificates");
    certs(directory, &["revoke", "--dir", ".", "stolen.pem", "b.pem"]);
    a.line("\"unlinked\"");
    b.line("\"unlinked\"");
    for mut node in [b, a] {
        node.signal(Signal::TERM);
        assert_eq!(node.wait().code(), Some(0));
    }
}

#[test]
fn a_revocation_list_added_to_the_configuration_is_used_after_a_hangup() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    certs(directory, &["new-ca", "--cluster", "shop", "--dir", "."]);
    issue(directory, "a");
    issue(directory, "b");
    let (mut a, mut b) = pair(directory, "");
    certs(directory, &["revoke", "--dir", ".", "--node", "b"]);
    let more = "revoked = \"revoked.pem\"\n[bounds]\npeers_max = 7\n";
    file(directory, "a.toml", format!("listen = \"127.0.0.1:0\"\n{}{more}", section("a")));
    a.signal(Signal::HUP);
    // The two events can arrive in any order.
    let events = [(); 2].map(|()| event(&mut a, "\"event\""));
    let [used, unlinked] = ["certificates", "unlinked"]
        .map(|name| events.iter().find(|event| event["event"] == name).expect(name));
    assert_eq!((&used["changed"], &used["restart_for"][0]), (&true.into(), &"bounds".into()));
    assert!(unlinked["reason"].as_str().unwrap().contains("revoked"), "{unlinked}");
    b.line("\"unlinked\"");
    for mut node in [b, a] {
        node.signal(Signal::TERM);
        assert_eq!(node.wait().code(), Some(0));
    }
}

#[test]
fn a_node_that_is_stopped_finishes_a_running_reread() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    certs(directory, &["new-ca", "--cluster", "shop", "--dir", "."]);
    issue(directory, "a");
    let config =
        format!("listen = '127.0.0.1:0'\nobserve.listen = '127.0.0.1:0'\n{}", section("a"));
    let mut a = Running::start(node(&file(directory, "a.toml", config)));
    let probes = event(&mut a, "\"probes\"")["address"].as_str().unwrap().to_owned();
    let path = directory.join("a.pem");
    let certificate = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());

    a.signal(Signal::HUP);
    // This waits until the node has opened the other end.
    let mut pipe = fs::File::create(&path).unwrap();
    a.signal(Signal::TERM);
    until_text(&["leaving"], || http(&probes, "GET /readyz", (&[], "")));
    pipe.write_all(&certificate).unwrap();
    drop(pipe);
    assert_eq!(event(&mut a, "\"certificates\"")["changed"], false);
    assert_eq!(a.wait().code(), Some(0));
}

#[test]
fn a_hangup_stops_a_node_without_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let config = file(directory.path(), "dev.toml", "dev = true\nname = \"a\"\n");
    let mut command = node(&config);
    command.env("UMBEL_STATE_DIR", directory.path());
    let mut dev = Running::start(command);
    dev.line("\"started\"");
    dev.signal(Signal::HUP);
    assert_eq!(dev.wait().code(), Some(0));
}

#[test]
fn a_certificate_for_a_day_needs_attention_only_in_its_last_quarter() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    let save = |name: &str, hours_ago: u64| {
        let mut options = IssueOptions::new();
        options.valid_for = Duration::from_secs(24 * 3600);
        let at = Duration::from_secs(UnixTime::now().as_secs() - hours_ago * 3600);
        options.issued_at = Some(UnixTime::since_unix_epoch(at));
        let credentials = authority.issue(&name.parse().unwrap(), &options).unwrap();
        credentials.save(directory, Overwrite::Refuse).unwrap();
    };
    save("a", 17);
    save("b", 19);
    let start = |name: &str, more: &str| {
        let config = format!("listen = '127.0.0.1:0'\n{more}\n{}", section(name));
        let mut command = node(&file(directory, &format!("{name}.toml"), config));
        command.env("UMBEL_RUN_DIR", directory.join("run"));
        Running::start(command)
    };
    // `a` takes its first sample before `b` starts.
    let mut a = start("a", "observe.listen = '127.0.0.1:0'");
    let [seed, probes] = ["started", "probes"].map(|it| event(&mut a, it)["address"].clone());
    until_text(&["umbel_members"], || http(probes.as_str().unwrap(), "GET /metrics", (&[], "")));
    let _b = start("b", &format!("join = [{seed}]"));
    let status = until_text(&["The certificate of b expires in"], || {
        let mut status = umbel(&["status", "--node", "a"]);
        status.env("UMBEL_RUN_DIR", directory.join("run"));
        stdout(&run(status))
    });
    assert!(!status.contains("certificate of a"), "{status}");
}
