//! The commands for voters, entities and balancing, against nodes with real disks and sockets.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel_actors::Message;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::storage::DirStorage;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Observe, Permission};
use umbel_ownership::{Entity, EntityContext, EntityOptions, Ownership};

use crate::shop::MARKUP;
use crate::support::{DEADLINE, Running, http, run, stderr, stdout, umbel, until, until_text};

/// Nodes in this process. The commands reach them through `ops`, which has no ownership.
struct Cluster {
    runtime: Runtime,
    network: MemoryNetwork,
    directory: TempDir,
    allowed: Permission,
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Order {
    Add,
    Hang,
}

#[derive(Default)]
struct Cart;

impl Entity for Cart {
    type Key = String;
    type Message = Order;

    fn handle(&mut self, order: Order, context: &mut EntityContext<'_, Self>) {
        if let Order::Hang = order {
            context.wait(pending(), |_, (), _| {});
        }
    }
}

impl Actor for Cart {
    type Message = Order;

    async fn handle(&mut self, _: Order, _: &mut Context<Self>) -> ActorResult {
        Ok(())
    }
}

impl Cluster {
    fn new(allowed: Permission) -> Self {
        let (runtime, directory) = (Runtime::new().unwrap(), TempDir::new().unwrap());
        let cluster = Self { runtime, network: MemoryNetwork::new(), directory, allowed };
        cluster.runtime.block_on(cluster.node("ops", Observe::new()));
        cluster
    }

    async fn node(&self, name: &str, observe: Observe) -> Node {
        let mut config = NodeConfig::default();
        config.peers.silence_max = Duration::from_secs(3600);
        let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(self.network.transport(identity)).config(config);
        let node = node.listen(name).join(["ops"]);
        node.observe(observe.socket_in(self.path("run"))).start().await.unwrap()
    }

    /// Starts nodes with disks. Their lease outlasts any stall of a busy machine.
    fn start(&self, names: &[&str]) -> Vec<(Node, Ownership)> {
        let start = async |name: &&str| {
            let node = self.node(name, Observe::new().allow(self.allowed)).await;
            let disk = Arc::new(DirStorage::open(self.path(name)).await.unwrap());
            let owned = Ownership::builder(&node).voters(["a", "b", "c"]).storage(disk);
            let owned = owned.lease(Duration::from_secs(60)).start_within(DEADLINE);
            (node, owned.start().await.unwrap())
        };
        self.runtime.block_on(join_all(names.iter().map(start)))
    }

    fn crash(&self, node: &Node) {
        self.runtime.block_on(node.system().shutdown(Duration::ZERO));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut command = umbel(&line.split(' ').collect::<Vec<_>>());
        command.env("UMBEL_RUN_DIR", self.path("run")).current_dir(self.directory.path());
        command
    }

    /// Runs a command. Returns its status and its text, with single spaces between the columns.
    fn umbel(&self, line: &str) -> String {
        let output = run(self.command(line));
        let text = format!("{}{}", stdout(&output), stderr(&output));
        let words: Vec<_> = text.split(' ').filter(|it| !it.is_empty()).collect();
        format!("{}: {}", output.status.code().unwrap(), words.join(" "))
    }

    /// Repeats a command until its text has all `parts`.
    fn until(&self, line: &str, parts: &[&str]) -> String {
        until_text(parts, || self.umbel(line))
    }

