//! The shop in production, under `wrk` behind HAProxy, while its processes restart and its modules are reloaded.
//!
//! Each test has a network namespace with only loopback, so its ports are free.

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;
use std::{env, thread};

use reqwest::{Client, RequestBuilder};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use umbel::cluster::{Authority, IssueOptions, Overwrite};
use umbel::database::{Database, sqlx};
use umbel_testkit::{size, skip, until};

use crate::postgres::with_database;

/// Maximum time of one step.
const LONG: Duration = Duration::from_secs(120);

const CUSTOMERS: usize = 8;
const DELIVERIES: usize = 10;
const PIECES_EACH: usize = 60_000;
const MODULES: [&str; 5] = ["shop", "provider", "report", "purchasing", "storefront"];
const SHOP: &str = "http://127.0.0.1:8080/shop";
const TOKEN: &str = "the-token-of-this-test";

/// The folder and the database of one deployment. A failed test prints the ends of its logs.
struct Site {
    folder: TempDir,
    database: String,
    processes: usize,
    http: Client,
}

impl Site {
    /// Returns three processes on PostgreSQL, or else one on SQLite.
    fn new(postgres: Option<&str>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let sqlite = format!("sqlite:{}", folder.path().join("orders.db").display());
        let http =
            Client::builder().no_proxy().pool_max_idle_per_host(0).timeout(LONG).build().unwrap();
        let processes = if postgres.is_some() { 3 } else { 1 };
        let site =
            Self { folder, database: postgres.map_or(sqlite, String::from), processes, http };
        let authority =
            Authority::load_or_create(site.folder.path().join("ca"), "orders".parse().unwrap())
                .unwrap();
        let mut proxy = include_str!("rolling/haproxy.cfg").to_owned();
        for number in 0..processes {
            let node = format!("n{number}");
            let home = site.folder.path().join(&node);
            fs::create_dir(&home).unwrap();
            let mut settings = format!(
                "[http]\nlisten = '127.0.0.1:810{number}'\nshutdown_delay = '2s'\n\
                 admin = {{ listen = '127.0.0.1:820{number}', token = '{TOKEN}' }}\n"
            );
            if cfg!(debug_assertions) {
                // Beside other tests, a debug build needs more than the default time to finish its work.
                settings += "[app]\nshutdown_within = '110s'\n";
            }
            if processes > 1 {
                let issued = authority.issue(&node.parse().unwrap(), &IssueOptions::new()).unwrap();
                issued.save(home.join("certificates"), Overwrite::Refuse).unwrap();
                settings += &format!(
                    "[cluster]\ncertificates = 'certificates'\nnode = '{node}'\nlisten = '127.0.0.1:0'\n"
                );
            }
            fs::write(home.join("orders.toml"), settings).unwrap();
            proxy += &format!("    server {node} 127.0.0.1:810{number}\n");
        }
        site.write("haproxy.cfg", &proxy);
        site.write("hold.lua", include_str!("rolling/hold.lua"));
        site.write("customer.lua", include_str!("rolling/customer.lua"));
        site
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.path().join(file), text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    fn count(&self, file: &str) -> usize {
        self.read(file).lines().count()
    }

    fn command(&self, program: &str, log: &str) -> Command {
        let log =
            File::options().create(true).append(true).open(self.folder.path().join(log)).unwrap();
        let mut command = Command::new(program);
        command
            .current_dir(&self.folder)
            .kill_on_drop(true)
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        command
    }

    /// Starts a process of the shop, and waits until it is ready.
    async fn start(&self, number: usize) -> Child {
        let home = self.folder.path().join(format!("n{number}"));
        let mut command = self.command(env!("CARGO_BIN_EXE_orders"), &format!("n{number}.log"));
        command.current_dir(&home).env_clear().env("DATABASE_URL", &self.database);
        let mut child = command.env("UMBEL_RUN_DIR", home.join("run")).spawn().unwrap();
        until(LONG, "the process is ready", async || {
            assert_eq!(child.try_wait().unwrap(), None, "n{number} has not started");
            self.is_ready(&format!("810{number}")).await
        })
        .await;
        child
    }

    async fn is_ready(&self, port: &str) -> bool {
        let answer = self.http.get(format!("http://127.0.0.1:{port}/readyz")).send().await;
        answer.is_ok_and(|it| it.status().is_success())
    }

    async fn get(&self, path: &str) -> Value {
        send(self.http.get(format!("{SHOP}/{path}"))).await
    }

    /// Waits for further orders, so that the next step happens under load.
    async fn sell(&self) {
        let wanted = self.count("paid") + CUSTOMERS;
        until(LONG, "customers pay", async || self.count("paid") >= wanted).await;
    }

    /// Checks that each order has had each of its effects once.
    async fn compare_books(&self) {
        let orders = self.count("paid");
        let (pieces, cents) = (orders * 2, orders * 500);
        let database = Database::open(&self.database).await.unwrap();
        let numbers = async |sql: &'static str| -> Vec<i64> {
            sqlx::query_scalar(sql).fetch_all(database.pool()).await.unwrap()
        };
        until(LONG * size(1, 5), "all events and jobs are done", async || {
            self.get("reorders/tea").await.as_u64() >= Some(pieces as u64)
                && self.get("report").await[0]["orders"].as_u64() >= Some(orders as u64)
                && numbers("SELECT count(*) FROM umbel_mail").await == [0]
        })
        .await;
        let available = DELIVERIES * PIECES_EACH - pieces;
        assert_eq!(
            self.get("stock/tea").await,
            json!({"cents": 250, "available": available, "reserved": 0, "sold": pieces})
        );
        assert_eq!(
            self.get("report").await,
            json!([{"item": "tea", "status": "paid", "orders": orders, "pieces": pieces, "cents": cents}])
        );
        assert_eq!(self.get("reorders/tea").await, pieces);
        assert_eq!(
            numbers("SELECT cents - refunded FROM provider_charge").await,
            vec![500; orders]
        );
        database.close().await.unwrap();
    }

