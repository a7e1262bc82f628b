//! Tests of `umbel node`.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Running, file, run, stderr, stdout, umbel, until_text};

fn certs(arguments: &[&str]) {
    let output = run(umbel(&[&["certs"], arguments].concat()));
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
}

/// Issues the certificates of node `name` in `directory`, and returns the section `[certs]` for a
/// configuration in that directory.
fn certificates(directory: &Path, cluster: &str, name: &str) -> String {
    let shown = directory.to_str().unwrap();
    if !directory.join("ca.pem").exists() {
        certs(&["new-ca", "--cluster", cluster, "--dir", shown]);
    }
    certs(&["issue", "--dir", shown, "--node", name]);
    format!(
        "[certs]\ncertificate = \"{name}.pem\"\nkey = \"{name}-key.pem\"\nauthorities = \"ca.pem\"\n"
    )
}

fn node(config: &Path) -> Command {
    umbel(&["node", "--json", "--config", config.to_str().unwrap()])
}

fn address(running: &mut Running) -> String {
    let started: Value = serde_json::from_str(&running.line("\"started\"")).unwrap();
    started["address"].as_str().unwrap().to_owned()
}

#[test]
fn two_nodes_link_and_leave_after_a_signal() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    let a = file(directory.path(), "a.toml", format!("listen = \"127.0.0.1:0\"\n{of_a}"));
    let mut a = Running::start(node(&a));
    let seed = address(&mut a);

    let of_b = certificates(directory.path(), "shop", "b");
    let b = file(directory.path(), "b.toml", format!("join = [\"127.0.0.1:1\"]\n{of_b}"));
    let mut command = node(&b);
    // The environment overrides the file.
    command.env("UMBEL_JOIN", format!("[\"{seed}\"]"));
    let mut b = Running::start(command);
    b.line("\"linked\"");
    assert!(a.line("\"linked\"").contains("\"node\":\"b\""));

    b.signal(Signal::TERM);
    let stopped: Value = serde_json::from_str(&b.line("\"stopped\"")).unwrap();
    assert_eq!((&stopped["reason"], &stopped["clean"]), (&"SIGTERM".into(), &true.into()));
    assert!(stopped["time"].as_str().unwrap().ends_with('Z'), "{stopped}");
    assert_eq!(b.wait().code(), Some(0));
    let unlinked: Value = serde_json::from_str(&a.line("\"unlinked\"")).unwrap();
    assert_eq!(unlinked["reason"], "it left the cluster");
    a.signal(Signal::INT);
    assert_eq!(a.wait().code(), Some(0));
    assert_eq!((a.all_gone().as_str(), b.all_gone().as_str()), ("", ""));
}

#[test]
fn a_node_keeps_running_when_the_reader_of_its_events_ends() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    let a = file(directory.path(), "a.toml", format!("listen = \"127.0.0.1:0\"\n{of_a}"));
    let mut a = node(&a).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut first = String::new();
    let mut reader = std::io::BufReader::new(a.stdout.take().unwrap());
    std::io::BufRead::read_line(&mut reader, &mut first).unwrap();
    drop(reader);
    let started: Value = serde_json::from_str(&first).unwrap();
    let seed = started["address"].as_str().unwrap();

    let of_b = certificates(directory.path(), "shop", "b");
    let b = file(directory.path(), "b.toml", format!("join = [\"{seed}\"]\n{of_b}"));
    let mut b = Running::start(node(&b));
    b.line("\"linked\"");
    let mut lines = std::io::BufRead::lines(std::io::BufReader::new(a.stderr.take().unwrap()));
    let warned =
        lines.find(|line| line.as_ref().is_ok_and(|line| line.contains("continues without")));
    assert!(warned.is_some(), "the node warns that its events have no reader");

    let pid = rustix::process::Pid::from_child(&a);
    rustix::process::kill_process(pid, Signal::TERM).unwrap();
    assert_eq!(a.wait().unwrap().code(), Some(0));
    let unlinked: Value = serde_json::from_str(&b.line("\"unlinked\"")).unwrap();
    assert_eq!(unlinked["reason"], "it left the cluster", "the node said goodbye");
    b.signal(Signal::TERM);
    b.wait();
}

/// Connects both outputs to a pipe whose reader has ended, as after `2>&1 | head`.
fn without_reader(mut command: Command) -> Command {
    let (_, pipe) = std::io::pipe().unwrap();
    command.stdout(pipe.try_clone().unwrap()).stderr(pipe);
    command
}

