//! The shop in production, under `wrk` behind HAProxy, while its processes restart and its modules are reloaded.

use std::env;

use reqwest::RequestBuilder;
use rustix::process::Signal;
use serde_json::{Value, json};
use umbel::database::{Database, sqlx};
use umbel_testkit::site::{LONG, Site, TOKEN, has_own_network, stop};
use umbel_testkit::{size, skip, until};

use crate::postgres::with_database;

const CUSTOMERS: usize = 8;
const DELIVERIES: usize = 10;
const PIECES_EACH: usize = 60_000;
const MODULES: [&str; 5] = ["shop", "provider", "report", "purchasing", "storefront"];
const SHOP: &str = "http://127.0.0.1:8080/shop";
const PROGRAM: &[&str] = &[env!("CARGO_BIN_EXE_orders")];

struct Shop {
    site: Site,
}

impl Shop {
    fn new(postgres: Option<&str>) -> Self {
        let site = Site::new("orders", postgres);
        site.write("customer.lua", include_str!("rolling/customer.lua"));
        Self { site }
    }

    fn count(&self, file: &str) -> usize {
        self.site.read(file).lines().count()
    }

    async fn get(&self, path: &str) -> Value {
        send(self.site.http.get(format!("{SHOP}/{path}"))).await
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
        let database = Database::open(&self.site.database).await.unwrap();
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
        let mut nodes = self.site.start_all(PROGRAM).await;
        let _proxy = self.site.start_proxy().await;
        for key in 0..DELIVERIES {
            let delivery = self
                .site
                .http
                .post(format!("{SHOP}/stock/tea/deliveries"))
                .header("Idempotency-Key", key);
            send(delivery.json(&json!({"quantity": PIECES_EACH, "cents": 250}))).await;
        }
        let arguments =
            format!("-t{CUSTOMERS} -c{CUSTOMERS} -d2h --timeout 60s -s customer.lua {SHOP}");
        let mut wrk =
            self.site.command("wrk", "wrk.log").args(arguments.split(' ')).spawn().unwrap();

        for _ in 0..size(2, 20) {
            for (number, node) in nodes.iter_mut().enumerate() {
                self.sell().await;
                stop(node, Signal::TERM).await;
                *node = self.site.start(number, PROGRAM).await;
            }
            for number in 0..self.site.processes {
                self.sell().await;
                for module in MODULES {
                    let url = format!("http://127.0.0.1:820{number}/modules/{module}/reload");
                    send(self.site.http.post(url).bearer_auth(TOKEN)).await;
                }
            }
        }

        self.site.write("stop", "");
        until(LONG, "all customers stop", async || self.count("stopped") == CUSTOMERS).await;
        stop(&mut wrk, Signal::INT).await;
        let summary = self.site.read("wrk.log");
        println!("{summary}{} orders", self.count("paid"));
        self.compare_books().await;
        assert_eq!(self.count("failed"), 0, "requests have failed");
        assert!(summary.contains("requests in") && !summary.contains("Socket errors"));
        for node in &mut nodes {
            stop(node, Signal::TERM).await;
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

#[tokio::test]
async fn when_one_process_on_sqlite_restarts_and_reloads_no_request_fails_and_the_books_agree() {
    if has_own_network(&[]).await {
        Shop::new(None).restart_and_reload_under_load().await;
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
    if has_own_network(&[]).await {
        with_database(async |url| Shop::new(Some(url)).restart_and_reload_under_load().await).await;
    }
}
