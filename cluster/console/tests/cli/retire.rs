//! `umbel durable retire`.

use std::process::Output;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use umbel::System;
use umbel::durable::{Durables, Turn};
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row};
use umbel_durable::sql::SqlStore;
use umbel_testkit::postgres::Server;

use crate::support::{DEADLINE, run, stderr, stdout, umbel, until};

#[derive(Default, Serialize, Deserialize)]
struct Order(u64);

#[umbel::actor(durable, name = "order")]
impl Order {
    pub fn add(&mut self, turn: &mut Turn<Self>) -> u64 {
        self.0 += 1;
        turn.record(&self.0);
        self.0
    }
}

/// The rows of a removed kind `cart`, with more states than one step deletes, and of a removed subscription.
const REMOVED: &str = r#"
    WITH RECURSIVE s (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 2500)
    INSERT INTO umbel_state SELECT 'cart', CAST(i AS TEXT), 1, '0' FROM s;
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
    VALUES ('cart', 0, 0, 1, 1, 0, 'ada', '0', 3), ('events/billing/placed', 0, 0, 2, 1, 0, 'ada', '0', 3);
    INSERT INTO umbel_receipt VALUES ('cart', 'ada', '1', 0, 1, '0'), ('cart', '', '1', 0, 1, '0'),
        ('$umbel/events/billing/placed', '2', '1', 2, 1, 'null');
    INSERT INTO umbel_event VALUES ('cart', 0, 2, 1, 'ada', '7'), ('topic/placed', 0, 1, 1, 'ada', '7');
    INSERT INTO umbel_gap VALUES ('cart', 0, 1);
    INSERT INTO umbel_pause VALUES ('cart', 'ada');
    INSERT INTO umbel_cursor VALUES ('cart', 'sizes', '', 0, 1, NULL),
        ('topic/placed', 'events/billing/placed', '', 0, 1, NULL), ('topic/placed', 'events/mail/placed', '', 0, 1, NULL);
    INSERT INTO umbel_state VALUES
        ('$umbel/catalog/1', 'shop/kind/cart', 1, '{"name":{"kind":"cart"}}'),
        ('$umbel/catalog/1', 'shop/kind/order', 1, '{"name":{"kind":"order"}}'),
        ('$umbel/catalog/1', 'shop/projection/cart/sizes', 1, '{"name":{"projection":{"kind":"cart","name":"sizes"}}}'),
        ('$umbel/catalog/1', 'shop/projection/order/sales', 1, '{"name":{"projection":{"kind":"order","name":"sales"}}}'),
        ('$umbel/catalog/1', 'shop/subscription/billing/placed', 1,
            '{"name":{"subscription":{"module":"billing","topic":"placed"}}}')"#;

/// A database that has those rows.
struct Site {
    url: String,
    store: SqlStore,
    runtime: Runtime,
}

impl Site {
    fn new(url: String) -> Self {
        let runtime = Runtime::new().unwrap();
        let store = runtime.block_on(SqlStore::open(&url)).unwrap();
        runtime.block_on(async { store.database().pool().execute(REMOVED).await.unwrap() });
        Self { url, store, runtime }
    }

    fn retire(&self, line: &str) -> Output {
        let mut command = umbel(&["durable", "retire", &self.url]);
        command.args(line.split(' '));
        run(command)
    }

    fn assert_retired(&self, line: &str) {
        let output = self.retire(line);
        assert!(output.status.success() && stdout(&output).contains("Retired"), "{output:?}");
    }

    fn assert_refused(&self, line: &str, reason: &str) {
        let output = self.retire(line);
        assert!(output.status.code() == Some(2) && stderr(&output).contains(reason), "{output:?}");
    }

    /// Returns the values of a query, in order.
    fn texts(&self, query: &str) -> Vec<String> {
        let pool = self.store.database().pool();
        let rows = self.runtime.block_on(async { pool.fetch_all(AssertSqlSafe(query)).await });
        let mut texts: Vec<String> = rows.unwrap().iter().map(|it| it.get(0)).collect();
        texts.sort();
        texts
    }