#[test]
fn a_node_whose_events_and_log_have_no_reader_links_and_leaves_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    let a = file(directory.path(), "a.toml", format!("listen = \"127.0.0.1:0\"\n{of_a}"));
    let mut a = Running::start(node(&a));
    let seed = address(&mut a);
    let of_b = certificates(directory.path(), "shop", "b");
    let b =
        file(directory.path(), "b.toml", format!("join = [\"{seed}\"]\nlog = \"debug\"\n{of_b}"));
    let with_socket = |mut command: Command| {
        command.env("UMBEL_RUN_DIR", directory.path().join("run"));
        command
    };
    let mut b = without_reader(with_socket(node(&b))).spawn().unwrap();
    a.line("\"linked\"");
    // The link is up at `a` first. A node says goodbye only on the links that are up at its own end.
    until_text(&["2 link ends"], || stdout(&run(with_socket(umbel(&["links"])))));
    rustix::process::kill_process(rustix::process::Pid::from_child(&b), Signal::TERM).unwrap();
    assert_eq!(b.wait().unwrap().code(), Some(0));
    let unlinked: Value = serde_json::from_str(&a.line("\"unlinked\"")).unwrap();
    assert_eq!(unlinked["reason"], "it left the cluster");
}

#[test]
fn an_error_that_has_no_reader_keeps_its_exit_status() {
    let directory = tempfile::tempdir().unwrap();
    let wrong = file(directory.path(), "a.toml", "lisen = 1");
    assert_eq!(run(without_reader(node(&wrong))).status.code(), Some(2));
}

#[test]
fn a_node_with_another_authority_is_refused_and_both_nodes_report_it() {
    let (ours, theirs) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let of_a = certificates(ours.path(), "shop", "a");
    let a = file(ours.path(), "a.toml", format!("listen = \"127.0.0.1:0\"\n{of_a}"));
    let mut a = Running::start(node(&a));
    let seed = address(&mut a);
    let of_b = certificates(theirs.path(), "shop", "b");
    let b = file(theirs.path(), "b.toml", format!("join = [\"{seed}\"]\nlog = \"info\"\n{of_b}"));
    let mut b = Running::start(node(&b));
    a.logs("refused");
    b.logs("refused");
    b.signal(Signal::KILL);
    let log = b.all_gone();
    let refusal = log.lines().find(|line| line.contains("refused")).unwrap();
    assert!(refusal.contains("it is not from an authority of this cluster"), "{refusal}");
    a.signal(Signal::TERM);
    assert_eq!(a.wait().code(), Some(0));
}

#[test]
fn an_unreachable_seed_is_reported_once_although_it_is_dialled_repeatedly() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    let unused = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let log = "log = \"warn,umbel=debug\"";
    let text = format!("join = [\"{unused}\"]\n{log}\n{of_a}");
    let a = file(directory.path(), "a.toml", text);
    let mut command = node(&a);
    let mut a = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = std::io::BufRead::lines(std::io::BufReader::new(a.stderr.take().unwrap()));
    let (mut attempts, mut warnings) = (0, Vec::new());
    for line in lines.map_while(Result::ok) {
        attempts += u32::from(line.contains("dialled in vain"));
        warnings.extend(Some(line).filter(|line| line.contains(" WARN ")));
        if attempts == 4 {
            break;
        }
    }
    a.kill().unwrap();
    a.wait().unwrap();
    assert_eq!((attempts, warnings.len()), (4, 1), "{warnings:#?}");
    assert!(
        warnings[0].contains(&format!("no link with {unused}: could not reach")),
        "{}",
        warnings[0]
    );
}

#[test]
fn a_node_reports_why_a_link_has_ended() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    let a = file(directory.path(), "a.toml", format!("listen = \"127.0.0.1:0\"\n{of_a}"));
    let mut a = Running::start(node(&a));
    let seed = address(&mut a);
    let of_b = certificates(directory.path(), "shop", "b");
    let b = file(directory.path(), "b.toml", format!("join = [\"{seed}\"]\n{of_b}"));
    let mut b = Running::start(node(&b));
    b.line("\"linked\"");
    a.line("\"linked\"");
    b.signal(Signal::KILL);
    a.line("\"unlinked\"");
    a.logs("lost the link with b");
    a.signal(Signal::TERM);
    assert_eq!(a.wait().code(), Some(0));
    let log = a.all_gone();
    assert!(log.contains(" WARN ") && log.contains("lost the link with b"), "{log}");
    let lost = log.lines().find(|line| line.contains("lost the link with b")).unwrap();
    assert_eq!(lost.matches("the connection broke: ").count(), 1, "{log}");
    assert!(!log.contains("close_notify") && !log.contains("https://"), "{log}");
    assert!(!log.contains('\u{1b}'), "colours are only for terminals: {log:?}");
}