    fn json(&self, line: &str) -> Value {
        stdout(&run(self.command(&format!("{line} --json")))).parse().unwrap()
    }
}

#[test]
fn voters_are_listed_and_changed_through_their_leader() {
    let cluster = Cluster::new(Permission::Voters);
    let nodes = cluster.start(&["a", "b", "c", "d"]);
    cluster.until("voters", &["0: 3 voters in shop.", "leader healthy", "d spare healthy", " ms"]);

    cluster.until("balancing pause --yes balancing", &["2: ", "does not allow \"balancing\""]);
    cluster.until("voters remove c", &["2: ", "confirm with --yes c"]);
    cluster.until("voters remove c --yes b", &["2: ", "nothing was changed"]);
    cluster.until("voters remove z --yes z", &["2: ", "neither a voter nor"]);
    cluster.until("voters lead d --yes d", &["2: ", "d is not a voter"]);

    cluster.until("voters lead b --yes b", &["0: b leads the voters."]);
    cluster.until("voters replace c d --yes c", &["0: d votes in place of c."]);
    cluster.until("voters", &["\nc removed", "3 voters"]);
    until_text(&[r#"["a", "b", "d"]"#], || {
        let mut voters: Vec<_> = nodes[0].1.voters().iter().map(ToString::to_string).collect();
        voters.sort();
        format!("{voters:?}")
    });
    cluster.until("voters remove d", &["2: ", "only 1 of the 3 voters will remain"]);
    assert!(!cluster.umbel("voters remove c").contains("will remain"));
    cluster.until("voters admit c --yes c", &["0: c can become a voter again."]);
    cluster.until("voters remove d --yes d", &["0: d no longer votes."]);
    cluster.until("voters --json", &[r#"{"node":"d","role":"removed""#, r#""log_bytes":"#]);
    Running::start(cluster.command("watch operator"))
        .line("c was asked to give its vote to d by user");
}

#[test]
fn a_stopped_survivor_recovers_the_quorum_with_higher_epochs() {
    let cluster = Cluster::new(Permission::Voters);
    let nodes = cluster.start(&["a", "b", "c"]);
    cluster.until("voters lead a --yes a", &["0: "]);
    cluster.crash(&nodes[2].0);
    cluster.until("status", &["The voter c is missing.", "One more failure of a voter ends"]);
    cluster.until("why voters", &["Do not restart a and b now.", "c voter away"]);

    let refused = cluster.umbel("voters recover a --yes a");
    assert!(refused.starts_with("2: ") && refused.contains("in use"), "{refused}");
    assert!(cluster.umbel("voters recover typo --yes a").contains("cannot read typo"));
    assert!(!cluster.path("typo").exists());

    nodes[..2].iter().for_each(|(node, _)| cluster.crash(node));
    drop(nodes);
    let facts = ["2: This is the disk of a in the cluster shop", "a, b and c", "--yes a"];
    cluster.until("voters recover a", &facts);
    let journal = || std::fs::read(cluster.path("a/ownership.journal")).unwrap();
    let before = journal();
    assert!(cluster.umbel("voters recover a --yes b").contains("nothing was changed"));
    assert!(before == journal());

    let floor = 1_u64 << 60;
    let done = cluster.umbel(&format!("voters recover a --yes a --epochs-above {floor}"));
    assert!(done.starts_with("0: ") && done.contains(&format!("above {floor}.")), "{done}");
    let (_node, owned) = &cluster.start(&["a"])[0];
    cluster.runtime.block_on(owned.claim("lock", Cart)).unwrap();
    cluster.until("voters", &["1 voter in shop.", "a leader healthy"]);
    until(|| match cluster.json("owned lock")["data"][0]["epoch"].as_u64() {
        Some(epoch) if epoch > floor => Ok(()),
        epoch => Err(format!("the epoch is {epoch:?}")),
    });
}

#[test]
fn a_hot_key_is_shown_as_text_in_every_view_of_its_entities() {
    let cluster = Cluster::new(Permission::Balancing);
    let nodes = cluster.start(&["a", "b", "c"]);
    let owned = &nodes[0].1;
    let hot = format!("{MARKUP}\x1b[2J\u{202e}{}", "x".repeat(900));
    cluster.runtime.block_on(async {
        owned.claim("carts/audit", Cart).await.unwrap();
        let options = EntityOptions::new().shards(4).workers(1).queue_capacity(4096);
        let carts = owned.entities_with::<Cart>("carts", options).await.unwrap();
        let orders = [Order::Hang].into_iter().chain((0..3000).map(|_| Order::Add));
        for (key, order) in orders.map(|it| (hot.clone(), it)).chain([("ada".into(), Order::Add)]) {
            assert!(carts.tell(key, order).await.is_ok());
        }
    });

    let rows = ["carts a 4 2 3,000 2 0 0 0", "carts \"<img src", "carts/audit a running"];
    let text = cluster.until("owned", &rows);
    assert!(!text.contains(['\x1b', '\u{202e}']) && text.len() < 3000, "{text}");
    assert!(!text.contains("carts/3"), "{text}");
    cluster.until("owned --all", &["carts/3 a running"]);
    cluster.until("owned carts/3", &["carts/3 a running"]);
    cluster.until("owned --json", &[r#"{"name":"carts/3","holder":"a","state":"running""#]);
    cluster.until("entities --json", &[r#""data":[{"name":"carts","node":"a","shards":4"#]);
    cluster.until("actors", &[" 3,000 "]);
    cluster.until("status", &["The entity \"<img src", "of carts on a has a long queue."]);
    cluster.until("why carts", &["holds 3,000 messages", "Hottest keys"]);

    let mut dashboard = Running::start(cluster.command("dashboard --json --listen 127.0.0.1:0"));
    let url: Value = dashboard.line("url").parse().unwrap();
    let (address, token) = url["url"].as_str().unwrap()[7..].split_once("/?token=").unwrap();
    let headers = [&*format!("host: {address}"), &*format!("authorization: Bearer {token}")];
    let page =
        until_text(&["Hottest keys", "&#60;img"], || http(address, "GET /owned", (&headers, "")));
    assert!(!page.contains("<img") && !page.contains("carts/3"));

    cluster.until("balancing pause", &["2: ", "confirm with --yes balancing"]);
    cluster.until("balancing pause --yes balancing", &["0: Balancing is paused"]);
    cluster.until("entities", &["Balancing is paused."]);
    until_text(&["true"], || owned.is_balancing_paused().to_string());
    cluster.until("balancing resume --yes balancing", &["0: Balancing is resumed."]);
    until_text(&["false"], || owned.is_balancing_paused().to_string());
    cluster.until("voters lead b --yes b", &["2: ", "does not allow \"voters\""]);
}
