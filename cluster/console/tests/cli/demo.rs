//! Tests of `umbel demo`.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{ChildProcess, Running, file, run, stderr, stdout, umbel};

/// Runs the demo with `--json` and returns the report, which must be the only line on standard
/// output.
fn demo(arguments: &[&str]) -> Value {
    let output = run(umbel(&[&["demo", "--json"], arguments].concat()));
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert_eq!(stdout(&output).lines().count(), 1);
    serde_json::from_str(&stdout(&output)).unwrap()
}

fn text() -> String {
    "The quick brown fox\njumps over the lazy dog; the DOG sleeps.\n".repeat(2000)
}

#[test]
fn no_word_is_lost_when_a_node_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let path = file(directory.path(), "fox.txt", text());
    let report = demo(&[path.to_str().unwrap()]);
    assert_eq!(report["correct"], true);
    assert_eq!((&report["files"], &report["lines"]), (&1.into(), &4000.into()));
    assert_eq!((&report["words"], &report["distinct"]), (&24_000.into(), &9.into()));
    assert_eq!(report["nodes"], 3);
    assert!(report["killed"].as_str().unwrap().starts_with("node-"));
    assert!(report["batches_resent"].as_u64().unwrap() >= 1, "{report}");
    let (detected, recovered) = (&report["detected_in_ms"], &report["recovered_in_ms"]);
    assert!(detected.as_f64().unwrap() <= recovered.as_f64().unwrap());
    let mut keys: Vec<_> = report.as_object().unwrap().keys().map(String::as_str).collect();
    keys.sort_unstable();
    let expected = "batches_resent correct detected_in_ms distinct files killed lines nodes \
                    recovered_in_ms seconds words";
    assert_eq!(keys.join(" "), expected, "the report has no other keys");
}

#[test]
fn when_nodes_with_accounts_are_killed_each_acknowledged_transfer_is_applied_once() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = umbel(&["demo", "accounts", "--json"]);
    command.env("TMPDIR", directory.path());
    let output = run(command);
    assert_eq!(output.status.code(), Some(0), "{}{}", stdout(&output), stderr(&output));
    let report: Value = serde_json::from_str(&stdout(&output)).unwrap();
    let figure = |key: &str| report[key].as_u64().unwrap();
    assert_eq!(report["correct"], true);
    assert!(figure("acknowledged") >= 225, "{report}");
    assert_eq!(figure("applied"), figure("acknowledged"));
    assert_eq!(["opened_with", "sum", "nodes"].map(figure), [100_000, 100_000, 3]);
    assert_eq!(["wrong_accounts", "wrong_readings", "in_transit"].map(figure), [0; 3]);
    assert!(
        figure("readings") > 2 && figure("most_in_transit") > 0 && figure("longest_pause_ms") > 0,
        "{report}"
    );
    let kills = report["kills"].as_array().unwrap();
    assert!(kills.len() == 2 && kills[0]["node"] != kills[1]["node"], "{report}");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "the database is removed");
}

#[test]
fn no_processes_and_accounts_are_left_even_if_the_demo_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let mut command = umbel(&["demo", "accounts", "--kills", "1000"]);
    command.env("TMPDIR", directory.path());
    let mut demo = Running::start(command);
    demo.line("in transit = $100,000");
    demo.signal(Signal::KILL);
    demo.all_gone();
    let has_accounts = |entry: fs::DirEntry| entry.path().join("accounts.db").exists();
    assert!(!fs::read_dir(directory.path()).unwrap().flatten().any(has_accounts));
}

#[test]
fn with_kill_none_no_node_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let path = file(directory.path(), "fox.txt", text());
    let path = path.to_str().unwrap();
    let report = demo(&["--kill", "none", "--nodes", "2", path, path]);
    assert_eq!((&report["correct"], &report["words"]), (&true.into(), &48_000.into()));
    for none in ["killed", "detected_in_ms", "recovered_in_ms"] {
        assert_eq!(report[none], Value::Null);
    }
    assert_eq!((&report["batches_resent"], &report["nodes"]), (&0.into(), &2.into()));
}

