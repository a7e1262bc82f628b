//! The same application under different settings.

use std::future::pending;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tempfile::tempdir;
use tokio::sync::Notify;
use tokio::time::timeout;
use umbel::App;
use umbel::app::{AppBuilder, AppError};
use umbel::cluster::{Authority, IssueOptions};
use umbel::database::sqlx;
use umbel::http::axum::{Router, routing::get};
use umbel::modules::{Failure, Module, ModuleContext};
use umbel::ownership::{EntityContext, EntityOptions};
use umbel_testkit::until;

use crate::fixture::{self, PATIENCE, SHORT_LEASE, stop};

const PRODUCTION: &str = "app.mode = 'production'\n";

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

#[derive(Default)]
struct Cart;

#[umbel::actor(entity(key = u64))]
impl Cart {
    pub fn touch(&mut self) {}
}

fn shop(folder: &Path, settings: &str) -> AppBuilder {
    fixture::app("shop", folder, settings)
}

async fn counting(folder: &Path, settings: &str) -> Result<App, AppError> {
    shop(folder, settings).durable::<Counter>().entities::<Cart>("carts").start().await
}

async fn add(app: &App) -> u64 {
    let (id, mut count) = (app.system().random(), None);
    until(PATIENCE, "the counter answers", async || {
        count = app.get::<Counter>("x").add().once(id).await.ok();
        count.is_some()
    })
    .await;
    count.unwrap()
}

async fn touch(app: &App) {
    let cart = CartRef::entity(&app.entities::<Cart>("carts").await.unwrap(), 1_u64);
    until(PATIENCE, "the entity answers", async || cart.touch().await.is_ok()).await;
}

async fn end(app: &App) {
    stop(app).await;
    timeout(PATIENCE, app.run()).await.unwrap().unwrap();
    assert!(app.database().is_closed());
}

/// Issues a certificate, and returns the settings that use it.
pub(crate) fn certified(folder: &Path, node: &str) -> String {
    let authority = Authority::load_or_create(folder.join("ca"), "shop".parse().unwrap()).unwrap();
    let issued = authority.issue(&node.parse().unwrap(), &IssueOptions::new()).unwrap();
    issued.save(folder.join(node), umbel::cluster::Overwrite::Refuse).unwrap();
    format!("[cluster]\ncertificates = '{node}'\nnode = '{node}'\nlisten = '127.0.0.1:0'\n")
}

#[tokio::test]
async fn development_nodes_in_one_folder_form_a_cluster_and_reuse_free_names() {
    let folder = tempdir().unwrap();
    let settings = format!("cluster.lease = '{SHORT_LEASE}'");
    let start = || counting(folder.path(), &settings);
    let (first, second) = tokio::try_join!(start(), start()).unwrap();
    assert_eq!((add(&first).await, add(&second).await), (1, 2));
    assert_ne!(first.folder(), second.folder());
    assert_eq!(first.http_addresses(), []);
    end(&first).await;
    let third = start().await.unwrap();
    assert_eq!((third.folder(), add(&third).await), (first.folder(), 3));
}

#[tokio::test]
async fn a_production_process_on_sqlite_has_no_address_and_refuses_a_second_one() {
    let folder = tempdir().unwrap();
    let app = counting(folder.path(), PRODUCTION).await.unwrap();
    assert_eq!((app.node().address(), add(&app).await), (None, 1));
    touch(&app).await;
    for settings in [PRODUCTION, ""] {
        let why = counting(folder.path(), settings).await.unwrap_err();
        assert!(why.to_string().contains("another process"), "{why}");
    }
    end(&app).await;
    assert_eq!(add(&counting(folder.path(), PRODUCTION).await.unwrap()).await, 2);
}

#[cfg(unix)]
#[tokio::test]
async fn a_second_production_process_on_postgres_starts_only_after_the_first() {
    let Some(server) = umbel_testkit::postgres::Server::start() else { return };
    let folder = tempdir().unwrap();
    let database = format!("database.url = '{}'\n", server.url("postgres"));
    let first = counting(folder.path(), &format!("{PRODUCTION}{database}")).await.unwrap();
    assert_eq!(add(&first).await, 1);
    let impatient = format!("{PRODUCTION}{database}app.start_within = '2s'");
    let why = counting(folder.path(), &impatient).await.unwrap_err();
    assert!(why.to_string().contains("another process"), "{why}");
    let patient = format!("{PRODUCTION}{database}cluster.lease = '{SHORT_LEASE}'");
    let (second, ()) = tokio::join!(counting(folder.path(), &patient), end(&first));
    assert_eq!(add(&second.unwrap()).await, 2);
}

