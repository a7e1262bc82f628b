//! A cluster in this process with something to see in every view, and with awkward names.

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel_actors::__private::inspect::{View, ViewRow};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{ChildSpec, DeadLetter, DeadLetterReason, Message, Strategy, Supervisor};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Observe, Offer, Permission};

use crate::support::{Running, run, stderr, stdout, umbel, until_text};

/// Markup that must stay text.
pub(crate) const MARKUP: &str = "<img src=x onerror=alert(1)>\"'&";

const HOUR: Duration = Duration::from_secs(3600);

pub(crate) struct Shop {
    _runtime: Runtime,
    _view: Arc<dyn View>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) directory: TempDir,
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    Work,
    Hang,
    Fail(String),
}

struct Clerk;

impl Actor for Clerk {
    type Message = Job;

    async fn handle(&mut self, job: Job, _: &mut Context<Self>) -> ActorResult {
        match job {
            Job::Work => Ok(()),
            Job::Hang => std::future::pending().await,
            Job::Fail(why) => Err(why.into()),
        }
    }
}

impl View for Clerk {
    fn rows(&self, visit: &mut dyn FnMut(ViewRow)) {
        visit(ViewRow {
            name: awkward(1000),
            elsewhere: None,
            state: "running".into(),
            epoch: 7,
            reason: MARKUP.into(),
        });
    }
}

fn awkward(bytes: usize) -> String {
    format!("{MARKUP}\x1b[2J\n\u{202e}{}", "x".repeat(bytes))
}

impl Shop {
    /// Starts the nodes `a`, `b` and so on. Only `b` has actors, and allows restarts.
    pub(crate) fn start(nodes: usize) -> Self {
        let (runtime, directory, network) =
            (Runtime::new().unwrap(), TempDir::new().unwrap(), MemoryNetwork::new());
        let start = |name: char| {
            let mut config = NodeConfig::default();
            (config.peers.silence_max, config.peers.gossip_interval) =
                (HOUR, Duration::from_secs(1));
            let observe = Observe::new().socket_in(directory.path());
            let identity =
                Identity::new("shop".parse().unwrap(), name.to_string().parse().unwrap());
            let node = Node::builder()
                .transport(network.transport(identity))
                .listen(format!("{name}:1"))
                .join(["a:1"]);
            let node = node.config(config).version("1.4.2").role(if name < 'f' {
                "orders"
            } else {
                MARKUP
            });
            runtime
                .block_on(
                    node.observe(if name == 'b' {
                        observe.allow(Permission::Restart)
                    } else {
                        observe
                    })
                    .start(),
                )
                .unwrap()
        };
        let nodes: Vec<_> = ('a'..).take(nodes).map(start).collect();
        let view: Arc<dyn View> = Arc::new(Clerk);
        for kind in ["modules", "owned"] {
            nodes[1].system().publish_view(kind, Arc::downgrade(&view));
        }
        runtime.block_on(work(&nodes[0], &nodes[1]));
        let shop = Self { _runtime: runtime, _view: view, nodes, directory };
        shop.until(
            &["status"],
            &[
                &format!("All {} nodes are up", shop.nodes.len()),
                "invoices on b has been",
                "orders on b gives up",
            ],
        );
        shop
    }

    pub(crate) fn umbel(&self, arguments: &[&str]) -> Command {
        let mut command = umbel(arguments);
        command.env("UMBEL_RUN_DIR", self.directory.path());
        command
    }

    /// Repeats a command until its output or its error has all `parts`.
    pub(crate) fn until(&self, arguments: &[&str], parts: &[&str]) -> String {
        until_text(parts, || {
            let output = run(self.umbel(arguments));
            format!("{}{}", stdout(&output), stderr(&output))
        })
    }

    /// Starts a dashboard below a path, and returns its URL.
    pub(crate) fn dashboard(&self) -> (Running, String) {
        let arguments = [
            "dashboard",
            "--json",
            "--listen",
            "127.0.0.1:0",
            "--base-path",
            "/tools/umbel",
            "--allow-host",
            "ops.example",
        ];
        let mut running = Running::start(self.umbel(&arguments));
        let url = running.line("url").parse::<Value>().unwrap()["url"].as_str().unwrap().to_owned();
        (running, url)
    }
}

async fn work(a: &Node, b: &Node) {
    let (system, huge) = (b.system(), awkward(10_000_000));
    let own = system.clone();
    let clerk = move |name: &str| own.supervised(name, || Clerk);
    let below = clerk.clone();
    let orders = move || {
        Supervisor::new("orders", Strategy::OneForOne)
            .intensity(3, HOUR)
            .child(below("intake"))
            .child(below("pricing"))
            .child(below("invoices"))
    };
    let shop = Supervisor::new("shop", Strategy::RestForOne)
        .child(clerk("store"))
        .child(ChildSpec::supervisor("orders", orders))
        .child(clerk("mail"));
    let other =
        Supervisor::new("uploads", Strategy::OneForOne).intensity(9, HOUR).child(clerk(&huge));
    for tree in [shop, other] {
        system.supervise(tree).await.unwrap();
    }
    let actor = |name: &str| system.whereis::<Job>(name).unwrap();
    for (name, why) in [("pricing", "unknown currency"); 3].into_iter().chain([(&*huge, &*huge)]) {
        // The first message waits for the restart, so that the watch is on the new incarnation.
        assert!(actor(name).tell(Job::Work).await.is_ok());
        let end = actor(name).watch();
        assert!(actor(name).tell(Job::Fail(why.to_owned())).await.is_ok());
        end.await;
    }
    for name in ["invoices"; 400].into_iter().chain([&*huge; 2]) {
        assert!(actor(name).tell(Job::Hang).await.is_ok());
    }
    system.topic::<u8>(&huge).unwrap().publish(1);
    system.dead_letter(DeadLetter::new(huge, "Job", 1, DeadLetterReason::Timer(MARKUP)));
    b.register_with(MARKUP, &actor("intake"), Offer::new().tag(MARKUP)).await.unwrap();
    let a = a.clone();
    tokio::spawn(async move {
        let mut pace = tokio::time::interval(Duration::from_millis(50));
        loop {
            pace.tick().await;
            a.discover(MARKUP).iter().for_each(|intake| drop(intake.address.try_tell(Job::Work)));
        }
    });
}
