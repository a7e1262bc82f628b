//! `umbel node` as Kubernetes, systemd and Prometheus use it.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{DEADLINE, Running, file, http, run, stderr, stdout, umbel, until_text};

struct Machine(TempDir);

impl Machine {
    fn umbel(&self, line: &str) -> Command {
        let mut command = umbel(&line.split(' ').collect::<Vec<_>>());
        command
            .current_dir(&self.0)
            .env("UMBEL_RUN_DIR", self.0.path().join("run"))
            .env("NOTIFY_SOCKET", self.0.path().join("notify"));
        command
    }

    /// Returns the process, its address, and that of its probes.
    fn node(&self, cluster: &str, name: &str, join: &[&str]) -> (Running, [String; 2]) {
        run(self.umbel(&format!("certs new-ca --cluster {cluster} --dir {cluster}")));
        run(self.umbel(&format!("certs issue --dir {cluster} --node {name} --out {name}")));
        // A secret has this mode in a pod with `fsGroup`.
        std::fs::set_permissions(
            self.0.path().join(format!("{name}/{name}-key.pem")),
            PermissionsExt::from_mode(0o440),
        )
        .unwrap();
        let config = format!(
            "listen = '127.0.0.1:0'\njoin = {join:?}\nlog = 'debug'\nlog_format = 'json'\n\
             certs = {{ certificate = '{name}.pem', key = '{name}-key.pem', authorities = 'ca.pem', revoked = '../{cluster}/revoked.pem' }}\n\
             observe = {{ listen = '127.0.0.1:0', allow = ['leave'] }}"
        );
        file(&self.0.path().join(name), "node.toml", config);
        let mut node =
            Running::start(self.umbel(&format!("node --json --config {name}/node.toml")));
        let addresses = ["started", "probes"].map(|event| {
            node.line(event).parse::<Value>().unwrap()["address"].as_str().unwrap().to_owned()
        });
        (node, addresses)
    }
}

fn probe(address: &str, path: &str, parts: &[&str]) -> String {
    until_text(parts, || http(address, &format!("GET {path}"), (&[], "")))
}

#[test]
fn readiness_follows_the_links_while_liveness_does_not_and_each_log_line_is_json() {
    let machine = Machine(TempDir::new().unwrap());
    let systemd = UnixDatagram::bind(machine.0.path().join("notify")).unwrap();
    systemd.set_read_timeout(Some(DEADLINE)).unwrap();
    let (a, [seed, a_probes]) = machine.node("shop", "a", &[]);
    for state in ["READY=1", "WATCHDOG=1"] {
        let mut datagram = [0; 64];
        let bytes = systemd.recv(&mut datagram).unwrap();
        assert_eq!(&datagram[..bytes], state.as_bytes());
    }
    probe(&a_probes, "/readyz", &["200 OK"]);
    let (mut b, [_, probes]) = machine.node("shop", "b", &[&seed]);
    probe(&probes, "/readyz", &["200 OK"]);
    probe(&probes, "/metrics", &["umbel_members{state=\"up\"} 2"]);
    // This node has no durable actors and no ownership. `durable` and `pods.py` check those metrics.
    let (alerts, _) = include_str!("../../deploy/alerts.yaml").split_once("umbel-durable").unwrap();
    let queries = [alerts, include_str!("../../deploy/grafana.json")].concat();
    for name in queries
        .split(|it: char| !it.is_ascii_lowercase() && it != '_')
        .filter(|it| it.starts_with("umbel_"))
    {
        probe(&probes, "/metrics", &[&format!("# TYPE {name} ")]);
    }
    a.signal(Signal::KILL);
    probe(&probes, "/readyz", &["503 Service"]);
    probe(&probes, "/healthz", &["200 OK"]);
    until_text(&["a is down"], || stdout(&run(machine.umbel("status"))));
    b.signal(Signal::TERM);
    assert!(b.wait().success());
    let log = b.all_gone();
    assert!(
        !log.is_empty() && log.lines().all(|line| line.parse::<Value>().unwrap()["node"] == "b")
    );
}

#[test]
fn among_two_clusters_one_is_chosen_and_its_node_leaves_without_a_trace() {
    let machine = Machine(TempDir::new().unwrap());
    let ((mut a, _), _other) = (machine.node("shop", "a", &[]), machine.node("bank", "b", &[]));
    until_text(&["several clusters", "a of shop", "b of bank"], || {
        stderr(&run(machine.umbel("status")))
    });
    until_text(&["a is leaving"], || stdout(&run(machine.umbel("leave a --yes a --node a"))));
    a.line("asked by an operator");
    assert!(a.wait().success());
    assert_eq!(machine.0.path().join("run").read_dir().unwrap().count(), 1);
}

#[test]
fn a_revoked_node_is_not_said_to_have_crashed() {
    let machine = Machine(TempDir::new().unwrap());
    let (mut a, [seed, _]) = machine.node("shop", "a", &[]);
    let _b = machine.node("shop", "b", &[&seed]);
    a.line("linked");
    run(machine.umbel("certs revoke --dir shop --node b"));
    a.signal(Signal::HUP);
    until_text(&["b is down", "closed on purpose", "Links of a are refused"], || {
        stdout(&run(machine.umbel("status --node a")))
    });
}
