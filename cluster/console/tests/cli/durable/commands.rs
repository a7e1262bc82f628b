//! The real command, against nodes in this process.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel::System;
use umbel::durable::{Actors, Cursor, Durables};
use umbel_actors::storage::DirStorage;
use umbel_actors::{Clock, WallClock};
use umbel_cluster::hosting::Probes;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Observe, Permission};
use umbel_ownership::Ownership;

use super::{Database, Fault, HOUR, Order};
use crate::shop::MARKUP;
use crate::support::{
    DEADLINE, Running, file, http, run, stderr, stdout, umbel, until, until_text,
};

/// The number of dead letters, which fill more than two pages.
const LETTERS: usize = 43;

/// Three nodes. `a` and `b` run the orders, and only `b` allows anything. Commands go to `ops`.
struct Cluster {
    orders: Actors<Order>,
    nodes: Vec<Node>,
    database: Database,
    runtime: Runtime,
    directory: TempDir,
}

#[derive(Debug)]
pub(super) struct HourAgo;

impl Clock for HourAgo {
    fn now(&self) -> Duration {
        WallClock.now() - HOUR
    }
}

/// Leaves dead letters, and an invoice that has waited for an hour.
async fn earlier_program(database: &Database) {
    let system = System::builder("earlier").clock(HourAgo).start();
    let durables = Durables::start(&system, database.clone()).await.unwrap();
    let orders = durables.run::<Order>().await.unwrap().within(DEADLINE);
    let awkward = format!("{MARKUP}\x1b[2J\n\u{9b}\u{202e}");
    orders.get(&awkward).pay(format!("{awkward}{}", "ö".repeat(400_000))).tell().await.unwrap();
    for number in 1..LETTERS {
        orders.get(format!("o-{number}")).pay(format!("card-{number}")).tell().await.unwrap();
    }
    orders.get("billed").bill().await.unwrap();
    while orders.dead(None).await.unwrap().len() < LETTERS {
        tokio::task::yield_now().await;
    }
    system.shutdown(DEADLINE).await;
}

impl Cluster {
    fn start() -> Self {
        let (runtime, directory) = (Runtime::new().unwrap(), TempDir::new().unwrap());
        let (network, database) = (MemoryNetwork::new(), Database::default());
        let node = async |name: &str, observe: Observe| {
            let mut config = NodeConfig::default();
            config.peers.silence_max = HOUR;
            let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
            let node = Node::builder().transport(network.transport(identity)).config(config);
            let observe = observe.socket_in(directory.path().join("run"));
            node.listen(name).join(["ops"]).observe(observe).start().await.unwrap()
        };
        let allowing = Observe::new().allow(Permission::DeadLetters).allow(Permission::Messages);
        let start = async {
            earlier_program(&database).await;
            let (mut nodes, mut orders) = (vec![node("ops", Observe::new()).await], None);
            for (name, observe) in [("a", Observe::new()), ("b", allowing)] {
                let node = node(name, observe).await;
                let owned = Ownership::builder(&node).voters(["a"]).start_within(DEADLINE);
                let mut owned = owned.lease(Duration::from_secs(60));
                if name == "a" {
                    let disk = DirStorage::open(directory.path().join(name)).await.unwrap();
                    owned = owned.storage(Arc::new(disk));
                }
                let owned = owned.start().await.unwrap();
                let durables = Durables::start(&owned, database.clone()).await.unwrap();
                orders = Some(durables.run::<Order>().await.unwrap().within(DEADLINE));
                nodes.push(node);
            }
            (nodes, orders.unwrap())
        };
        let (nodes, orders) =
            runtime.block_on(async { tokio::time::timeout(DEADLINE, start).await }).unwrap();
        let cluster = Self { orders, nodes, database, runtime, directory };
        cluster.until("durable", &["\norder running 64 43 – a and b"]);
        cluster
    }

    fn command(&self, line: &str) -> Command {
        let mut command = umbel(&line.split(' ').collect::<Vec<_>>());
        command.env("UMBEL_RUN_DIR", self.directory.path().join("run"));
        command.arg("--socket").arg(self.nodes[0].observer().unwrap().socket().unwrap());
        command
    }

    /// Runs a command. Returns its status and its text, with single spaces between the columns.
    fn umbel(&self, line: &str) -> String {
        let output = run(self.command(line));
        let text = format!("{}{}", stdout(&output), stderr(&output));
        let words: Vec<_> = text.split(' ').filter(|it| !it.is_empty()).collect();
        format!("{}: {}", output.status.code().unwrap(), words.join(" "))
    }