#[test]
fn a_single_word_is_enough_to_kill_a_node_in_the_middle() {
    let directory = tempfile::tempdir().unwrap();
    let path = file(directory.path(), "word", "Word");
    let report = demo(&[path.to_str().unwrap()]);
    assert_eq!((&report["correct"], &report["words"]), (&true.into(), &1.into()));
    assert!(report["killed"].is_string());
    assert!(report["recovered_in_ms"].is_number());
    assert!(
        report["batches_resent"].as_u64().unwrap() >= 1,
        "the word was sent to the killed node"
    );
}

#[test]
fn the_node_to_kill_can_be_named() {
    let directory = tempfile::tempdir().unwrap();
    let path = file(directory.path(), "fox.txt", text());
    let report = demo(&["--kill", "node-2", path.to_str().unwrap()]);
    assert_eq!((&report["correct"], &report["killed"]), (&true.into(), &"node-2".into()));
}

#[test]
fn unusual_input_is_counted_correctly() {
    let directory = tempfile::tempdir().unwrap();
    let path =
        |name: &str, text: &[u8]| file(directory.path(), name, text).to_str().unwrap().to_owned();
    let empty = path("empty", b"");
    let report = demo(&[&empty]);
    assert_eq!((&report["correct"], &report["words"]), (&true.into(), &0.into()));
    assert_eq!(report["killed"], Value::Null, "there is no middle");

    // Invalid UTF-8 in an incomplete line that is longer than a batch. There is no space between the
    // repetitions, so "end" and "café" form one word at each of the 19,999 joints.
    let odd =
        path("odd", &b"caf\xc3\xa9 na\xefve \xe6\x9d\xb1\xe4\xba\xac \xff\xfe end".repeat(20_000));
    let report = demo(&[&odd, &empty, &odd]);
    assert_eq!((&report["correct"], &report["lines"]), (&true.into(), &2.into()));
    assert_eq!(report["words"], 2 * (20_000 * 5 - 19_999));
    assert_eq!(report["distinct"], 6);

    // A word of 3 MiB in upper case is known by its beginning, and counted once in each batch.
    let report = demo(&[&path("word", "W".repeat(3 << 20).as_bytes())]);
    assert_eq!((&report["correct"], &report["lines"]), (&true.into(), &1.into()));
    assert_eq!((&report["words"], &report["distinct"]), (&12.into(), &1.into()));
}

#[test]
fn standard_input_is_counted_like_a_file() {
    let mut command = umbel(&["demo", "--json", "--repeat", "3", "-"]);
    let mut demo = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    demo.stdin.take().unwrap().write_all(b"one two\ntwo").unwrap();
    let output = demo.wait_with_output().unwrap();
    let report: Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!((&report["words"], &report["distinct"]), (&9.into(), &2.into()));
    assert_eq!((&report["lines"], &report["files"]), (&6.into(), &3.into()));
    assert!(report["correct"] == true && report["killed"].is_string());
}

#[test]
fn invalid_arguments_are_reported_before_any_node_starts() {
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path().to_str().unwrap();
    let missing = format!("{here}/missing");
    for (arguments, message) in [
        (vec![missing.as_str()], "missing: No such file"),
        (vec![here], "is a directory; name the files in it"),
        (vec!["--kill", "node-9"], "there is no node \"node-9\" to kill; give --kill none"),
        (vec!["--nodes", "1"], "1 is not in 2..=9"),
        (vec!["accounts", "--kill", "node-4"], "there is no node \"node-4\" to kill"),
        (vec!["--repeat", "2", "accounts"], "are for the word count; leave them out"),
        (vec!["accounts", "--kills", "0"], "0 is not in 1..=1000"),
        (vec!["--nods"], "unexpected argument '--nods'"),
    ] {
        let output = run(umbel(&[vec!["demo"], arguments].concat()));
        assert_eq!(output.status.code(), Some(2));
        assert!(stderr(&output).contains(message), "{}", stderr(&output));
        assert_eq!(stdout(&output), "");
    }
}

/// Starts a demo that counts for a while. Returns it together with its worker processes.
fn in_the_middle(directory: &Path, repeat: &str) -> (Running, Vec<ChildProcess>) {
    let path = file(directory, "fox.txt", text());
    let kill_none = ["demo", "--kill", "none", "--repeat", repeat];
    let mut command = umbel(&[&kill_none[..], &[path.to_str().unwrap()]].concat());
    command.env("TMPDIR", directory);
    let mut demo = Running::start(command);
    demo.line("all nodes have joined");
    let node = |line: &String| Some(ChildProcess::new(line.rsplit_once("as process ")?.1));
    let nodes: Vec<ChildProcess> = demo.output().iter().filter_map(node).collect();
    assert_eq!(nodes.len(), 3);
    assert!(!nodes.iter().any(ChildProcess::has_ended));
    (demo, nodes)
}