    async fn restart_and_reload_under_load(self) {
        let mut nodes = Vec::new();
        for number in 0..self.processes {
            nodes.push(self.start(number).await);
        }
        let _proxy = self
            .command("haproxy", "haproxy.log")
            .args(["-db", "-f", "haproxy.cfg"])
            .spawn()
            .unwrap();
        until(LONG, "the proxy is ready", async || self.is_ready("8080").await).await;
        for key in 0..DELIVERIES {
            let delivery = self
                .http
                .post(format!("{SHOP}/stock/tea/deliveries"))
                .header("Idempotency-Key", key);
            send(delivery.json(&json!({"quantity": PIECES_EACH, "cents": 250}))).await;
        }
        let arguments =
            format!("-t{CUSTOMERS} -c{CUSTOMERS} -d2h --timeout 60s -s customer.lua {SHOP}");
        let mut wrk = self.command("wrk", "wrk.log").args(arguments.split(' ')).spawn().unwrap();

        for _ in 0..size(2, 20) {
            for (number, node) in nodes.iter_mut().enumerate() {
                self.sell().await;
                stop(node, Signal::TERM).await;
                *node = self.start(number).await;
            }
            for number in 0..self.processes {
                self.sell().await;
                for module in MODULES {
                    let url = format!("http://127.0.0.1:820{number}/modules/{module}/reload");
                    send(self.http.post(url).bearer_auth(TOKEN)).await;
                }
            }
        }

        self.write("stop", "");
        until(LONG, "all customers stop", async || self.count("stopped") == CUSTOMERS).await;
        stop(&mut wrk, Signal::INT).await;
        let summary = self.read("wrk.log");
        println!("{summary}{} orders", self.count("paid"));
        self.compare_books().await;
        assert_eq!(self.count("failed"), 0, "requests have failed");
        assert!(summary.contains("requests in") && !summary.contains("Socket errors"));
        for node in &mut nodes {
            stop(node, Signal::TERM).await;
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if thread::panicking() {
            for log in ["n0.log", "n1.log", "n2.log", "haproxy.log", "wrk.log", "failed"] {
                let text = self.read(log);
                for line in text.lines().skip(text.lines().count().saturating_sub(20)) {
                    println!("{log}: {line}");
                }
            }
            self.folder.disable_cleanup(true);
            println!("the whole logs are in {}", self.folder.path().display());
        }
    }
}

/// Sends a request once, and expects a success.
async fn send(request: RequestBuilder) -> Value {
    let response = request.send().await.unwrap();
    assert!(
        response.status().is_success(),
        "{}: {:?}",
        response.url().clone(),
        response.text().await
    );
    response.json().await.unwrap()
}

/// Sends a signal, and expects a clean exit.
async fn stop(child: &mut Child, signal: Signal) {
    kill_process(Pid::from_raw(child.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
    let status = timeout(LONG, child.wait()).await.unwrap().unwrap();
    assert!(status.success(), "after {signal:?}, a process has ended with {status}");
}

/// Returns `true` in a namespace of the calling test. Outside, runs the test in one and returns `false`.
async fn has_own_network() -> bool {
    const INSIDE: &str = "TEST_OWN_NETWORK";
    const PREPARE: &str = r#"type haproxy wrk >/dev/null && ip link set lo up && exec "$@""#;
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        command.args(["--net", "sh", "-c", PREPARE, "sh"]).env(INSIDE, "1").stdout(Stdio::piped());
        command
    };
    if !unshare().arg("true").output().await.is_ok_and(|it| it.status.success()) {
        skip("proxy", "put haproxy, wrk and ip on the path, and allow `unshare --net`");
        return false;
    }
    let mut test = unshare();
    test.arg(env::current_exe().unwrap()).args([
        "--exact",
        thread::current().name().unwrap(),
        "--show-output",
    ]);
    let output = test.spawn().unwrap().wait_with_output().await.unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    print!("{report}");
    assert!(report.contains("test result: ok. 1 passed;"));
    false
}

#[tokio::test]
async fn when_one_process_on_sqlite_restarts_and_reloads_no_request_fails_and_the_books_agree() {
    if has_own_network().await {
        Site::new(None).restart_and_reload_under_load().await;
    }
}

#[tokio::test]
async fn when_three_nodes_on_postgres_restart_and_reload_no_request_fails_and_the_books_agree() {
    if cfg!(debug_assertions) {
        return skip("optimization", "add `--release`, as `.ci/long rolling` does");
    }
    if !env::var("TEST_POSTGRES_URL").is_ok_and(|url| url.contains("host=/")) {
        return skip("postgres", "set TEST_POSTGRES_URL to a Unix socket, with `host=/FOLDER`");
    }
    if has_own_network().await {
        with_database(async |url| Site::new(Some(url)).restart_and_reload_under_load().await).await;
    }
}
