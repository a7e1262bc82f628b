//! The commands that look into a running cluster, or change it.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::shop::{MARKUP, Shop};
use crate::support::{Running, run, stderr, stdout, umbel, until_text};

#[test]
fn awkward_names_stay_bounded_text_in_every_table_and_in_json() {
    let shop = Shop::start(3);
    for command in
        ["tree", "actors", "registry", "topics", "letters", "modules", "owned", "top", "why <img"]
    {
        let arguments: Vec<_> = command.split(' ').collect();
        let text = shop.until(&arguments, &[MARKUP]);
        assert!(
            text.len() < 20_000 && !text.contains(['\x1b', '\u{202e}']) && !text.contains("[2J\n"),
            "{text}"
        );
        let line = shop.until(&[&arguments[..], &["--json"]].concat(), &["<img"]);
        let answer: Value = line.parse().unwrap();
        assert!(line.len() < 50_000 && answer["v"] == 1 && answer["cluster"] == "shop", "{line}");
    }
    assert!(!Running::start(shop.umbel(&["watch", "tree"])).line(MARKUP).contains('\x1b'));
}

#[test]
fn status_leads_to_why_and_both_have_the_same_words_as_their_json() {
    let shop = Shop::start(3);
    shop.until(&["status"], &["umbel why invoices"]);
    until_text(&["[Some(0), Some(3)]"], || {
        let commands = [&["status"][..], &["status", "--check"]];
        format!("{:?}", commands.map(|it| run(shop.umbel(it)).status.code()))
    });
    let answer: Value = shop
        .until(&["why", "shop/orders", "--json"], &["shop then restarts it, together with mail."])
        .parse()
        .unwrap();
    shop.until(
        &["why", "shop/orders"],
        &["title", "cause", "consequence"]
            .map(|key| answer["data"]["attention"][0][key].as_str().unwrap()),
    );
    shop.until(&["why", "a..c"], &["Nothing about a..c needs attention"]);
    shop.until(&["why", "nobody"], &["no node, actor, name or topic is called"]);
    shop.until(&["links", "--node", "z"], &["shop has no node"]);
    shop.until(&["links"], &["6 link ends"]);
    shop.until(
        &["members", "--json", "--node", "c"],
        &[r#""data":[{"node":"c""#, r#""heard_by":[{"node""#],
    );
}

#[test]
fn a_change_needs_permission_and_the_full_name_and_is_recorded() {
    let shop = Shop::start(3);
    shop.until(&["leave", "c", "--yes", "c"], &["c does not allow \"leave\""]);
    shop.until(&["restart", "shop/mail"], &["confirm with --yes shop/mail"]);
    shop.until(&["restart", "shop/mail", "--yes", "mail"], &["nothing was changed"]);
    shop.until(&["restart", "shop", "--yes", "shop"], &["is no child"]);
    shop.until(&["tree", "shop/mail"], &["permanent; 0 so far"]);
    let mut watch = Running::start(shop.umbel(&["watch", "operator"]));
    shop.until(&["restart", "shop/mail", "--yes", "shop/mail"], &["shop/mail on b was restarted."]);
    shop.until(&["tree", "shop/mail"], &["permanent; 1 so far"]);
    watch.line("shop/mail was asked to restart by user");
}

#[test]
fn the_socket_is_private_and_refuses_nonsense_long_lines_and_crowds() {
    let shop = Shop::start(3);
    let socket = shop.nodes[0].observer().unwrap().socket().unwrap();
    assert_eq!(socket.metadata().unwrap().mode() & 0o777, 0o600);
    let ask = |request: &[u8]| {
        let (mut stream, mut line) = (UnixStream::connect(&socket).unwrap(), String::new());
        let _ = stream.write_all(request);
        let _ = BufReader::new(stream).read_line(&mut line);
        line
    };
    assert!(ask(b"\xff\n").contains("send one line such as"));
    assert!(ask(b"{\"v\":2,\"get\":\"status\"}\n").contains("only version 1"));
    assert!(ask(&vec![b' '; 8 << 20]).contains("at most 128 KiB"));
    until_text(&["too many connections"], || {
        let _idle: Vec<_> = (0..100).map(|_| UnixStream::connect(&socket)).collect();
        ask(b"\n")
    });
    until_text(&["All 3 nodes"], || ask(b"{\"v\":1,\"get\":\"status\",\"added_later\":1}\r\n"));
}

#[test]
fn without_a_node_the_status_is_4_and_the_error_says_what_to_do() {
    let (empty, mut command) = (TempDir::new().unwrap(), umbel(&["status", "--json"]));
    command.env("UMBEL_RUN_DIR", empty.path());
    let output = run(command);
    assert!(output.status.code() == Some(4) && stderr(&output).contains("umbel demo"));
    assert!(stdout(&output).parse::<Value>().unwrap()["error"].is_string());
}

#[test]
fn completions_and_manual_pages_have_the_tools() {
    assert!(stdout(&run(umbel(&["completions", "bash"]))).contains("--base-path"));
    let directory = TempDir::new().unwrap();
    assert!(run(umbel(&["man", directory.path().to_str().unwrap()])).status.success());
    assert!(directory.path().join("umbel-why.1").exists());
}

#[test]
fn a_change_does_not_go_to_the_cluster_that_answers_first() {
    let directory = TempDir::new().unwrap();
    for (cluster, delay_ms) in [("quick", 0), ("slow", 400)] {
        let listener =
            UnixListener::bind(directory.path().join(format!("1-{delay_ms}.sock"))).unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).skip_until(b'\n').unwrap();
            std::thread::park_timeout(Duration::from_millis(delay_ms));
            writeln!(stream, r#"{{"v":1,"cluster":"{cluster}","seen_by":"a"}}"#)
        });
    }
    let mut command = umbel(&["leave", "a", "--yes", "a"]);
    command.env("UMBEL_RUN_DIR", directory.path());
    assert!(stderr(&run(command)).contains("several clusters"));
}