    fn close(self) {
        let Self { store, runtime, .. } = self;
        runtime.block_on(async move { drop(store) });
    }
}

fn removed_names_go(site: Site) {
    site.assert_refused("kind cart", "confirm with --yes cart");
    site.assert_refused("kind crat --yes crat", "does not know the kind crat");
    site.assert_refused("projection cart size --yes size", "does not know the projection");
    site.assert_refused("kind $umbel/catalog/1 --yes $umbel/catalog/1", "does not know");
    site.assert_retired("kind cart --yes cart");
    site.assert_retired("subscription billing placed --yes billing");
    let rest = site.texts(
        "SELECT 'state ' || key FROM umbel_state WHERE kind IN ('cart', '$umbel/catalog/1')
        UNION ALL SELECT 'mail ' || kind FROM umbel_mail UNION ALL SELECT 'receipt ' || key FROM umbel_receipt
        UNION ALL SELECT 'event ' || kind FROM umbel_event UNION ALL SELECT 'gap ' || kind FROM umbel_gap
        UNION ALL SELECT 'pause ' || kind FROM umbel_pause UNION ALL SELECT 'cursor ' || name FROM umbel_cursor",
    );
    let others = [
        "cursor events/billing/placed",
        "cursor events/mail/placed",
        "event topic/placed",
        "receipt ",
        "state shop/kind/order",
        "state shop/projection/order/sales",
    ];
    assert_eq!(rest, others);
    site.close();
}

fn running_names_stay(site: Site) {
    let (system, orders) = site.runtime.block_on(async {
        let system = System::new("shop");
        let durables = Durables::start(&system, site.store.clone()).await.unwrap();
        let orders = durables.run::<Order>().await.unwrap().within(DEADLINE);
        orders.get("ada").add().await.unwrap();
        (system, orders)
    });
    let cursors = || site.texts("SELECT name FROM umbel_cursor WHERE kind = 'order'");
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let (store, runtime) = (site.store.clone(), site.runtime.handle().clone());
    let follower = std::thread::spawn(move || {
        runtime.block_on(async move {
            tokio::select! {
                why = store.follow::<Order>("sales", async |_, _| Ok(())) => panic!("{why}"),
                _ = stopped => {}
            }
        });
    });
    until(|| cursors().pop().ok_or_else(|| "the projection has no cursor".to_owned()));
    site.assert_refused("kind order --yes order", "a process still runs it");
    site.assert_refused("projection order sales --yes sales", "a process still runs it");
    assert_eq!(cursors(), ["sales"]);

    drop(stop);
    follower.join().unwrap();
    site.assert_retired("projection order sales --yes sales");
    assert!(cursors().is_empty());
    let entries = site.texts("SELECT key FROM umbel_state WHERE key LIKE 'shop/%order%'");
    assert_eq!(entries, ["shop/kind/order"]);
    site.runtime.block_on(async move {
        assert_eq!(orders.get("ada").add().once("2").await.unwrap(), 2);
        system.shutdown(DEADLINE).await;
    });
    site.close();
}

fn on_sqlite(check: fn(Site)) {
    let directory = TempDir::new().unwrap();
    check(Site::new(format!("sqlite:{}/shop.db", directory.path().display())));
}

fn on_postgres(check: fn(Site)) {
    let Some(server) = Server::start() else { return };
    check(Site::new(server.url("postgres").to_string()));
}

#[test]
fn on_sqlite_a_confirmed_retirement_deletes_only_the_rows_of_its_name() {
    on_sqlite(removed_names_go);
}

#[test]
fn on_postgres_a_confirmed_retirement_deletes_only_the_rows_of_its_name() {
    on_postgres(removed_names_go);
}

#[test]
fn on_sqlite_a_name_is_retired_only_after_it_has_stopped() {
    on_sqlite(running_names_stay);
}

#[test]
fn on_postgres_a_name_is_retired_only_after_it_has_stopped() {
    on_postgres(running_names_stay);
}
