//! The findings and the metrics of one node, on a paused clock.

use std::sync::Arc;
use std::time::Duration;

use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use tokio::time::sleep;
use umbel::System;
use umbel::durable::{Actors, Cursor, Durables};
use umbel_cluster::observe::schema::{Answer, Finding, Request};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, Observe, Permission};
use umbel_testkit::clock::Paused;

use super::{Database, Fault, HOUR, Invoice, Order};

const SECOND: Duration = Duration::from_secs(1);

struct Shop {
    node: Node,
    durables: Durables,
    orders: Actors<Order>,
    database: Database,
    metrics: PrometheusHandle,
}

/// Runs a test on one thread, whose metrics are its own.
fn with_shop(test: impl AsyncFnOnce(Shop)) {
    let recorder = PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(async {
        let system = System::builder("a").clock(Paused::new()).start();
        let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
        let node =
            Node::builder().system(system).transport(MemoryNetwork::new().transport(identity));
        let observe = Observe::new().without_socket().allow(Permission::DeadLetters);
        let node = node.listen("a").observe(observe).start().await.unwrap();
        let database = Database::default();
        let durables = Durables::start(node.system(), database.clone()).await.unwrap();
        let orders = durables.run::<Order>().await.unwrap();
        test(Shop { node, durables, orders, database, metrics: recorder.handle() }).await;
    });
}

impl Shop {
    async fn ask(&self, request: Request) -> Answer {
        Answer::parse(&self.node.observer().unwrap().ask(&request.to_line()).await).unwrap()
    }

    /// Lets time pass, and returns the findings, which must be those of `rules`.
    async fn after(&self, seconds: u32, rules: &[&str]) -> Vec<Finding> {
        sleep(seconds * SECOND).await;
        let findings = self.ask(Request::get("status")).await.data.attention;
        assert_eq!(findings.iter().map(|it| &it.rule).collect::<Vec<_>>(), rules);
        findings
    }

    fn metric(&self, series: &str) -> f64 {
        let (text, name) = (self.metrics.render(), format!("umbel_durable_{series} "));
        let value = text.lines().find_map(|line| line.strip_prefix(&name));
        value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
    }
}

#[test]
fn each_sort_of_outage_is_reported_with_its_cause_and_age_until_it_ends() {
    with_shop(async |shop| {
        for (fault, cause) in [
            (Fault::Down, "connection refused"),
            (Fault::Silent, "no answer within 10s"),
            (Fault::ReadOnly, "it is read-only"),
        ] {
            shop.after(40, &[]).await;
            assert_eq!(shop.metric("outage_seconds"), 0.0);
            shop.database.set(Some(fault));
            let key = format!("{fault:?}");
            assert!(shop.orders.get(key).open().within(SECOND).await.is_err());
            let found = &shop.after(150, &["database_outage"]).await[0];
            assert_eq!(found.title, "Durable actors have waited for their database for 2 min.");
            assert!(found.cause.contains(cause), "{found:?}");
            assert!((130.0..152.0).contains(&shop.metric("outage_seconds")), "{fault:?}");
            shop.database.set(None);
        }
    });
}

#[test]
fn requests_to_a_silent_database_end_and_say_what_is_known() {
    with_shop(async |shop| {
        shop.database.set(Some(Fault::Silent));
        let why = shop.ask(Request::get("dead").named("order")).await.error.unwrap();
        assert!(why.starts_with("a cannot list the dead letters: the database has not"), "{why}");
        let mut discard = Request::change("discard", "order");
        discard.letter = "all".to_owned();
        let why = shop.ask(discard).await.error.unwrap();
        assert!(why.starts_with("the change may still take effect"), "{why}");
    });
}

