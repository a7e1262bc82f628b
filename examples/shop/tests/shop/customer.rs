//! A running shop, seen through its HTTP API.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Duration;

use reqwest::{Client, StatusCode};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::timeout;

/// Maximum time of each wait. It is far longer than any of them needs, to catch a shop that hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running shop: its launcher, and the addresses of its modules.
pub(crate) struct Shop {
    launcher: Child,
    output: Lines<BufReader<ChildStdout>>,
    /// The HTTP address of each module, and the id of its process.
    pub(crate) modules: BTreeMap<String, (SocketAddr, u32)>,
    /// The address of the admin API for each module.
    pub(crate) admin: BTreeMap<String, SocketAddr>,
    pub(crate) client: Client,
}

impl Shop {
    pub(crate) async fn open(layout: &str, arguments: &[&str]) -> Self {
        Self::open_with(layout, arguments, &[]).await
    }

    pub(crate) async fn open_with(
        layout: &str,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let mut launcher = Command::new(env!("CARGO_BIN_EXE_shop"))
            .args(["--json", "--layout", layout])
            .args(arguments)
            // The shop must not write to the user's state directory: with this value it would fail.
            .env("UMBEL_STATE_DIR", "/dev/null/nowhere")
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let output = BufReader::new(launcher.stdout.take().unwrap()).lines();
        let (modules, admin) = (BTreeMap::new(), BTreeMap::new());
        let mut shop = Self { launcher, output, modules, admin, client: Client::new() };
        while shop.event().await["event"] != "ready" {}
        shop.until_linked().await;
        shop
    }

    /// Waits until orders reach the catalog and the payments. A process is up before it has its links.
    async fn until_linked(&self) {
        // The item is in stock, but too dear. So this order changes nothing.
        let (status, order) = self.order(&json!({ "sku": "samovar", "customer": "Eve" })).await;
        if status != StatusCode::CONFLICT {
            let path = format!("/ordering/orders/{}", order["id"].as_str().unwrap());
            self.until(&path, |_, order| order["status"] == "refused").await;
        }
    }

    /// Returns the next event that the launcher prints.
    pub(crate) async fn event(&mut self) -> Value {
        let line = timeout(TIMEOUT, self.output.next_line())
            .await
            .expect("the launcher prints an event in time");
        let line = line.unwrap().expect("the launcher is running");
        let event: Value = serde_json::from_str(&line).unwrap();
        if event["event"] == "up" {
            let http: SocketAddr = event["http"].as_str().unwrap().parse().unwrap();
            let pid = u32::try_from(event["pid"].as_u64().unwrap()).unwrap();
            for module in event["modules"].as_array().unwrap() {
                let module = module.as_str().unwrap().to_owned();
                if let Some(admin) = event["admin"].as_str() {
                    self.admin.insert(module.clone(), admin.parse().unwrap());
                }
                self.modules.insert(module, (http, pid));
            }
        }
        event
    }

    pub(crate) fn url(&self, path: &str) -> String {
        let module = path.split('/').nth(1).unwrap();
        format!("http://{}{path}", self.modules[module].0)
    }

    pub(crate) async fn get(&self, path: &str) -> (StatusCode, Value) {
        let answer = self.client.get(self.url(path)).send().await.unwrap();
        (answer.status(), answer.json().await.unwrap())
    }

    pub(crate) async fn order(&self, wish: &Value) -> (StatusCode, Value) {
        let asked = self.client.post(self.url("/ordering/orders")).json(wish);
        let answer = asked.send().await.unwrap();
        (answer.status(), answer.json().await.unwrap())
    }

    /// Repeats a request until the answer satisfies `wanted`. Ignores failed connections.
    pub(crate) async fn until(
        &self,
        path: &str,
        wanted: impl Fn(StatusCode, &Value) -> bool,
    ) -> Value {
        let asking = async {
            loop {
                if let Ok(answer) = self.client.get(self.url(path)).send().await {
                    let status = answer.status();
                    let answer = answer.json().await.unwrap_or_default();
                    if wanted(status, &answer) {
                        return answer;
                    }
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(TIMEOUT, asking)
            .await
            .unwrap_or_else(|_| panic!("{path}: no answer as expected within {TIMEOUT:?}"))
    }

    /// Waits until an order is placed and paid, and its customer is notified.
    pub(crate) async fn fulfilled(&self, order: &str) {
        let placed = |status, order: &Value| {
            assert!(order["status"] != "refused", "{order}");
            status == StatusCode::OK && order["status"] == "placed"
        };
        self.until(&format!("/ordering/orders/{order}"), placed).await;
        let there = |status, _: &Value| status == StatusCode::OK;
        self.until(&format!("/payment/payments/{order}"), there).await;
        self.until(&format!("/notification/notifications/{order}"), there).await;
    }

    pub(crate) async fn stock(&self, sku: &str) -> i64 {
        let (status, item) = self.get(&format!("/catalog/items/{sku}")).await;
        assert_eq!(status, StatusCode::OK, "{item}");
        item["stock"].as_i64().unwrap()
    }

    /// Kills the process of a module with SIGKILL. It stays down until [`Shop::restart`].
    #[cfg(unix)]
    pub(crate) async fn kill(&mut self, module: &str) {
        let (address, pid) = self.modules[module];
        let pid = rustix::process::Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
        self.signal_launcher(rustix::process::Signal::STOP);
        rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
        let closed = async { while tokio::net::TcpStream::connect(address).await.is_ok() {} };
        timeout(TIMEOUT, closed).await.expect("a killed process closes its port");
    }

    /// Lets the launcher start the killed process again, and waits until that is up.
    #[cfg(unix)]
    pub(crate) async fn restart(&mut self) {
        self.signal_launcher(rustix::process::Signal::CONT);
        while self.event().await["event"] != "up" {}
        self.until_linked().await;
    }

    #[cfg(unix)]
    fn signal_launcher(&self, signal: rustix::process::Signal) {
        let pid = i32::try_from(self.launcher.id().unwrap()).unwrap();
        let launcher = rustix::process::Pid::from_raw(pid).unwrap();
        rustix::process::kill_process(launcher, signal).unwrap();
    }

    /// Stops the launcher with SIGTERM, and waits until it and all modules have stopped.
    #[cfg(unix)]
    pub(crate) async fn close(mut self) {
        self.signal_launcher(rustix::process::Signal::TERM);
        let status = timeout(TIMEOUT, self.launcher.wait()).await.unwrap().unwrap();
        assert!(status.success(), "{status}");
        for (module, (address, _)) in &self.modules {
            let connected = tokio::net::TcpStream::connect(address).await;
            assert!(connected.is_err(), "{module} still accepts connections");
        }
    }
}
