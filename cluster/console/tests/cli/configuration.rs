//! Tests of node configurations in various formats and environments.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Running, run, stderr, umbel};

const DEV: &str = "dev = true\nname = \"a\"\n";

/// Writes a configuration and returns the command that starts a node with it.
fn node(directory: &Path, name: &str, bytes: impl AsRef<[u8]>) -> Command {
    let file = directory.join(name);
    std::fs::write(&file, bytes).unwrap();
    let mut command = umbel(&["node", "--json", "--config", file.to_str().unwrap()]);
    command.env("UMBEL_STATE_DIR", directory.join("state"));
    command
}

/// Waits until the node has started, stops it, and returns its name.
fn started(command: Command) -> String {
    let mut node = Running::start(command);
    let line = node.line("\"started\"");
    node.signal(Signal::TERM);
    assert_eq!(node.wait().code(), Some(0));
    let event: serde_json::Value = serde_json::from_str(&line).unwrap();
    event["node"].as_str().unwrap().to_owned()
}

#[test]
fn a_node_ignores_the_variables_of_a_kubernetes_service_named_umbel_and_may_have_a_numeric_name() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = node(directory.path(), "a.toml", DEV);
    command.envs([
        ("UMBEL_NAME", "12345678"),
        ("UMBEL_SERVICE_HOST", "10.0.0.1"),
        ("UMBEL_SERVICE_PORT", "7401"),
        ("UMBEL_SERVICE_PORT_CLUSTER", "7401"),
        ("UMBEL_PORT", "tcp://10.0.0.1:7401"),
        ("UMBEL_PORT_7401_TCP", "tcp://10.0.0.1:7401"),
        ("UMBEL_PORT_7401_TCP_ADDR", "10.0.0.1"),
        ("UMBEL_WEB_SERVICE_HOST", "10.0.0.2"),
    ]);
    assert_eq!(started(command), "12345678");
}

#[test]
fn a_node_reads_yaml_and_files_written_on_windows() {
    let directory = tempfile::tempdir().unwrap();
    let windows = format!("\u{feff}{}", DEV.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes) in [
        ("A.TOML", windows.into_bytes()),
        ("utf16.toml", utf16),
        ("no_ending", DEV.into()),
        ("a.yaml", b"dev: yes\nname: a\nbounds:\n  # silence_max: 5s\n".into()),
    ] {
        assert_eq!(started(node(directory.path(), name, bytes)), "a", "{name}");
    }
}

#[test]
fn a_level_that_does_not_exist_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let refused = run(node(directory.path(), "a.toml", format!("log = \"warning\"\n{DEV}")));
    let error = stderr(&refused);
    assert!(
        error.contains("`log` is \"warning\"") && error.contains("write error, warn"),
        "{error}"
    );
    let mut command = node(directory.path(), "a.toml", DEV);
    command.env("RUST_LOG", "verbose");
    let error = stderr(&run(command));
    assert!(
        error.contains("RUST_LOG is \"verbose\"") && error.contains("write error, warn"),
        "{error}"
    );
}

#[test]
fn a_node_ignores_the_documented_variables_of_sandboxes_and_code_execution() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = node(directory.path(), "a.toml", DEV);
    for page in ["../../docs/reference/code.md", "../../docs/reference/sandboxes.md"] {
        let page = std::fs::read_to_string(page).unwrap();
        let words = page.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
        let variables = words.filter(|word| word.starts_with("UMBEL_"));
        command.envs(variables.map(|name| (name, directory.path())));
    }
    assert_eq!(started(command), "a");
}