#[test]
fn mail_of_a_kind_that_nothing_runs_is_late_after_a_minute_until_the_kind_runs() {
    with_shop(async |shop| {
        shop.orders.get("o").bill().await.unwrap();
        shop.after(55, &[]).await;
        let found = &shop.after(15, &["late_mail"]).await[0];
        assert_eq!(found.title, "The durable actors invoice have mail, and no node runs them.");
        assert!((65.0..=70.0).contains(&shop.metric(r#"mail_late_seconds{kind="invoice"}"#)));
        shop.durables.run::<Invoice>().await.unwrap();
        shop.after(10, &[]).await;
        assert_eq!(shop.metric(r#"mail_late_seconds{kind="invoice"}"#), 0.0);
        assert_eq!(shop.metric(r#"shards{kind="invoice"}"#), 64.0);
    });
}

#[test]
fn a_projection_is_reported_while_it_is_late_or_has_stopped() {
    with_shop(async |shop| {
        let gauges = || {
            let of = |name| format!(r#"projection_{name}{{kind="order",projection="sales"}}"#);
            ["late_seconds", "stopped"].map(|it| shop.metric(&of(it)).min(60.0))
        };
        shop.database.follow(&Cursor::default(), None);
        shop.after(100, &[]).await;
        for key in ["o", "o", "p"] {
            shop.orders.get(key).ship().await.unwrap();
        }
        shop.after(55, &[]).await;
        let found = &shop.after(15, &["projection_stalled"]).await[0];
        assert!(found.title.starts_with("The projection sales of order is "), "{found:?}");
        assert!(found.evidence[0].starts_with("sales has not applied 3 events"), "{found:?}");
        assert_eq!(gauges(), [60.0, 0.0]);
        assert_eq!(shop.ask(Request::get("why").named("sales")).await.data.summary, found.title);

        let next = shop.orders.events(&Cursor::default()).await.unwrap().next;
        shop.database.follow(&next, None);
        shop.after(10, &[]).await;
        shop.database.followed.lock().as_mut().unwrap().cursor = "[2,[]]".into();
        let found = &shop.after(10, &["projection_stalled"]).await[0];
        assert_eq!(found.title, "The projection sales of order has stopped.");
        assert_eq!(gauges(), [0.0, 1.0]);
        *shop.database.followed.lock() = None;
        shop.after(10, &[]).await;
        assert_eq!(gauges(), [0.0, 0.0]);
    });
}

#[test]
fn the_gauges_of_a_kind_whose_mail_has_vanished_become_zero() {
    with_shop(async |shop| {
        shop.orders.get("o").pay("card".to_owned()).tell().await.unwrap();
        shop.orders.get("o").bill().await.unwrap();
        shop.after(10, &["stored_dead_letters"]).await;
        let gauges = [r#"dead_letters{kind="order"}"#, r#"mail_late_seconds{kind="invoice"}"#];
        assert_eq!(gauges.map(|it| shop.metric(it).min(2.0)), [1.0, 2.0]);
        *shop.database.memory.tables() = Default::default();
        shop.after(10, &["database_went_back"]).await;
        assert_eq!(gauges.map(|it| shop.metric(it)), [0.0, 0.0]);
    });
}

#[test]
fn a_restored_database_is_reported_for_a_quarter_of_an_hour_and_is_no_fight() {
    with_shop(async |shop| {
        shop.orders.get("o").open().await.unwrap();
        let backup = shop.database.memory.tables().clone();
        for _ in 0..3 {
            shop.orders.get("o").pay("card".to_owned()).await.unwrap();
        }
        assert_eq!(shop.metric(r#"lost_commits_total{kind="order"}"#), 0.0);
        *shop.database.memory.tables() = backup;
        let found = &shop.after(10, &["database_went_back"]).await[0];
        assert_eq!(found.evidence, ["a misses 3 confirmed commits of order."]);
        assert_eq!(shop.metric(r#"lost_commits_total{kind="order"}"#), 3.0);
        shop.after(880, &["database_went_back"]).await;
        shop.after(20, &[]).await;
    });
}

#[test]
fn a_second_program_on_the_same_database_is_reported_until_it_stops() {
    with_shop(async |shop| {
        let other = System::new("other");
        Durables::start(&other, shop.database.clone()).await.unwrap().run::<Order>().await.unwrap();
        let found = &shop.after(20, &["shards_contested"]).await[0];
        assert_eq!(found.title, "Two programs fight for the shards of order.");
        other.shutdown(HOUR).await;
        shop.after(70, &[]).await;
    });
}

#[test]
fn the_survey_ends_with_its_system_and_does_not_keep_an_unused_store() {
    with_shop(async |_| {
        let (system, database) = (System::new("other"), Database::default());
        let stores = || Arc::strong_count(&database.fault) - 1;
        let durables = Durables::start(&system, database.clone()).await.unwrap();
        sleep(2 * SECOND).await;
        drop(durables);
        assert_eq!(stores(), 0);

        database.set(Some(Fault::Silent));
        let durables = Durables::start(&system, database.clone()).await.unwrap();
        sleep(2 * SECOND).await;
        drop(durables);
        assert_eq!(stores(), 1, "a survey waits for its answer");
        system.shutdown(HOUR).await;
        sleep(SECOND / 100).await;
        assert_eq!(stores(), 0);
    });
}

#[test]
fn a_message_that_keeps_failing_is_reported_with_its_error_until_it_succeeds() {
    with_shop(async |shop| {
        shop.orders.get("o").charge().tell().await.unwrap();
        shop.after(10, &[]).await;
        let found = &shop.after(80, &["failing_mail"]).await[0];
        assert_eq!(found.cause, "The last error on a is: the bank is down.");
        shop.orders.get("o").open().await.unwrap();
        shop.after(80, &[]).await;
    });
}
