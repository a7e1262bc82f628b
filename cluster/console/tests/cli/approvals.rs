//! `umbel approvals` and its page of the dashboard, against agents in this process.

use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel::agents::cluster_agents::ClusterAgents;
use umbel::agents::trail::Query;
use umbel::agents::{
    Action, Agent, Agents, AgentsConfig, Condition, FileSessions, Prompt, Sealing,
};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, NodeConfig, Observe, Permission};
use umbel_ownership::Ownership;
use umbel_testkit::agents::{Place, desk, has, lenient, obedient};

use crate::shop::MARKUP;
use crate::support::{DEADLINE, Running, http, run, stderr, stdout, umbel, until, until_text};

const PAY: &str = r#"pay {"cents": 4000}"#;

/// Commands go to `ops`. `a` has the sealed agents of a cluster, and `b` and `closed` have agents of their own.
/// Only `closed` does not allow approvals, and only `a` gives the console the role that `echo` needs.
struct Office {
    a: ClusterAgents,
    b: Agents,
    closed: Agents,
    places: Vec<Place>,
    nodes: Vec<Node>,
    _ownership: Ownership,
    runtime: Runtime,
    directory: TempDir,
}

impl Office {
    fn start() -> Self {
        let (runtime, directory) = (Runtime::new().unwrap(), TempDir::new().unwrap());
        let (network, mut nodes, mut places) = (MemoryNetwork::new(), Vec::new(), Vec::new());
        let (a, b, closed, _ownership) = runtime.block_on(async {
            for name in ["ops", "a", "b", "closed"] {
                let mut config = NodeConfig::default();
                config.peers.silence_max = Duration::from_secs(3600);
                let identity = Identity::new("shop".parse().unwrap(), name.parse().unwrap());
                let node = Node::builder().transport(network.transport(identity)).config(config);
                let allowed = ["a", "b"].contains(&name).then_some(Permission::Approvals);
                let observe = allowed.into_iter().fold(Observe::new(), Observe::allow);
                let observe = observe.socket_in(directory.path().join("run"));
                let node = node.listen(name).join(["ops"]).observe(observe).start().await.unwrap();
                places.push(Place { system: node.system().clone(), ..Place::new().await });
                nodes.push(node);
            }
            let builder = |place: &Place| {
                let manager = Condition::approval(Some("manager"));
                let builder = place.builder(obedient()).agent(desk());
                let builder = builder.agent(Agent::new("boss").delegates_to("desk"));
                builder.policy(lenient().require(Action::Call, "echo", manager))
            };
            let owned = Ownership::builder(&nodes[1]).voters(["a"]).start_within(DEADLINE);
            let owned = owned.lease(Duration::from_secs(60)).storage(places[1].storage.clone());
            let owned = owned.start().await.unwrap();
            let mut config = AgentsConfig::default();
            config.console_roles.insert("manager".into());
            let on_a = builder(&places[1])
                .config(config)
                .sealed(Sealing::new("a secret that protects only this test").unwrap())
                .sessions(FileSessions::new(places[1].storage.clone()).await.unwrap());
            (
                ClusterAgents::start(&nodes[1], &owned, on_a).await.unwrap(),
                builder(&places[2]).start().await.unwrap(),
                builder(&places[3]).start().await.unwrap(),
                owned,
            )
        });
        Self { a, b, closed, places, nodes, _ownership, runtime, directory }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = umbel(arguments);
        command.env("UMBEL_RUN_DIR", self.directory.path().join("run"));
        command.arg("--socket").arg(self.nodes[0].observer().unwrap().socket().unwrap());
        command
    }

    /// Repeats `umbel approvals` until its status and text have all `parts`. On a busy machine a node can miss
    /// an answer.
    fn approvals(&self, arguments: &[&str], parts: &[&str]) -> String {
        until_text(parts, || {
            let output = run(self.command(&[&["approvals"], arguments].concat()));
            format!("{}: {}{}", output.status.code().unwrap(), stdout(&output), stderr(&output))
        })
    }

    /// Begins a turn on `a`, and returns the id of its approval as the console shows it.
    fn hold(&self, (kind, key): (&str, &str), prompt: &str) -> String {
        let before = self.a.local().approvals();
        let agent = self.a.get(kind, key).unwrap();
        self.runtime.block_on(agent.send(Prompt::new(prompt).id("1"))).unwrap();
        let new = || self.a.local().approvals().into_iter().find(|it| !before.contains(it));
        until(|| new().ok_or("no approval".into())).id.replace('\u{202e}', r"\u{202e}")
    }

    /// Begins a turn of `desk/bob` outside of the cluster's agents, and returns the id of its approval.
    fn hold_at(&self, agents: &Agents, prompt: &str) -> String {
        let bob = agents.get("desk", "bob").unwrap();
        self.runtime.block_on(bob.begin(prompt)).unwrap().detach();
        until(|| agents.approvals().pop().ok_or("no approval".into())).id
    }

    fn answer(&self, (kind, key): (&str, &str)) -> String {
        let agent = self.a.get(kind, key).unwrap();
        self.runtime.block_on(agent.ask(Prompt::new("").id("1"))).unwrap().text
    }

    fn dashboard(&self) -> (Running, String) {
        let command = self.command(&["dashboard", "--json", "--listen", "127.0.0.1:0"]);
        let mut running = Running::start(command);
        let url = running.line("url").parse::<Value>().unwrap()["url"].as_str().unwrap().to_owned();
        (running, url)
    }
}