#[test]
fn a_log_filter_that_is_empty_or_has_spaces_does_not_hide_warnings() {
    let directory = tempfile::tempdir().unwrap();
    let of_a = certificates(directory.path(), "shop", "a");
    for (key, variable) in [("", ""), ("error, umbel=warn", ""), ("warn", " ")] {
        let text = format!("listen = \"127.0.0.1:0\"\nlog = \"{key}\"\n{of_a}");
        let mut command = node(&file(directory.path(), "a.toml", text));
        command.env("RUST_LOG", variable);
        let mut a = Running::start(command);
        a.line("\"started\"");
        file(directory.path(), "a.toml", "lisen = 1");
        a.signal(Signal::HUP);
        a.line("\"certificates\"");
        a.signal(Signal::TERM);
        let log = a.all_gone();
        assert!(log.contains("certificates not replaced"), "{key:?}, {variable:?}: {log}");
    }
}

#[test]
fn each_log_line_names_the_node() {
    let directory = tempfile::tempdir().unwrap();
    let certified = certificates(directory.path(), "shop", "a");
    for identity in [&certified, "dev = true\nname = \"a\""] {
        let text = format!("listen = \"127.0.0.1:0\"\nlog = \"trace\"\n{identity}");
        let mut command = node(&file(directory.path(), "a.toml", text));
        command.env("UMBEL_STATE_DIR", directory.path().join("state"));
        let mut a = Running::start(command);
        a.line("\"started\"");
        a.signal(Signal::TERM);
        let log = a.all_gone();
        assert!(!log.is_empty() && log.lines().all(|line| line.contains("Z [a] ")), "{log}");
    }
}

#[test]
fn the_example_configuration_is_valid() {
    let directory = tempfile::tempdir().unwrap();
    let example = stdout(&run(umbel(&["node", "--example-config"])));
    let path = file(directory.path(), "example.toml", example);
    let output = run(node(&path));
    // Only the certificates are missing.
    assert!(stderr(&output).contains("node-1.pem: No such file"), "{}", stderr(&output));
}

#[test]
fn an_invalid_development_authority_is_reported_with_advice() {
    let directory = tempfile::tempdir().unwrap();
    let config = file(directory.path(), "a.toml", "dev = true\nname = \"a\"\n");
    let state = directory.path().join("state");
    let start = || {
        let mut command = node(&config);
        command.env("UMBEL_STATE_DIR", &state);
        command
    };
    let mut a = Running::start(start());
    address(&mut a);
    a.signal(Signal::TERM);
    a.wait();
    let (certificate, key) = (state.join("dev/ca.pem"), state.join("dev/ca-key.pem"));
    let (good, good_key) = (fs::read(&certificate).unwrap(), fs::read(&key).unwrap());
    let refused = |message: &str, advice: &str| {
        let output = run(start());
        let error = stderr(&output);
        assert!(error.contains("no development authority in"), "{error}");
        assert!(error.contains(message) && error.contains(advice), "{message}: {error}");
    };
    let anew = "move that directory away, and the next start makes a new one";
    fs::write(&certificate, "").unwrap();
    refused("ca.pem is of no use: it is empty", anew);
    fs::write(&certificate, &good[..300]).unwrap();
    refused("ca.pem is of no use: it is cut short", anew);
    fs::remove_file(&certificate).unwrap();
    refused("not empty", anew);
    fs::write(&certificate, &good).unwrap();
    fs::write(&key, &good).unwrap();
    refused("ca-key.pem holds a certificate, where a private key should be", anew);
    fs::write(&key, &good_key).unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    refused("ca-key.pem is open to others (mode 644)", "run chmod 600");
    fs::remove_dir_all(&state).unwrap();
    fs::write(&state, "a file").unwrap();
    refused("could not write", "set UMBEL_STATE_DIR to a directory that you may write to");
}

