//! `umbel sandboxes`.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::{Running, file, http, run, stderr, stdout, umbel};

fn serve(directory: &Path, arguments: &str) -> Command {
    file(directory, "token", "\u{feff}0123456789abcdef\r\n");
    let mut command = umbel(&["sandboxes", "serve", "--listen", "127.0.0.1:0"]);
    command.args(arguments.split_whitespace()).current_dir(directory);
    command.env_remove("UMBEL_SANDBOX_TOKEN");
    command
}

/// Starts a server, and returns it with its address.
fn start(command: Command) -> (Running, String) {
    let mut server = Running::start(command);
    let address = server.line("serving").split('/').nth(2).unwrap().into();
    (server, address)
}

fn send(address: &str, route: &str, body: &Value) -> (String, Value) {
    let token = ["authorization: Bearer 0123456789abcdef"];
    let route = route.replace(" /", " /api/runtime/");
    let answer = http(address, &route, (&token, &body.to_string()));
    let body = answer.split_once("\r\n\r\n").unwrap().1;
    (answer[..3].into(), body.parse().unwrap_or_default())
}

#[test]
fn after_sigterm_the_next_server_has_the_sandboxes_templates_and_audit_log() {
    let directory = tempfile::tempdir().unwrap();
    file(directory.path(), "small.toml", "env.A = 'a'");
    let arguments = "--token-file token --dir state --audit state/audit --max-sandboxes 1 --template small.toml";
    let (mut server, address) = start(serve(directory.path(), arguments));
    assert!(http(&address, "GET /api/runtime/sandboxes", (&[], "")).starts_with("401"));
    let new = json!({ "agent_id": "ada", "template_name": "small", "env": { "B": "b" },
            "directory": "task", "lifetime_ms": 3_600_000 });
    let id = send(&address, "POST /sandboxes", &new).1["id"].clone();
    let shell = |address: &str, script: &str| {
        let route = format!("POST /sandboxes/{}/run", id.as_str().unwrap());
        send(address, &route, &json!({ "command": ["sh", "-c", script] })).1["stdout"].clone()
    };
    shell(&address, "echo tea >notes");
    send(&address, "POST /templates", &json!({ "name": "posted", "template": {} }));
    server.signal(Signal::TERM);
    assert!(server.wait().success(), "{}", server.all_gone());

    let (mut server, address) = start(serve(directory.path(), arguments));
    assert_eq!(shell(&address, "echo $A $B; exec cat ../task/notes"), "a b\ntea\n");
    let posted = json!({ "agent_id": "bob", "template_name": "posted" });
    assert_eq!(send(&address, "POST /sandboxes", &posted).0, "429");
    assert_eq!(send(&address, "GET /audit?limit=1", &Value::Null).1[0]["operation"], "create");
    std::fs::remove_dir(directory.path().join("state/sandboxes")).unwrap();
    server.signal(Signal::TERM);
    assert_eq!(server.wait().code(), Some(1));
    assert!(server.all_gone().contains("is lost"));
}

#[test]
fn check_prints_the_lacks_of_each_level_and_template() {
    let directory = tempfile::tempdir().unwrap();
    file(directory.path(), "good.toml", "tools = ['sh']");
    file(directory.path(), "lacking.toml", "tools = ['no-such-tool']");
    file(directory.path(), "pooled.toml", "isolation = 'vm'\npool = 1");
    let mut command = umbel(&["sandboxes", "check", "--template"]);
    command.args(["good.toml", "lacking.toml", "pooled.toml"]).current_dir(&directory);
    // The costly templates are then refused at once.
    command.env("UMBEL_ISOLATION", "reduced");
    let output = run(command);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    for wanted in [
        "level process: ready",
        "template good: ready",
        "template lacking: the sandbox lacks no-such-tool",
        "template pooled: level vm needs namespaces",
    ] {
        assert!(stdout(&output).contains(wanted), "{wanted}: {output:?}");
    }
}

#[test]
fn a_wrong_token_template_or_directory_is_refused_with_advice() {
    let directory = tempfile::tempdir().unwrap();
    file(directory.path(), "short", "sesame");
    file(directory.path(), "typo.toml", "\npol = 1");
    file(directory.path(), "twice.toml", "pool = 0");
    file(directory.path(), "empty.toml", "\n");
    file(directory.path(), "wide.toml", b"\xff\xfep\0");
    for (arguments, wanted) in [
        ("", "UMBEL_SANDBOX_TOKEN"),
        ("--token-file short", "at least 16"),
        ("--token-file /dev/zero", "longer than 1 MiB"),
        ("--token-file token --template none.toml", "could not read none.toml"),
        ("--token-file token --template typo.toml", "typo.toml: line 2"),
        ("--token-file token --template empty.toml", "empty.toml is empty"),
        ("--token-file token --template wide.toml", "save it as UTF-8"),
        ("--token-file token --template twice.toml twice.toml", "choose another name"),
        ("--token-file token --dir token", "cannot use the state directory token"),
        ("--token-file token --dir a --audit a/", "the same directory"),
        ("--token-file token --idle-pause soon", "such as 2s"),
    ] {
        let output = run(serve(directory.path(), arguments));
        let is_refused = output.status.code() == Some(2) && stderr(&output).contains(wanted);
        assert!(is_refused, "{arguments}: {output:?}");
    }
}
