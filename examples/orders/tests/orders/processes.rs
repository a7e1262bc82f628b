//! The program as its README runs it, with a process that is killed while customers order.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use reqwest::{Client, StatusCode};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{sleep, timeout};
use umbel::database::{Database, sqlx};

use crate::postgres::with_database;

/// Maximum time of a test. It is far longer than one needs, to catch a shop that hangs.
const TIMEOUT: Duration = Duration::from_secs(180);

const CUSTOMERS: usize = 8;
const ORDERS_EACH: usize = 4;
const ORDERS: usize = CUSTOMERS * ORDERS_EACH;

/// A run of the program. Dropping it kills all its processes.
struct Program {
    child: Child,
    output: Lines<BufReader<ChildStdout>>,
    /// The id and the URL of each process that serves, by its name.
    servers: BTreeMap<String, (Pid, String)>,
}

impl Program {
    async fn start(directory: &Path, arguments: &[&str], processes: usize) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_orders"));
        command.arg("--port=0").args(arguments).current_dir(directory);
        command.env("UMBEL_STATE_DIR", directory).env("UMBEL_RUN_DIR", directory.join("run"));
        command.env("RUST_LOG", "error").env_remove("ORDERS_DATABASE").env_remove("DATABASE_URL");
        command.env("UMBEL_RUNTIME_APP__SHUTDOWN_WITHIN", "110s");
        let mut child = command.stdout(Stdio::piped()).process_group(0).spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut program = Self { child, output, servers: BTreeMap::new() };
        while program.servers.len() < processes {
            let line = program.output.next_line().await.unwrap().expect("the program has ended");
            if let [name, "is", "process", id, .., url] = line.split(' ').collect::<Vec<_>>()[..] {
                let id = Pid::from_raw(id.trim_end_matches(',').parse().unwrap()).unwrap();
                program.servers.insert(name.into(), (id, url.into()));
            }
        }
        program
    }

    /// Sends SIGTERM to the first process, and expects all to end.
    async fn stop(mut self) {
        let id = Pid::from_raw(self.child.id().unwrap().cast_signed()).unwrap();
        kill_process(id, Signal::TERM).unwrap();
        // The processes share this pipe, so it is open until the last one has ended.
        while self.output.next_line().await.unwrap().is_some() {}
        assert!(self.child.wait().await.unwrap().success());
    }

    fn urls(&self) -> Vec<String> {
        self.servers.values().map(|(_, url)| url.clone()).collect()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// The customers of a shop. They repeat each request at the next server until one answers.
struct Customers {
    client: Client,
    /// The servers that run. Another program may take the port of a killed one.
    urls: Mutex<Vec<String>>,
    requests: AtomicUsize,
    payments: AtomicUsize,
}

impl Customers {
    fn of(program: &Program) -> Self {
        let urls = Mutex::new(program.urls());
        let client = Client::builder().no_proxy().build().unwrap();
        Self { client, urls, requests: 0.into(), payments: 0.into() }
    }

    async fn request(&self, path: &str, post: Option<(&str, &Value)>) -> (StatusCode, Value) {
        loop {
            match self.attempt(path, post).await {
                Some(answer) if !answer.0.is_server_error() => return answer,
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }

    async fn attempt(
        &self,
        path: &str,
        post: Option<(&str, &Value)>,
    ) -> Option<(StatusCode, Value)> {
        let (urls, number) =
            (self.urls.lock().clone(), self.requests.fetch_add(1, Ordering::Relaxed));
        let url = format!("{}/{path}", urls[number.checked_rem(urls.len())?]);
        let request = match post {
            Some((key, body)) => self.client.post(url).header("Idempotency-Key", key).json(body),
            None => self.client.get(url),
        };
        let response = request.send().await.ok()?;
        Some((response.status(), response.json().await.ok()?))
    }

    /// Sends a request twice, and expects the same success.
    async fn post(&self, path: &str, key: &str, body: Value) {
        let answer = self.request(path, Some((key, &body))).await;
        assert_eq!(answer.0, StatusCode::OK, "{path}: {}", answer.1);
        assert_eq!(self.request(path, Some((key, &body))).await, answer);
    }

    async fn until(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        loop {
            let (status, body) = self.request(path, None).await;
            assert_eq!(status, StatusCode::OK, "{path}: {body}");
            if holds(&body) {
                return body;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn buy(&self, customer: usize) {
        for round in 0..ORDERS_EACH {
            let order = format!("orders/{customer}-{round}");
            self.post(&order, "place", json!({"item": "tea", "quantity": 2})).await;
            self.until(&order, |it| it["status"] == "unpaid").await;
            self.post(&format!("{order}/payments"), "pay", json!({"card": "visa"})).await;
            self.payments.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Buys tea, runs `kill` after a quarter of the payments, and compares all books.
    async fn buy_during(&self, kill: impl Future<Output = ()>, database: &str) {
        self.post("stock/tea/deliveries", "first", json!({"quantity": 100, "cents": 250})).await;
        let kill = async {
            while self.payments.load(Ordering::Relaxed) < ORDERS / 4 {
                sleep(Duration::from_millis(1)).await;
            }
            kill.await;
        };
        join(kill, join_all((0..CUSTOMERS).map(|customer| self.buy(customer)))).await;

        let (pieces, cents) = (ORDERS * 2, ORDERS * 500);
        let stock = self.until("stock/tea", |it| it["sold"].as_u64() >= Some(pieces as u64)).await;
        assert_eq!(
            stock,
            json!({"cents": 250, "available": 100 - pieces, "reserved": 0, "sold": pieces})
        );
        let report =
            self.until("report", |it| it[0]["orders"].as_u64() >= Some(ORDERS as u64)).await;
        let paid = json!({"item": "tea", "status": "paid", "orders": ORDERS, "pieces": pieces, "cents": cents});
        assert_eq!(report, json!([paid]));
        let reordered = self.until("reorders/tea", |it| it.as_u64() >= Some(pieces as u64)).await;
        assert_eq!(reordered, pieces);

        let database = Database::open(database).await.unwrap();
        let charges = sqlx::query_scalar("SELECT cents - refunded FROM provider_charge");
        let charges: Vec<i64> = charges.fetch_all(database.pool()).await.unwrap();
        assert_eq!(charges, [500; ORDERS]);
        database.close().await.unwrap();
    }
}

#[tokio::test]
async fn when_the_process_on_sqlite_is_killed_its_next_start_completes_each_order_once() {
    let directory = tempfile::tempdir().unwrap();
    let test = async {
        let mut program = Program::start(directory.path(), &[], 1).await;
        let customers = Customers::of(&program);
        let restart = async {
            customers.urls.lock().clear();
            program.child.kill().await.unwrap();
            program = Program::start(directory.path(), &[], 1).await;
            *customers.urls.lock() = program.urls();
        };
        let database = format!("sqlite:{}", directory.path().join("orders.db").display());
        customers.buy_during(restart, &database).await;

        let (card, other) = (json!({"card": "visa"}), json!({"item": "tea", "quantity": 3}));
        let status = async |path, post| customers.request(path, post).await.0.as_u16();
        assert_eq!(status("orders/0-0/payments", Some(("again", &card))).await, 409);
        assert_eq!(status("orders/0-0", Some(("place", &other))).await, 422);
        assert_eq!(status("orders/none", None).await, 404);
        program.stop().await;
    };
    timeout(TIMEOUT, test).await.unwrap();
}

#[tokio::test]
async fn when_one_of_three_nodes_on_postgres_is_killed_the_others_complete_each_order_once() {
    let directory = tempfile::tempdir().unwrap();
    let test = async |url: &str| {
        let program = Program::start(directory.path(), &["--database", url], 3).await;
        let customers = Customers::of(&program);
        let kill = async {
            let (id, url) = &program.servers["orders-1"];
            customers.urls.lock().retain(|it| it != url);
            kill_process(*id, Signal::KILL).unwrap();
        };
        customers.buy_during(kill, url).await;
        program.stop().await;
    };
    with_database(async |url| timeout(TIMEOUT, test(url)).await.unwrap()).await;
}