    /// Repeats a command until its text has all `parts`. On a busy machine a node can miss an answer.
    fn until(&self, line: &str, parts: &[&str]) -> String {
        until_text(parts, || self.umbel(line))
    }

    /// Returns the dead letters of all pages.
    fn letters(&self) -> Vec<Value> {
        let (mut letters, mut line) = (Vec::new(), "durable dead order --json".to_owned());
        loop {
            let text = self.until(&line, &["0: ", r#""data":{"node":"b""#]);
            let page = &text["0: ".len()..].parse::<Value>().unwrap()["data"];
            letters.extend(page["letters"].as_array().unwrap().iter().cloned());
            let Some(next) = page["next_page"].as_str() else { return letters };
            line = format!("durable dead order --json --page {next}");
        }
    }

    fn dashboard(&self) -> (Running, String) {
        let mut running = Running::start(self.command("dashboard --json --listen 127.0.0.1:0"));
        let url = running.line("url").parse::<Value>().unwrap()["url"].as_str().unwrap().to_owned();
        (running, url)
    }

    fn dead(&self) -> usize {
        self.runtime.block_on(self.orders.dead(None)).unwrap().len()
    }
}

#[test]
fn dead_letters_are_listed_in_pages_and_show_their_messages_only_if_a_node_allows_that() {
    let cluster = Cluster::start();
    let letters = cluster.letters();
    let ids: BTreeSet<_> = letters.iter().map(|it| it["id"].as_str().unwrap()).collect();
    assert_eq!((letters.len(), ids.len()), (LETTERS, LETTERS));
    let plain = letters.iter().find(|it| it["key"] == "o-7").unwrap();
    assert_eq!(
        (&plain["message"], &plain["attempts"]),
        (&r#"{"pay":{"card":"card-7"}}"#.into(), &1.into())
    );
    assert!(plain["error"].as_str().unwrap().contains("it is closed to 6 bytes"), "{plain}");

    let (mut text, mut line) = (String::new(), "durable dead order".to_owned());
    for part in ["20 dead letters of order on this page.", "20 dead", "3 dead letters"] {
        text += &cluster.until(&line, &["0: ", part]);
        line = text.rsplit("More follow: umbel ").next().unwrap().trim().to_owned();
    }
    assert!(text.contains(MARKUP) && text.contains("… (800 KB in all)") && text.len() < 20_000);
    let all = format!("{text}{}", Value::from(letters));
    assert!(!all.contains(['\x1b', '\u{9b}', '\u{202e}']) && !all.contains("[2J\n"), "{all}");

    for (line, part) in [("", "Message hidden (2"), (" --json", r#""message":null"#)] {
        let hidden = cluster.until(&format!("durable dead order --node a{line}"), &["0: ", part]);
        assert!(!hidden.contains("card-"), "{hidden}");
    }
    cluster.until("durable dead invoice", &["0: No dead letters of invoice."]);
    cluster.until("durable dead ord", &["2: ", "shop knows no durable actors \"ord\""]);
    cluster.until("durable dead order --node ops", &["2: ", "ops knows no durable actors"]);
    cluster.until("durable dead order --node z", &["2: ", "shop has no node \"z\""]);
    cluster.until("durable dead order --page 64.1", &["2: ", "\"64.1\" is no page"]);
}

#[test]
fn dead_letters_are_retried_and_discarded_with_a_permission_and_a_confirmation() {
    let cluster = Cluster::start();
    let letters = cluster.letters();
    let id = |letter: &Value| letter["id"].as_str().unwrap().to_owned();
    let paid = id(letters.iter().find(|it| it["key"] == "o-7").unwrap());
    let negative = letters.iter().map(id).find(|it| it.starts_with('-') && *it != paid).unwrap();
    for (line, error) in [
        ("discard order --all", "confirm with --yes order"),
        ("discard order --all --yes invoice", "nothing was changed: confirm with the full name"),
        ("discard order --yes order", "required arguments"),
        ("discard order 7 --all --yes order", "cannot be used with"),
        ("discard order --all --yes order --node a", "a does not allow \"dead_letters\""),
        ("retry order --all --yes order --node a", "a does not allow \"dead_letters\""),
        ("discard ord --all --yes ord", "nothing was changed: shop knows no durable actors"),
        ("retry order 7 --yes order", "nothing was changed: order has no dead letter 7"),
    ] {
        // If `b` does not answer in time, a change goes to `a`, which refuses it.
        cluster.until(&format!("durable {line}"), &["2: ", error]);
    }
    assert_eq!(cluster.dead(), LETTERS);

    let order = cluster.orders.get("o-7");
    cluster.runtime.block_on(async { order.open().await }).unwrap();
    cluster.until(
        &format!("durable retry order {paid} --yes order"),
        &["0: The dead letter", "was retried."],
    );
    until(|| match cluster.runtime.block_on(async { order.payments().await }) {
        Ok(1) => Ok(()),
        other => Err(format!("{other:?}")),
    });
    cluster.until(&format!("durable discard order {negative} --yes order"), &["was discarded."]);
    cluster.until(
        "durable retry order --all --yes order",
        &["0: 41 dead letters of order were retried."],
    );
    until_text(&["41"], || cluster.dead().to_string());
    cluster.until(
        "durable discard order --all --yes order --json",
        &["41 dead letters of order were discarded."],
    );
    cluster.until("durable discard order --all --yes order", &["0: order has no dead letters."]);
    cluster.until("why stored_dead_letters", &["holds nowhere now"]);
    Running::start(cluster.command("watch operator"))
        .line(&format!("order was asked to discard its dead letter {negative} by user"));
}

#[test]
fn the_status_the_dashboard_and_the_metrics_show_the_database_and_its_mail() {
    // No other test installs a recorder. Their nodes also write to this one, so only names are checked.
    let runtime = Runtime::new().unwrap();
    let probes = runtime.block_on(Probes::listen("127.0.0.1:0")).unwrap();
    let cluster = Cluster::start();
    let titles = ["order have 43 dead letters.", "invoice have mail, and no node runs them."];
    let status = cluster.until("status --check", &["3: ", titles[0], titles[1]]);
    assert_eq!(titles.map(|it| status.matches(it).count()), [1, 1], "{status}");
    cluster.until("durable", &["\ninvoice not run 0 0 6", " min no node"]);
    cluster.until("why order", &["`umbel durable dead order`", "\norder running 64 43"]);

    cluster.database.follow(&Cursor::default(), Some("no such table\x1b"));
    let stopped = "The projection sales of order has stopped.";
    let status = cluster.until("status", &[stopped, "sales reports that no such table\\u{1b}."]);
    assert_eq!(status.matches(stopped).count(), 1, "{status}");
    cluster.until("durable", &["\nsales order stopped 0 – no such table"]);

    let (_running, url) = cluster.dashboard();
    let (address, token) = url["http://".len()..].split_once("/?token=").unwrap();
    let headers = ["host: localhost", &format!("authorization: Bearer {token}")];
    let page = |view: &str| http(address, &format!("GET /{view}"), (&headers, ""));
    until_text(&[r#"href="./dead?name=order""#, "not run", "no such table"], || page("durable"));
    until_text(&["Discard all", "Next page", "card-"], || page("dead?name=order"));
    let form = "change=discard&name=order&confirm=order";
    assert!(http(address, "POST /change", (&headers, form)).starts_with("400"));
    assert_eq!(cluster.dead(), LETTERS);

    let read =
        |path| std::fs::read_to_string(format!("{}/{path}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let names = |text: &str| -> BTreeSet<String> {
        let words = text.split(|it: char| !it.is_alphanumeric() && it != '_');
        let words = words
            .map(|it| ["_bucket", "_sum", "_count"].into_iter().fold(it, str::trim_end_matches));
        words.filter(|it| it.starts_with("umbel_durable_")).map(str::to_owned).collect()
    };
    let (manual, address) =
        (names(&read("../../docs/reference/metrics.md")), probes.address().unwrap());
    until(|| match names(&http(&address.to_string(), "GET /metrics", (&[], ""))) {
        served if served == manual => Ok(()),
        served => Err(format!("{served:?} are served, and the manual has {manual:?}")),
    });
    assert!(names(&read("deploy/alerts.yaml")).is_subset(&manual));

    cluster.database.set(Some(Fault::Down));
    let cause = "the database is unavailable: connection refused";
    cluster.until("durable dead order", &["2: ", "cannot list the dead letters", cause]);
    cluster.until("durable retry order --all --yes order", &["2: ", "nothing was changed", cause]);
    cluster.until("why database", &["The calls of a have", "The calls of b have", "no database"]);
    let status = cluster.until("status", &["have waited for their database for", cause]);
    assert_eq!(status.matches("waited for their database").count(), 1, "{status}");
}

#[test]
fn in_a_browser_dead_letters_are_accessible_and_can_be_discarded() {
    let Some(modules) = std::env::var_os("TEST_BROWSER_MODULES") else {
        return umbel_testkit::skip("browser", "run .ci/console");
    };
    let cluster = Cluster::start();
    let (_running, url) = cluster.dashboard();
    let mut browser = Command::new("node");
    browser.args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser.cjs"), &url, "durable"]);
    assert!(browser.env("NODE_PATH", &modules).status().unwrap().success());
    assert_eq!(cluster.dead(), LETTERS - 1);
}

#[test]
fn a_development_node_allows_all_that_concerns_dead_letters() {
    let directory = TempDir::new().unwrap();
    let config = file(directory.path(), "a.toml", "dev = true\nname = 'a'");
    let command = |arguments: &[&str]| {
        let mut command = umbel(arguments);
        command.env("UMBEL_RUN_DIR", directory.path().join("run"));
        command.env("UMBEL_STATE_DIR", directory.path().join("state"));
        command
    };
    let _node = Running::start(command(&["node", "--config", config.to_str().unwrap()]));
    let allows = r#""allows":["leave","restart","dead_letters","messages"]"#;
    until_text(&[allows], || stdout(&run(command(&["members", "--json"]))));
    assert!(stdout(&run(command(&["durable"]))).starts_with("No durable actors"));
}

#[test]
fn a_projection_is_current_only_if_a_recent_survey_found_no_old_event() {
    let directory = TempDir::new().unwrap();
    let socket = directory.path().join("a.sock");
    let listener = UnixListener::bind(&socket).unwrap();
    let cases = [(900, 200, "current"), (900, 44_000, "behind"), (24_000, 200, "unknown")];
    std::thread::spawn(move || {
        for (ago, late, _) in cases {
            let mut answer = <umbel_cluster::observe::schema::Answer>::default();
            let kind = serde_json::json!({
                "name": "order", "surveyed_ms_ago": ago, "projections": [{"name": "sales", "late_ms": late}],
            });
            answer.data.durable.push(serde_json::from_value(kind).unwrap());
            (answer.v, answer.kind) = (1, "durable".to_owned());
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).skip_until(b'\n').unwrap();
            writeln!(stream, "{}", serde_json::to_string(&answer).unwrap()).unwrap();
        }
    });
    for (_, _, state) in cases {
        let mut command = umbel(&["durable"]);
        command.arg("--socket").arg(&socket);
        let text = stdout(&run(command));
        assert!(text.lines().any(|it| it.starts_with("sales") && it.contains(state)), "{text}");
    }
}

#[test]
fn the_check_of_the_status_fails_while_a_node_has_shards_and_no_worker() {
    let (runtime, directory) = (Runtime::new().unwrap(), TempDir::new().unwrap());
    let (node, _owned, orders) = runtime.block_on(async {
        let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
        let node = Node::builder().transport(MemoryNetwork::new().transport(identity));
        let observe = Observe::new().allow(Permission::Restart);
        let observe = observe.socket_in(directory.path().join("run"));
        let node = node.listen("a").observe(observe).start().await.unwrap();
        let disk = Arc::new(DirStorage::open(directory.path().join("a")).await.unwrap());
        let owned = Ownership::builder(&node).voters(["a"]).storage(disk).start_within(DEADLINE);
        let owned = owned.lease(Duration::from_secs(60)).start().await.unwrap();
        let durables = Durables::start(&owned, Database::default()).await.unwrap();
        (node, owned, durables.run::<Order>().await.unwrap().within(DEADLINE))
    });
    let trees = node.system().trees(usize::MAX).0;
    let cluster =
        Cluster { orders, nodes: vec![node], database: Database::default(), runtime, directory };
    let open_all = || {
        for key in 0..100 {
            let order = cluster.orders.get(key.to_string());
            cluster.runtime.block_on(order.open().into_future()).unwrap();
        }
    };
    open_all();
    cluster.until("status --check", &["0: "]);

    let tree = trees.iter().find(|it| it.name() == "durable/order").unwrap();
    cluster.runtime.block_on(tree.terminate_child("durable/order/worker")).unwrap();
    cluster.until("status --check", &["3: ", "Shards of the durable actors order have no holder."]);

    let worker = "durable/order/durable/order/worker";
    cluster.until(&format!("restart {worker} --yes {worker}"), &["was restarted"]);
    open_all();
    cluster.until("status --check", &["0: "]);
}
