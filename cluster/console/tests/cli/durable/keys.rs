//! The commands for single actors.

use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel::System;
use umbel::durable::{Durables, Keys, MemoryStore, Which};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, Observe, Permission};

use super::Order;
use super::commands::HourAgo;
use crate::support::{DEADLINE, Running, http, run, stderr, stdout, umbel, until_text};

/// A node with 101 orders. That of `ada` is paused, and its payment has waited for an hour.
struct Shop {
    node: Node,
    _durables: Durables,
    store: MemoryStore,
    runtime: Runtime,
    directory: TempDir,
}

impl Shop {
    fn start(observe: Observe) -> Self {
        Self::with(observe, true)
    }

    /// Starts a node that neither runs nor calls the orders, and finds no mail to them.
    fn without_orders(observe: Observe) -> Self {
        Self::with(observe, false)
    }

    fn with(observe: Observe, runs_orders: bool) -> Self {
        let (runtime, directory) = (Runtime::new().unwrap(), TempDir::new().unwrap());
        let (node, durables, store) = runtime.block_on(async {
            let store = MemoryStore::new();
            let earlier = System::builder("earlier").clock(HourAgo).start();
            let durables = Durables::start(&earlier, store.clone()).await.unwrap();
            let orders = durables.run::<Order>().await.unwrap().within(DEADLINE);
            for key in (100..200).map(|it| it.to_string()).chain(["ada".into()]) {
                orders.get(key).open().await.unwrap();
            }
            orders.pause(Keys::One("ada")).await.unwrap();
            orders.get("ada").pay("card-7".to_owned()).tell().await.unwrap();
            if !runs_orders {
                orders.cancel("ada", Which::All).await.unwrap();
            }
            earlier.shutdown(DEADLINE).await;
            let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
            let node = Node::builder().transport(MemoryNetwork::new().transport(identity));
            let observe = observe.socket_in(directory.path().join("run"));
            let node = node.listen("a").observe(observe).start().await.unwrap();
            let durables = Durables::start(node.system(), store.clone()).await.unwrap();
            if runs_orders {
                durables.run::<Order>().await.unwrap();
            }
            (node, durables, store)
        });
        Self { node, _durables: durables, store, runtime, directory }
    }

    fn command(&self, line: &str) -> std::process::Command {
        let mut command = umbel(&line.split(' ').collect::<Vec<_>>());
        command.env("UMBEL_RUN_DIR", self.directory.path().join("run"));
        command.arg("--socket").arg(self.node.observer().unwrap().socket().unwrap());
        command
    }

    fn until(&self, line: &str, parts: &[&str]) -> String {
        until_text(parts, || {
            let output = run(self.command(line));
            format!("{}{}", stdout(&output), stderr(&output))
        })
    }
}