#[test]
fn every_invalid_configuration_is_reported_with_its_key_and_advice() {
    let directory = tempfile::tempdir().unwrap();
    let certificates = certificates(directory.path(), "shop", "a");
    certs(&["issue", "--dir", directory.path().to_str().unwrap(), "--node", "c"]);
    let other = certificates.replace("a-key.pem", "c-key.pem");
    let swapped =
        certificates.replace("key = \"a-key", "key = \"a").replacen("\"a.", "\"a-key.", 1);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = format!("listen = \"{}\"\n{certificates}", taken.local_addr().unwrap());
    let with = |line: &str| format!("listen = \"127.0.0.1:0\"\n{certificates}[bounds]\n{line}\n");
    for (text, message, advice) in [
        ("lisen = 1".into(), "line 1: unknown field `lisen`", "see `umbel node --example"),
        (
            "listen = 7".into(),
            "line 1: invalid type: integer, expected a string",
            "see `umbel node",
        ),
        ("listen =".into(), "line 1: ", "see `umbel node"),
        (
            with("silence_max = \"5\""),
            "line 7: invalid value: string, expected a duration as text, such as \"30s\"",
            "(key `bounds.silence_max`)",
        ),
        (with("message_bytes_max = 1"), "`message_bytes_max` is 1", "it must be from 4096 to"),
        (with("frame_bytes_max = 1"), "`frame_bytes_max` is 1", "it must be from 4096 to"),
        (with("silence_max = \"1ms\""), "`silence_max` (1ms) must be longer", "`ping_interval`"),
        (with("ping_interval = \"0s\""), "`ping_interval` is zero", "omit it"),
        (String::new(), "neither `certs` nor `dev` is set", "`umbel certs` makes"),
        ("dev = true".into(), "`dev` is set, but `name` is not", "name = \"a\""),
        ("dev = true\nname = \"A\"".into(), "the name \"A\" may contain only a-z", ""),
        (
            "dev = true\nname = \"a\"\nlisten = \"0.0.0.0:0\"".into(),
            "loopback only, not on 0.0.0.0:0",
            "for a network, take out `dev` and `name` and set `certs`",
        ),
        (certificates.clone(), "neither `listen` nor `join` is set", "set listen"),
        (format!("listen = \"x\"\n{certificates}"), "could not listen on x", "set `listen` to"),
        (format!("listen = \"0.0.0.0:0\"\n{certificates}"), "others cannot dial", "`advertise`"),
        (format!("join = [\"x\"]\n{certificates}"), "`join` has \"x\"", "write host:port"),
        (taken, "could not listen on", "another process has that port"),
        (
            certificates.replace("a.pem", "x.pem"),
            "x.pem: No such file",
            "or make it with `umbel certs`",
        ),
        (format!("listen = \"x\"\n{other}"), "does not belong to the certificate", "right file"),
        (
            format!("join = \"127.0.0.1:1\"\n{certificates}"),
            "line 1: invalid type: string",
            "expected a list, as in [",
        ),
        (
            swapped,
            "a.pem holds a certificate, where a private key should be",
            "are two files swapped?",
        ),
        (
            certificates.replace("\"a.pem", "\"a-key.pem"),
            "a-key.pem holds a private key, where a certificate should be",
            "are two files swapped?",
        ),
        (
            certificates.replace("\"a.pem", "\"ca.pem"),
            "ca.pem holds an authority's certificate, where a node's should be",
            "are two files swapped?",
        ),
        (
            certificates.replace("\"ca.pem", "\"a.pem"),
            "a.pem holds a node's certificate, where an authority's should be",
            "are two files swapped?",
        ),
        (format!("log = \"!\"\nlisten = \"127.0.0.1:0\"\n{certificates}"), "`log` is", "info"),
    ] {
        let path = file(directory.path(), "node.toml", &text);
        let output = run(node(&path));
        let lines = stderr(&output);
        let first = lines.lines().next().unwrap_or_default();
        assert_eq!(output.status.code(), Some(2), "{text}\n{lines}");
        assert!(first.contains(message) && first.contains(advice), "{text}\n{lines}");
    }
    let missing = run(node(&directory.path().join("missing.toml")));
    assert!(stderr(&missing).contains("missing.toml: No such file"), "{}", stderr(&missing));
    let path = file(directory.path(), "node.toml", with(""));
    let mut command = node(&path);
    // The variables of services and runtimes do not belong to the node's configuration.
    command.env("RUST_LOG", "umbel=loud").env("UMBEL_SERVICES_DEFAULT__RETRIES", "1");
    command.env("UMBEL_RUNTIME_RUN", "[catalog]");
    let loud = run(command);
    assert!(stderr(&loud).contains("RUST_LOG is \"umbel=loud\""), "{}", stderr(&loud));
    let mut command = node(&path);
    command.env("UMBEL_LISTN", "x").env("UMBEL_STATE_DIR", "/tmp");
    let unknown = run(command);
    assert!(
        stderr(&unknown).contains("UMBEL_LISTN: unknown field `listn`"),
        "{}",
        stderr(&unknown)
    );
}