/// Returns a call whose arguments have markup, controls and hidden characters, and then `padding` bytes.
fn awkward(padding: usize) -> String {
    let text = format!("{MARKUP}\x1b[2J\n\u{9b}\u{202e}\u{200b}{}the end", "x".repeat(padding));
    format!("echo {}", json!({ "text": text, "times": 1 }))
}

#[test]
fn an_operator_grants_and_refuses_calls_on_other_nodes_and_the_trail_names_the_user() {
    let office = Office::start();
    let (ada, boss) = (("desk", "ada"), ("boss", "cy\u{202e}"));
    let delegated = format!("ask_desk {}", json!({ "task": awkward(0) }));
    let ids =
        [office.hold(ada, PAY), office.hold(boss, &delegated), office.hold_at(&office.b, PAY)];
    let [first, second, third] = ids.each_ref().map(String::as_str);
    office.approvals(&[], &["0: 3 open approvals", first, second, third, r#"{"cents":4000}"#]);
    office.approvals(&["desk/ada", "--json"], &[r#""data":[{"id":"desk/ada/"#, r#""node":"a""#]);

    office.approvals(&["grant", first], &["2: ", "confirm with --yes"]);
    office.approvals(&["grant", first, "--yes", second], &["2: ", "nothing was changed"]);
    office.approvals(&["grant", "desk/ada", "--yes", "desk/ada"], &["2: ", "nothing was decided"]);
    let long = "x".repeat(2049);
    office.approvals(&["refuse", first, "--yes", first, "--reason", &long], &["2: ", "2 KiB"]);
    assert_eq!(office.a.local().approvals().len(), 2);

    office.approvals(&["grant", first, "--yes", first], &["0: ", "was granted"]);
    assert_eq!(office.answer(ada), "paid 4000");
    office.approvals(&["grant", first, "--yes", first], &["2: ", "nothing was decided"]);
    let refusal = ["refuse", second, "--yes", second, "--reason", "Offer a voucher."];
    office.approvals(&refusal, &["0: ", "was refused"]);
    has(office.answer(boss), "Offer a voucher.");
    office.approvals(&["grant", third, "--yes", third], &["0: ", "was granted"]);
    until(|| (office.places[2].paid() == [4000]).then_some(()).ok_or("not paid".into()));

    let query = Query { action: Some("approval".into()), ..Query::default() };
    let records = office.runtime.block_on(office.a.trail().reader().find(&query)).unwrap();
    let user = format!("user {} on ops (console)", rustix::process::geteuid().as_raw());
    let decisions = Vec::from_iter(records.iter().map(|it| (&*it.entry.decision, &it.entry.by)));
    assert_eq!(decisions, [("granted", &user), ("refused", &user)]);
}

#[test]
fn without_the_permission_or_the_role_of_its_node_an_approval_stays_open() {
    let office = Office::start();
    let (hidden, shown) =
        (office.hold_at(&office.closed, PAY), office.hold_at(&office.b, &awkward(0)));
    let closed = r#"it has agents, but does not allow "approvals""#;
    assert!(!office.approvals(&[], &["0: 1 open approval", closed]).contains(&hidden));
    office.approvals(&["grant", &hidden, "--yes", &hidden], &["2: ", closed]);
    office.approvals(&[&shown], &["console_roles of b lacks the role manager"]);
    office.approvals(&["grant", &shown, "--yes", &shown], &["2: ", "add it to `console_roles`"]);
    assert_eq!([office.closed.approvals().len(), office.b.approvals().len()], [1, 1]);
}

#[test]
fn the_terminal_and_the_dashboard_show_all_arguments_of_one_call_and_escape_them() {
    let office = Office::start();
    let id = office.hold(("desk", "ada"), &awkward(60_000));
    let escaped = r"\u001b[2J\n\u{9b}\u{202e}\u{200b}";
    let text = office.approvals(&[&id], &["0: A call of echo waits", escaped, "the end"]);
    assert!(text.matches('x').count() >= 60_000 && !text.contains(['\x1b', '\u{9b}', '\u{202e}']));
    assert!(office.approvals(&[], &[&id, "…"]).len() < 1000);

    let (_running, url) = office.dashboard();
    let (address, token) = url["http://".len()..].split_once("/?token=").unwrap();
    let headers = [&*format!("host: {address}"), &*format!("authorization: Bearer {token}")];
    let get = |path: &str| http(address, &format!("GET /{path}"), (&headers, ""));
    let list = until_text(&[&id, "&#60;img"], || get("approvals"));
    let parts = ["Grant…", "Refuse…", escaped, "the end"];
    let page = until_text(&parts, || get(&format!("approvals?name={id}")));
    assert!(!list.contains("<img") && !page.contains("<img") && !list.contains("Grant"));
    let form = format!("change=refuse&name={id}&confirm={id}&reason=Too+long.");
    until_text(&["303"], || http(address, "POST /change", (&headers, &form))[..3].to_owned());
    has(office.answer(("desk", "ada")), "Too long.");
}

#[test]
fn in_a_browser_approvals_are_accessible_and_can_be_refused() {
    let Some(modules) = std::env::var_os("TEST_BROWSER_MODULES") else {
        return umbel_testkit::skip("browser", "run .ci/console");
    };
    let office = Office::start();
    office.hold(("desk", "ada"), &awkward(200));
    office.hold(("desk", "cy"), PAY);
    office.hold_at(&office.b, &awkward(0));
    office.approvals(&[], &["3 open approvals"]);
    let (_running, url) = office.dashboard();
    let mut browser = Command::new("node");
    browser.args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser.cjs"), &url, "agents"]);
    assert!(browser.env("NODE_PATH", &modules).status().unwrap().success());
    has(office.answer(("desk", "ada")), "Offer a voucher.");
}