#[test]
fn without_permissions_an_actor_shows_no_values_and_takes_no_change() {
    let shop = Shop::start(Observe::new().allow(Permission::DeadLetters));
    for change in
        ["purge order ada", "cancel order ada --all", "resume order ada", "pause order --all"]
    {
        shop.until(&format!("durable {change} --yes order"), &["does not allow"]);
    }
    for (form, part) in [("", "hidden"), (" --json", r#""state":null"#)] {
        let text = shop.until(&format!("durable inspect order ada{form}"), &[part]);
        assert!(!text.contains("card-7") && !text.contains("is_open"), "{text}");
    }
}

#[test]
fn a_kind_that_no_node_runs_is_inspected_and_purged_and_a_misspelled_one_is_refused() {
    let shop =
        Shop::without_orders(Observe::new().allow(Permission::Durable).allow(Permission::States));
    shop.until("durable keys order --after=199", &["1 key of", "ada"]);
    shop.until("durable inspect order ada", &["is_open", "this key"]);
    shop.until("durable purge order ada --yes order", &["Purged the actor ada of order."]);
    shop.until("durable inspect order ada --json", &[r#""state_bytes":0"#, r#""is_paused":false"#]);
    shop.until("durable inspect order 100", &["is_open"]);
    for line in ["keys ordr", "inspect ordr 100", "purge ordr 100 --yes ordr"] {
        shop.until(&format!("durable {line}"), &["knows no durable actors \"ordr\""]);
    }
}

#[test]
fn a_holder_that_the_node_does_not_know_keeps_nothing_of_a_cancelled_or_purged_actor() {
    let shop = Shop::without_orders(Observe::new().allow(Permission::Durable));
    let (_system, orders) = shop.runtime.block_on(async {
        let system = System::new("outsider");
        let durables = Durables::start(&system, shop.store.clone()).await.unwrap();
        let orders = durables.run::<Order>().await.unwrap().within(DEADLINE);
        assert!(orders.get("ada").pay("card-8".to_owned()).await.is_ok());
        orders.get("ada").pay("card-9".to_owned()).tell().await.unwrap();
        (system, orders)
    });
    shop.until("durable cancel order ada --all --yes order", &["Cancelled 1 message"]);
    shop.until("durable purge order ada --yes order", &["Purged the actor ada of order"]);
    let payments = shop.runtime.block_on(async { orders.get("ada").payments().once("1").await });
    assert_eq!(payments.unwrap(), 0);
}

#[test]
fn the_dashboard_does_not_take_the_escapes_of_a_key_for_the_key() {
    let shop = Shop::start(Observe::new().allow(Permission::Durable));
    shop.until("durable pause order a\nb --yes order", &["Paused"]);
    let mut dashboard = Running::start(shop.command("dashboard --json --listen 127.0.0.1:0"));
    let line: serde_json::Value = dashboard.line("url").parse().unwrap();
    let url = &line["url"].as_str().unwrap()["http://".len()..];
    let (address, token) = url.split_once("/?token=").unwrap();
    let headers = ["host: localhost", &format!("authorization: Bearer {token}")];
    let page = |view: &str| http(address, &format!("GET /{view}"), (&headers, ""));
    let pauses = until_text(&[r"a\nb"], || page("durable"));
    assert!(!pauses.contains("key=a%5Cnb"), "{pauses}");
    until_text(&[r#"name="key" value="a%0Ab""#], || page("inspect?name=order&key=a%0Ab"));
    let form = "change=resume_mail&name=order&key=a%250Ab&confirm=order";
    http(address, "POST /change", (&headers, form));
    shop.until("durable inspect order a\nb --json", &[r#""is_paused":false"#]);
}

#[test]
fn an_operator_finds_a_paused_actor_cancels_its_mail_and_purges_it() {
    let shop = Shop::start(
        Observe::new()
            .allow(Permission::Durable)
            .allow(Permission::States)
            .allow(Permission::Messages),
    );
    shop.until("durable", &["Some durable actors order are paused", "partly paused", "ada"]);
    shop.until("durable keys order", &["100 keys", "--after=199"]);
    shop.until("durable keys order --after=199", &["1 key of", "ada"]);
    shop.until("durable inspect order ada", &["is_open", "card-7", "this key"]);
    shop.until("durable pause order  --yes order", &["needs the `key`"]);
    shop.until("durable pause order --all --yes order", &["Paused the mail to all"]);
    shop.until("status", &["The durable actors order are paused"]);
    shop.until("durable resume order --all --yes order", &["Ended the pause"]);

    let mut dashboard = Running::start(shop.command("dashboard --json --listen 127.0.0.1:0"));
    let line: serde_json::Value = dashboard.line("url").parse().unwrap();
    let url = &line["url"].as_str().unwrap()["http://".len()..];
    let (address, token) = url.split_once("/?token=").unwrap();
    let headers = ["host: localhost", &format!("authorization: Bearer {token}")];
    let page = |view: &str| http(address, &format!("GET /{view}"), (&headers, ""));
    until_text(&["key=100", "Pause all", "Open a key"], || page("keys?name=order"));
    until_text(&["card-7", "Purge", "Resume"], || page("inspect?name=order&key=ada"));
    http(address, "POST /change", (&headers, "change=purge&name=order&key=100&confirm=order"));
    shop.until("durable inspect order 100", &["none is stored"]);

    shop.until("durable cancel order ada -5 --yes order", &["has no message -5"]);
    shop.until("durable cancel order ada --all --yes order", &["Cancelled 1 message"]);
    shop.until("durable purge order ada --yes order", &["Purged the actor ada of order."]);
    shop.until("durable inspect order ada --json", &[r#""state_bytes":0"#, r#""is_paused":false"#]);
}
