//! Stored events and projections of modules, on SQLite and PostgreSQL.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tracing::{Instrument, info_span};
use umbel::App;
use umbel::actors::Traces;
use umbel::app::{Delivery, Publish, Register, StoredEvent};
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection, AssertSqlSafe};
use umbel::durable::{self, Options, Page, Store, Turn, Which};
use umbel::modules::{Dependents, Failure, Module, Registration};
use umbel::telemetry::{OpenTelemetryTraces, Telemetry};
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::fixture::{self, PATIENCE, SHORT_LEASE, stop};

const TABLES: &[Migration] =
    &[Migration::new(1, "done", "CREATE TABLE done (module TEXT, number BIGINT)")];

#[derive(Serialize, Deserialize)]
struct Placed {
    order: i64,
}

impl StoredEvent for Placed {
    const TOPIC: &str = "placed";
}

#[derive(Serialize, Deserialize)]
struct Keyed(String, f64, String);

impl StoredEvent for Keyed {
    const TOPIC: &str = "keyed";

    fn key(&self) -> Option<String> {
        Some(self.0.clone())
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Shop(i64);

#[umbel::actor(durable)]
impl Shop {
    pub fn place(&mut self, order: i64, turn: &mut Turn<Self>) -> Result<(), String> {
        turn.publish(Placed { order });
        if order < 0 { Err("refused".into()) } else { Ok(()) }
    }

    pub fn add(&mut self, step: i64, turn: &mut Turn<Self>) -> i64 {
        turn.record(&step);
        self.0 += step;
        self.0
    }
}

#[derive(Clone)]
struct Named(&'static str, Arc<dyn Fn(&mut Registration) + Send + Sync>);

impl Module for Named {
    fn name(&self) -> &str {
        self.0
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        self.1(module);
        Ok(())
    }
}

fn module(
    name: &'static str,
    register: impl Fn(&mut Registration) + Send + Sync + 'static,
) -> Named {
    Named(name, Arc::new(register))
}

fn subscriber(name: &'static str) -> Named {
    module(name, |it| _ = it.on_stored_event(note))
}

async fn note(placed: Placed, delivery: Delivery) -> Result<(), Failure> {
    delivery
        .transact(async |connection| {
            Ok(insert(connection, delivery.context().name(), placed.order).await?)
        })
        .await
}

async fn insert(connection: &mut AnyConnection, module: &str, number: i64) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO done VALUES ($1, $2)")
        .bind(module)
        .bind(number)
        .execute(connection)
        .await
        .map(drop)
}

fn attempts(count: u32) -> Options {
    Options::new().attempts(count).pauses(Duration::from_millis(1), Duration::from_millis(1))
}

struct Site(TempDir, Option<Server>);

impl Site {
    fn new(server: Option<Server>) -> Self {
        Self(TempDir::new().unwrap(), server)
    }

    async fn start(&self, modules: &[Named]) -> App {
        self.start_with("", modules).await
    }

    async fn start_with(&self, settings: &str, modules: &[Named]) -> App {
        let url = self.1.as_ref().map(|it| format!("database.url = '{}'", it.url("postgres")));
        let settings = format!("{settings}\n{}", url.unwrap_or_default());
        let app = fixture::app("shop", self.0.path(), &settings);
        let app = app.migrations(TABLES).durable::<Shop>();
        let app = modules.iter().cloned().fold(app, |app, it| app.module(move || it.clone()));
        app.start().await.unwrap()
    }
}

async fn publish(app: &App, orders: impl IntoIterator<Item = i64>) {
    let mut transaction = app.database().begin().await.unwrap();
    for order in orders {
        app.publish_in(&mut transaction, Placed { order }).await.unwrap();
    }
    transaction.commit().await.unwrap();
}

async fn execute(app: &App, sql: &str) {
    let mut transaction = app.database().begin().await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(&mut *transaction).await.unwrap();
    transaction.commit().await.unwrap();
}

async fn numbers(app: &App, sql: String) -> Vec<i64> {
    sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(app.database().pool()).await.unwrap()
}

async fn until_rows(app: &App, count: i64, of: &str) {
    until(PATIENCE, of, async || {
        numbers(app, format!("SELECT count(*) FROM {of}")).await == [count]
    })
    .await;
}

async fn until_dead(app: &App, count: i64, error: &str) {
    until_rows(
        app,
        count,
        &format!("umbel_mail WHERE due = {} AND error LIKE '%{error}%'", i64::MAX),
    )
    .await;
}

/// Waits until a module has written these numbers, and no attempt is left that could write more.
async fn until_done(app: &App, module: &str, expected: impl IntoIterator<Item = i64>) {
    let expected = Vec::from_iter(expected);
    let done =
        || numbers(app, format!("SELECT number FROM done WHERE module = '{module}' ORDER BY 1"));
    until(PATIENCE, module, async || done().await.len() >= expected.len()).await;
    until_rows(app, 0, &format!("umbel_mail WHERE due < {}", i64::MAX)).await;
    assert_eq!(done().await, expected);
}

async fn each_module_handles_each_committed_event_once_on_two_replicas(site: Site) {
    let billing = module("billing", |it| {
        it.on_stored_event_with(attempts(20), |placed: Placed, delivery: Delivery| async move {
            let attempt = delivery.attempt();
            delivery.app().get::<Shop>("count").add(1).once(delivery.id()).await?;
            note(placed, delivery).await?;
            if attempt == 1 { Err(Failure::new("after the commit")) } else { Ok(()) }
        });
    });
    let first = site.start(std::slice::from_ref(&billing)).await;
    publish(&first, 0..20).await;
    let mut undone = first.database().begin().await.unwrap();
    first.publish_in(&mut undone, Placed { order: -1 }).await.unwrap();
    undone.rollback().await.unwrap();
    first.get::<Shop>("a").place(-2).await.unwrap_err();

    let second = site.start(&[billing, subscriber("mail")]).await;
    for order in 20..40 {
        first.get::<Shop>(order.to_string()).place(order).within(PATIENCE).await.unwrap();
    }
    second.runtime().reload("billing").await.unwrap();
    until_done(&first, "billing", 0..40).await;
    publish(&first, [40, 40]).await;
    stop(&first).await;
    until_done(&second, "billing", (0..=40).chain([40])).await;
    until_done(&second, "mail", (0..=40).chain([40])).await;
    assert_eq!(second.get::<Shop>("count").add(0).within(PATIENCE).await.unwrap(), 42);
    stop(&second).await;
}

async fn a_dead_letter_blocks_nothing_and_its_late_retry_repeats_no_sql(site: Site) {
    let billing = module("billing", |it| {
        it.on_stored_event_with(attempts(3), |placed: Placed, delivery: Delivery| async move {
            let failing = (delivery.context().generation() == 1).then_some(placed.order);
            assert_ne!(failing, Some(0), "a planned panic");
            let write = async |connection: &mut AnyConnection| {
                insert(connection, "billing", placed.order).await?;
                if failing == Some(1) { Err(Failure::new("before the commit")) } else { Ok(()) }
            };
            delivery.transact(write).await?;
            if failing == Some(2) { note(placed, delivery).await } else { Ok(()) }
        });
    });
    let app = site.start(&[billing]).await;
    publish(&app, 0..6).await;
    for error in ["a planned panic", "before the commit", "one transaction"] {
        until_dead(&app, 1, error).await;
    }
    until_done(&app, "billing", 2..6).await;

    execute(&app, "UPDATE umbel_receipt SET until = 1").await;
    app.runtime().reload("billing").await.unwrap();
    until_rows(&app, 1, "umbel_receipt").await;
    assert_eq!(app.store().retry("events/billing/placed", Which::All).await, Ok(3));
    until_done(&app, "billing", 0..6).await;
    stop(&app).await;
}

async fn a_module_that_was_down_gets_its_events_and_a_dead_letter_for_expired_ones(site: Site) {
    let app = site.start(&[subscriber("billing")]).await;
    app.runtime().unload("billing", Dependents::Refuse).await.unwrap();
    publish(&app, 0..3).await;
    until_rows(&app, 3, "umbel_event").await;
    execute(&app, "UPDATE umbel_event SET at = at - 8 * 24 * 3600000").await;
    until_rows(&app, 0, "umbel_event").await;
    publish(&app, [3]).await;
    until_rows(&app, 1, "umbel_event").await;
    execute(&app, "UPDATE umbel_event SET at = at - 2 * 3600000").await;
    publish(&app, [4]).await;
    stop(&app).await;

    let lease = format!("cluster.lease = '{SHORT_LEASE}'");
    let app = site.start_with(&lease, &[subscriber("billing"), subscriber("new")]).await;
    until_done(&app, "billing", [3, 4]).await;
    until_done(&app, "new", [4]).await;
    until_dead(&app, 1, "3 events expired").await;
    until_rows(&app, 1, "umbel_mail").await;
    stop(&app).await;
}

async fn events_of_one_key_keep_their_order_and_unstorable_ones_are_refused(site: Site) {
    let ordered = module("ordered", |it| {
        it.on_stored_event_with(
            attempts(20).in_order(),
            |keyed: Keyed, delivery: Delivery| async move {
                if keyed.1 == 2.0 && delivery.attempt() == 1 {
                    return Err(Failure::new("not yet"));
                }
                let position =
                    delivery.app().get::<Shop>("count").add(1).once(delivery.id()).await?;
                note(Placed { order: position - keyed.1 as i64 }, delivery).await
            },
        );
    });
    let app = site.start(&[ordered]).await;
    let mut connection = app.database().acquire().await.unwrap();
    let keyed = |key: &str, number, quotes| Keyed(key.into(), number, "\"".repeat(quotes));
    for bad in [keyed("", 0.0, 0), keyed("k", f64::NAN, 0), keyed("k", 0.0, 262_000)] {
        assert!(matches!(app.publish_in(&mut connection, bad).await, Err(sqlx::Error::Encode(_))));
    }
    for number in 1..=8 {
        let event = keyed("k", number.into(), if number == 5 { 261_100 } else { 1 });
        match app.database().postgres() {
            Ok(native) => {
                app.publish_in_pg(&mut native.pool().acquire().await.unwrap(), event).await.unwrap()
            }
            Err(_) => app.publish_in(&mut connection, event).await.unwrap(),
        }
    }
    drop(connection);
    until_done(&app, "ordered", [0; 8]).await;
    stop(&app).await;
}

async fn rows_of_format_1_are_handled(site: Site) {
    let app =
        site.start(&[module("billing", |it| _ = it.on_stored_event_with(attempts(3), note))]).await;
    let shard = durable::store::shard_of("k").to_string();
    execute(&app, &include_str!("stored-1.sql").replace("SHARD", &shard)).await;
    until_dead(&app, 1, "missing field").await;
    until_dead(&app, 1, "5 events expired").await;
    until_done(&app, "billing", [1, 2]).await;
    stop(&app).await;
}

async fn copy(connection: &mut AnyConnection, page: &Page) -> Result<(), durable::Failure> {
    for event in &page.events {
        insert(connection, "copy", event.decode()?).await?;
    }
    Ok(())
}

async fn a_projection_follows_the_reload_and_the_unload_of_its_module(site: Site) {
    let report = module("report", |it| {
        let name = if it.generation() == 1 { "old" } else { "new" }.to_owned();
        it.projection::<Shop>("sums", async move |connection: &mut AnyConnection, page: &Page| {
            for event in &page.events {
                insert(connection, &name, event.decode()?).await?;
            }
            Ok(())
        });
    });
    let app =
        site.start(&[report, module("other", |it| _ = it.projection::<Shop>("copy", copy))]).await;
    let shop = app.get::<Shop>("a");
    let tree = format!("{:?}", app.runtime().supervisor().snapshot().await);
    assert!(tree.contains("projection/sums"), "{tree}");
    shop.add(1).await.unwrap();
    until_done(&app, "old", [1]).await;
    app.runtime().reload("report").await.unwrap();
    shop.add(2).await.unwrap();
    until_done(&app, "new", [2]).await;

    app.runtime().unload("report", Dependents::Refuse).await.unwrap();
    for step in 3..=5 {
        shop.add(step).await.unwrap();
        until_done(&app, "copy", 1..=step).await;
    }
    until_rows(&app, 2, "done WHERE module <> 'copy'").await;
    app.runtime().load_known("report").await.unwrap();
    until_rows(&app, 5, "done WHERE module <> 'copy'").await;
    stop(&app).await;
}

macro_rules! on_both {
    ($($name:ident),* $(,)?) => {$(
        mod $name {
            #[tokio::test]
            async fn sqlite() {
                super::$name(super::Site::new(None)).await;
            }

            #[tokio::test]
            async fn postgres() {
                let Some(server) = super::Server::start() else { return };
                super::$name(super::Site::new(Some(server))).await;
            }
        }
    )*};
}

mod purges;

on_both!(
    each_module_handles_each_committed_event_once_on_two_replicas,
    a_dead_letter_blocks_nothing_and_its_late_retry_repeats_no_sql,
    a_module_that_was_down_gets_its_events_and_a_dead_letter_for_expired_ones,
    events_of_one_key_keep_their_order_and_unstorable_ones_are_refused,
    rows_of_format_1_are_handled,
    a_projection_follows_the_reload_and_the_unload_of_its_module,
);

#[tokio::test]
async fn on_sqlite_a_durable_call_in_the_transaction_fails_with_advice() {
    let wrong = module("wrong", |it| {
        it.on_stored_event_with(attempts(1), |_: Placed, delivery: Delivery| async move {
            let shop = delivery.app().get::<Shop>("a");
            delivery.transact(async |_| Ok(shop.add(1).await.map(drop)?)).await
        });
    });
    let site = Site::new(None);
    let app = site.start(&[wrong, subscriber("mail")]).await;
    publish(&app, [1]).await;
    until_dead(&app, 1, "before or after `transact`").await;
    until_done(&app, "mail", [1]).await;
    stop(&app).await;
}

#[tokio::test]
async fn when_a_handler_blocks_sqlite_a_later_writer_passes_its_queued_transactions() {
    const EVENTS: usize = 16;
    let queued = Arc::new(AtomicUsize::new(0));
    let begun = Arc::new(AtomicUsize::new(0));
    let shared = (Arc::new(tokio::sync::Barrier::new(EVENTS)), queued.clone(), begun.clone());
    let block = move |_: Placed, delivery: Delivery| {
        let (barrier, queued, begun) = shared.clone();
        async move {
            barrier.wait().await;
            queued.fetch_add(1, Ordering::Relaxed);
            let endless = async |_: &mut AnyConnection| {
                begun.fetch_add(1, Ordering::Relaxed);
                std::future::pending().await
            };
            delivery.transact(endless).await
        }
    };
    let folder = TempDir::new().unwrap();
    // With the fixture's `busy_within`, no transaction leaves the queue by a timeout.
    let app = fixture::app("shop", folder.path(), "app.mode = 'production'");
    let app = app.on_stored_event_with(attempts(1), block).start().await.unwrap();
    publish(&app, [1; EVENTS]).await;
    until(PATIENCE, "all are queued", async || queued.load(Ordering::Relaxed) == EVENTS).await;
    let _writer = app.database().begin().await.unwrap();
    assert!(begun.load(Ordering::Relaxed) < EVENTS);
}

#[tokio::test]
async fn a_shutdown_lets_the_running_page_commit() {
    let has_begun = Arc::new(AtomicBool::new(false));
    let flag = has_begun.clone();
    let report = module("report", move |it| {
        let (flag, system) = (flag.clone(), it.system().clone());
        it.projection::<Shop>("copy", async move |connection: &mut AnyConnection, page: &Page| {
            flag.store(true, Ordering::Relaxed);
            assert!(umbel_testkit::holds_within(PATIENCE, || system.is_ending()).await);
            copy(connection, page).await
        });
    });
    let site = Site::new(None);
    let app = site.start(&[report]).await;
    app.get::<Shop>("a").add(1).await.unwrap();
    until(PATIENCE, "the page", async || has_begun.load(Ordering::Relaxed)).await;
    stop(&app).await;
    // A production process on SQLite waits for no earlier leader.
    let app = site.start_with("app.mode = 'production'", &[]).await;
    until_done(&app, "copy", [1]).await;
    stop(&app).await;
}

#[tokio::test]
async fn a_handler_runs_in_the_trace_of_its_publisher() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let collector = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", collector.local_addr().unwrap());
    let _telemetry = Telemetry::builder("shop").endpoint(endpoint).init().unwrap();
    let trace = || OpenTelemetryTraces::new().current().map(|it| it.trace() as i64);
    let traced = module("traced", move |it| {
        it.on_stored_event(move |_: Placed, delivery| async move {
            note(Placed { order: trace().unwrap_or(0) }, delivery).await
        });
    });
    let site = Site::new(None);
    let app = site.start(&[traced]).await;
    let request = async {
        publish(&app, [1]).await;
        app.get::<Shop>("a").place(2).await.unwrap();
        trace().unwrap()
    };
    until_done(&app, "traced", [request.instrument(info_span!("request")).await; 2]).await;
    stop(&app).await;
}

/// Subscribes a handler whose first attempts wait until `count` of them run.
fn note_together(module: &mut Registration, options: Options, count: usize) {
    let barrier = Arc::new(tokio::sync::Barrier::new(count));
    module.on_stored_event_with(options, move |placed, delivery| {
        let barrier = barrier.clone();
        async move {
            if delivery.attempt() == 1 {
                barrier.wait().await;
            }
            note(placed, delivery).await
        }
    });
}

#[tokio::test]
async fn equal_events_without_a_key_are_handled_at_the_same_time() {
    let together = module("together", |it| note_together(it, Options::new(), 8));
    let site = Site::new(None);
    let app = site.start(&[together]).await;
    publish(&app, [7; 8]).await;
    until_done(&app, "together", [7; 8]).await;
    stop(&app).await;
}

#[tokio::test]
async fn a_subscriber_keeps_a_concurrency_that_equals_the_default_of_durable_actors() {
    let wide = module("wide", |it| {
        note_together(it, Options::new().concurrency(1024).turn_within(2 * PATIENCE), 33);
    });
    let site = Site::new(None);
    let app = site.start(&[wide]).await;
    publish(&app, 0..33).await;
    until_done(&app, "wide", 0..33).await;
    stop(&app).await;
}