#[cfg(unix)]
#[tokio::test]
async fn nodes_find_each_other_in_postgres_and_remove_stale_rows() {
    /// The row of a node that was killed.
    const STALE: &str =
        "INSERT INTO umbel_member (address, node, seen) VALUES ('', 'old', '2020-01-01')";
    let Some(server) = umbel_testkit::postgres::Server::start() else { return };
    let folder = tempdir().unwrap();
    let start = async |node| {
        let settings = format!(
            "database.url = '{}'\n{}",
            server.url("postgres"),
            certified(folder.path(), node)
        );
        counting(folder.path(), &settings).await.unwrap()
    };
    let a = start("a").await;
    sqlx::query(STALE).execute(a.database().pool()).await.unwrap();
    let b = start("b").await;
    assert_eq!((add(&a).await, add(&b).await), (1, 2));
    end(&a).await;
    until(PATIENCE, "only b has a row", async || {
        let nodes = sqlx::query_scalar::<_, String>("SELECT node FROM umbel_member");
        nodes.fetch_all(b.database().pool()).await.unwrap() == ["b"]
    })
    .await;
    assert_eq!(add(&b).await, 3);
}

#[cfg(unix)]
#[tokio::test]
async fn with_version_1_of_the_table_of_members_a_node_starts_and_replaces_the_stale_row() {
    let Some(server) = umbel_testkit::postgres::Server::start() else { return };
    let url = server.url("postgres").to_string();
    let database = umbel::database::Database::open(&url).await.unwrap();
    sqlx::raw_sql(include_str!("members-1.sql")).execute(database.pool()).await.unwrap();
    let folder = tempdir().unwrap();
    let settings = format!("database.url = '{url}'\n{}", certified(folder.path(), "a"));
    let app = shop(folder.path(), &settings).start().await.unwrap();
    let own = [(app.node().address().unwrap(), "a".to_owned())];
    until(PATIENCE, "only a has a row", async || {
        let rows = sqlx::query_as::<_, (String, String)>("SELECT address, node FROM umbel_member");
        rows.fetch_all(database.pool()).await.unwrap() == own
    })
    .await;
}

#[cfg(unix)]
#[tokio::test]
async fn on_a_standby_the_start_fails_and_names_the_cause() {
    let Some(mut server) = umbel_testkit::postgres::Server::start() else { return };
    server.become_a_replica();
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    for deployment in [PRODUCTION.to_owned(), certified(folder.path(), "a")] {
        let settings = format!("database.url = '{url}'\napp.start_within = '1s'\n{deployment}");
        let why = counting(folder.path(), &settings).await.unwrap_err();
        assert!(why.to_string().contains("is still read-only after 1s"), "{why}");
    }
}

#[derive(Default)]
struct Locator;

#[umbel::actor(entity(key = u64, resources = String))]
impl Locator {
    pub fn host(&mut self, context: &mut EntityContext<'_, Self>) -> String {
        context.resources().clone()
    }
}

#[tokio::test]
async fn a_non_voting_node_among_voters_serves_calls_and_gets_no_vote() {
    let folder = tempdir().unwrap();
    let start = async |node: &str, more: &str| {
        let settings = certified(folder.path(), node) + "voters = ['a']\n" + more;
        let options = EntityOptions::<Locator>::with_resources(node.to_owned());
        shop(folder.path(), &settings).entities_with("locators", options).start().await.unwrap()
    };
    let a = start("a", "").await;
    let seed = a.node().address().unwrap();
    let b = start("b", &format!("non_voting = true\njoin = ['{seed}']")).await;
    let locators = a.entities::<Locator>("locators").await.unwrap();
    let mut key = 0_u64;
    until(PATIENCE, "an entity on b answers", async || {
        key += 1;
        LocatorRef::entity(&locators, key).host().await.is_ok_and(|it| it == "b")
    })
    .await;
    for app in [&a, &b] {
        let voters_and_spares = app.ownership().voter_states();
        assert_eq!(Vec::from_iter(voters_and_spares.into_iter().map(|it| it.node)), ["a"]);
    }
    assert!(!b.folder().join("voter").exists());
}

#[tokio::test]
async fn voters_without_a_database_run_entities_and_refuse_durable_actors() {
    let folder = tempdir().unwrap();
    let settings = certified(folder.path(), "a") + "voters = ['a']";
    let app = shop(folder.path(), &settings).entities::<Cart>("carts").start().await.unwrap();
    touch(&app).await;
    assert!(app.get::<Counter>("x").add().tell().await.is_err());
    end(&app).await;
    let why = counting(folder.path(), &settings).await.unwrap_err();
    assert!(why.to_string().contains("DATABASE_URL"), "{why}");
    assert!(!folder.path().join("shop.db").exists());
}