/// Returns the paragraph of the help text about `option`.
fn help_of<'a>(help: &'a str, option: &str) -> &'a str {
    let from = help.find(option).unwrap_or_else(|| panic!("no {option} in {help}"));
    let paragraph = &help[from..];
    paragraph.split("\n\n").next().unwrap_or(paragraph)
}

#[test]
fn the_help_states_the_actual_ranges() {
    let help = stdout(&run(umbel(&["demo", "--help"])));
    for option in ["--nodes", "--counters", "--batch-lines", "--repeat"] {
        let words: Vec<_> = help_of(&help, option).split_whitespace().collect();
        let range = words.windows(3).find_map(|three| {
            let number = |word: &str| word.trim_end_matches([';', ',', '.']).parse::<u64>().ok();
            let [from, to, until] = three else { return None };
            (*to == "to").then_some(())?;
            Some((number(from)?, number(until)?))
        });
        let (least, most) = range.unwrap_or_else(|| panic!("no range of {option} in {words:?}"));
        for beyond in [least - 1, most + 1] {
            let output = run(umbel(&["demo", option, &beyond.to_string()]));
            assert_eq!(output.status.code(), Some(2), "{option} {beyond}");
            assert!(stderr(&output).contains(&format!("{least}..={most}")), "{}", stderr(&output));
        }
    }
    assert_eq!(help.matches("4000 times").count(), help.matches(" times").count(), "{help}");
}

#[test]
fn after_a_signal_no_processes_and_files_are_left() {
    for (signal, status) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let directory = tempfile::tempdir().unwrap();
        let (mut demo, nodes) = in_the_middle(directory.path(), "1000");
        demo.signal(signal);
        assert_eq!(demo.wait().code(), Some(status));
        assert_eq!(demo.all_gone(), "", "nothing is printed to standard error");
        assert!(nodes.iter().all(ChildProcess::ends));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "only the input is left");
    }
}

#[test]
fn no_processes_and_keys_are_left_even_if_the_demo_is_killed() {
    let directory = tempfile::tempdir().unwrap();
    let (mut demo, nodes) = in_the_middle(directory.path(), "1000");
    demo.signal(Signal::KILL);
    demo.all_gone();
    assert!(nodes.iter().all(ChildProcess::ends));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1, "only the input is left");
}

#[test]
fn a_node_that_is_killed_from_outside_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let (mut demo, nodes) = in_the_middle(directory.path(), "40");
    nodes[1].kill();
    demo.line("node-2 has ended: signal: 9");
    demo.line("node-4 was started");
    demo.line("all counts match those of a plain single-threaded count");
    assert_eq!(demo.wait().code(), Some(0));
    assert_eq!(demo.all_gone(), "");
}

#[test]
fn the_demo_needs_no_home_directory_and_ends_silently_when_its_output_is_closed() {
    let mut command = umbel(&["demo"]);
    command.env_remove("HOME").env("XDG_STATE_HOME", "/nowhere").stdout(Stdio::piped());
    let mut demo = command.stderr(Stdio::piped()).spawn().unwrap();
    drop(demo.stdout.take());
    let output = demo.wait_with_output().unwrap();
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(141), ""));
}

#[test]
fn a_file_named_accounts_is_counted_unless_an_option_asks_for_the_other_subject() {
    let directory = tempfile::tempdir().unwrap();
    file(directory.path(), "accounts", "one two three");
    let demo = |arguments: &[&str]| {
        let mut command = umbel(&[&["demo", "accounts"], arguments].concat());
        command.current_dir(directory.path());
        run(command)
    };
    let output = demo(&["--json", "--kill", "none", "--repeat", "2"]);
    assert_eq!(output.status.code(), Some(0), "{}", stderr(&output));
    assert_eq!(serde_json::from_str::<Value>(&stdout(&output)).unwrap()["words"], 6);
    assert!(stderr(&demo(&["--kills", "0"])).contains("0 is not in 1..=1000"));
}