#[tokio::test]
async fn a_wrong_setting_ends_the_start_with_one_line_that_names_it() {
    for (settings, named) in [
        ("app.mode = 'production'\ncluster.listen = '127.0.0.1:0'", "cluster.certificates"),
        ("cluster.voters = ['a']", "cluster.certificates"),
        ("cluster.certificates = 'x'", "cluster.listen"),
        ("cluster = { certificates = 'x', listen = '127.0.0.1:0' }", "PostgreSQL"),
        ("cluster = { certificates = 'x', listen = '127.0.0.1:0', voters = ['a'] }", "tls.crt"),
        ("cluster.non_voting = true", "cluster.voters"),
        ("cluster.node = '../a'", "cluster.node"),
        ("cluster.lease = '1h'", "`cluster.lease`"),
        ("cluster.move_within = '1s'", "`cluster.move_within`"),
        ("cluster.move_within = '2h'", "`cluster.move_within`"),
        ("http.listen = '[::]:0'", "loopback"),
    ] {
        let folder = tempdir().unwrap();
        let why = format!("{:?}", shop(folder.path(), settings).start().await.unwrap_err());
        assert!(why.contains(named) && !why.contains('\n'), "{settings}: {why}");
    }
}

#[tokio::test]
async fn an_unknown_value_in_observe_allow_ends_the_start_and_lists_the_known_ones() {
    let folder = tempdir().unwrap();
    let why = shop(folder.path(), "observe.allow = ['reboot']").start().await.unwrap_err();
    for named in ["`observe.allow`", "`reboot`", "`restart`"] {
        assert!(why.to_string().contains(named), "{why}");
    }
}

/// Shows its application, and then fails or never starts.
struct Stuck(tokio::sync::mpsc::Sender<App>, Option<Failure>);

impl Module for Stuck {
    fn name(&self) -> &str {
        "stuck"
    }

    async fn on_startup(&self, context: &ModuleContext) -> Result<(), Failure> {
        self.0.send(App::of(context)?).await?;
        match &self.1 {
            Some(why) => Err(why.clone()),
            None => pending().await,
        }
    }
}

#[tokio::test]
async fn a_failed_or_abandoned_start_leaves_nothing_running() {
    let folder = tempdir().unwrap();
    let (sender, mut apps) = tokio::sync::mpsc::channel(1);
    let start = |failure: Option<Failure>| {
        let sender = sender.clone();
        shop(folder.path(), PRODUCTION)
            .module(move || Stuck(sender.clone(), failure.clone()))
            .start()
    };
    let why = start(Some(Failure::new("no licence"))).await.unwrap_err();
    assert!(why.to_string().contains("no licence"), "{why}");
    let app = apps.recv().await.unwrap();
    assert!(app.system().is_stopping() && app.database().is_closed());
    let app = tokio::select! {
        started = start(None) => panic!("{started:?}"),
        app = apps.recv() => app.unwrap(),
    };
    until(PATIENCE, "the database is closed", async || app.database().is_closed()).await;
}

#[tokio::test]
async fn while_a_module_starts_the_status_of_each_node_names_it() {
    let folder = tempdir().unwrap();
    let builder = || shop(folder.path(), "");
    let status =
        async |app: &App| app.node().observer().unwrap().ask(r#"{"v":1,"get":"status"}"#).await;
    let ready = builder().start().await.unwrap();
    assert!(!status(&ready).await.contains("is starting"));
    let (sender, mut apps) = tokio::sync::mpsc::channel(1);
    let reported = async {
        let stuck: App = apps.recv().await.unwrap();
        let title = "shop-2 is starting, and waits for module 'stuck'.";
        let answer = status(&stuck).await;
        assert!(answer.contains(title), "{answer}");
        until(PATIENCE, "the peer reports it", async || status(&ready).await.contains(title)).await;
    };
    tokio::select! {
        started = builder().module(move || Stuck(sender.clone(), None)).start() => panic!("{started:?}"),
        () = reported => {}
    }
}

#[tokio::test]
async fn a_request_that_outlasts_the_deadline_makes_the_end_unclean() {
    let (folder, entered) = (tempdir().unwrap(), Arc::new(Notify::new()));
    let notify = entered.clone();
    let endless = get(async move || {
        notify.notify_one();
        pending::<()>().await;
    });
    let app = shop(folder.path(), PRODUCTION)
        .routes(Router::new().route("/", endless))
        .start()
        .await
        .unwrap();
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let get = |path| client.get(format!("http://{}{path}", app.http_addresses()[0])).send();
    until(PATIENCE, "it is ready", async || get("/readyz").await.unwrap().status() == 200).await;
    tokio::spawn(get("/"));
    timeout(PATIENCE, entered.notified()).await.unwrap();
    assert!(!app.shutdown(Duration::from_millis(200)).await.is_clean());
    assert!(matches!(timeout(PATIENCE, app.run()).await, Ok(Err(AppError::Unclean(_)))));
}

#[tokio::test]
async fn nodes_that_end_together_report_no_loss() {
    let folder = tempdir().unwrap();
    let start = || shop(folder.path(), "").durable::<Counter>().start();
    let (a, b) = (start().await.unwrap(), start().await.unwrap());
    assert_eq!((add(&a).await, add(&b).await), (1, 2));
    let first = a.ownership().leader();
    tokio::join!(end(&a), async {
        until(PATIENCE, "the first node gives up the lead", async || {
            b.ownership().leader() != first || a.system().is_stopping()
        })
        .await;
        end(&b).await;
    });
}
