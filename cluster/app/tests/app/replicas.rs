//! Replicas that have only a database and a secret.
#![cfg(target_os = "linux")]

mod addresses;
mod platform;
mod program;
mod read_only;
mod trial;

use std::path::Path;

use tempfile::tempdir;
use umbel::App;
use umbel::app::AppError;
use umbel::database::sqlx;
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use self::program::Counter;
use crate::fixture::{self, PATIENCE, stop};

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const OTHER_SECRET: &str = "fedcba9876543210fedcba9876543210";

async fn start(folder: &Path, url: &str, secret: &str, more: &str) -> Result<App, AppError> {
    let settings = format!("database.url = '{url}'\ncluster.secret = '{secret}'\n{more}");
    fixture::app("My_shop", folder, &settings).durable::<Counter>().start().await
}

async fn add(app: &App) -> u64 {
    let id = app.system().random();
    app.get::<Counter>("x").add(1).once(id).within(PATIENCE).await.unwrap()
}

#[tokio::test]
async fn replicas_on_one_host_have_their_own_names_and_leave_no_row_and_no_file() {
    let Some(server) = Server::start() else { return };
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    let start = || start(folder.path(), url.as_str(), SECRET, "");
    let (a, b) = tokio::try_join!(start(), start()).unwrap();
    assert_eq!((add(&a).await, add(&b).await), (1, 2));
    assert_ne!(a.node().id().name, b.node().id().name);
    assert_eq!(a.node().credentials().unwrap().identity().cluster.as_str(), "my-shop");
    assert!(a.folder().ends_with("My_shop.data/my-shop-1"), "{}", a.folder().display());
    stop(&a).await;
    until(PATIENCE, "only b has a row", async || {
        let nodes = sqlx::query_scalar::<_, String>("SELECT node FROM umbel_member");
        nodes.fetch_all(b.database().pool()).await.unwrap() == [b.node().id().name.as_str()]
    })
    .await;
    assert_eq!(add(&b).await, 3);
    stop(&b).await;
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_replica_with_a_wrong_secret_fails_its_start_and_names_the_setting() {
    let Some(server) = Server::start() else { return };
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    let running = start(folder.path(), url.as_str(), SECRET, "").await.unwrap();
    assert_eq!(add(&running).await, 1);
    let wrong = start(folder.path(), url.as_str(), OTHER_SECRET, "app.start_within = '5s'");
    let why = wrong.await.unwrap_err().to_string();
    assert!(why.contains("`cluster.secret` must include") && !why.contains(OTHER_SECRET), "{why}");
    assert_eq!((running.node().linked().len(), add(&running).await), (0, 2));
}

#[tokio::test]
async fn a_replica_that_cannot_reach_the_others_fails_its_start_and_names_its_address() {
    let Some(server) = Server::start() else { return };
    let (folder, url) = (tempdir().unwrap(), server.url("postgres"));
    // These sockets hold their ports, and refuse each connection.
    let sockets = [(); 2].map(|()| tokio::net::TcpSocket::new_v4().unwrap());
    let [first, second] = sockets.each_ref().map(|socket| {
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        socket.local_addr().unwrap()
    });
    let hidden = |at| format!("cluster.listen = '127.0.0.1:0'\ncluster.advertise = '{at}'\n");
    let _running = start(folder.path(), url.as_str(), SECRET, &hidden(first)).await.unwrap();
    let other = hidden(second) + "app.start_within = '5s'";
    let why = start(folder.path(), url.as_str(), SECRET, &other).await.unwrap_err().to_string();
    for named in [format!("reach {first}"), format!("advertises {second}")] {
        assert!(why.contains(&named), "{why}");
    }
}

#[tokio::test]
async fn a_replica_with_an_empty_database_fails_its_start_if_it_has_another_way_to_the_cluster() {
    let (Some(server), Some(other)) = (Server::start(), Server::start()) else { return };
    let (folder, url, empty) = (tempdir().unwrap(), server.url("postgres"), other.url("postgres"));
    let running = start(folder.path(), url.as_str(), SECRET, "").await.unwrap();
    assert_eq!(add(&running).await, 1);
    let dns = format!("cluster.dns = '{}'", running.node().address().unwrap());
    let why = start(folder.path(), empty.as_str(), SECRET, &dns).await.unwrap_err().to_string();
    assert!(why.contains("another database"), "{why}");
    assert_eq!(add(&running).await, 2);
}

#[tokio::test]
async fn staging_with_its_own_secret_runs_on_a_copy_and_leaves_production_alone() {
    let (Some(server), Some(other)) = (Server::start(), Server::start()) else { return };
    let (folder, url, copy) = (tempdir().unwrap(), server.url("postgres"), other.url("postgres"));
    // Staging waits for the expiry of the lease that the copy has.
    let lease = format!("cluster.lease = '{}'", fixture::SHORT_LEASE);
    let production = start(folder.path(), url.as_str(), SECRET, &lease).await.unwrap();
    assert_eq!(add(&production).await, 1);
    umbel::database::Database::open(copy.as_str()).await.unwrap().close().await.unwrap();
    let mut dump = tokio::process::Command::new("sh");
    dump.args(["-c", r#""$0/pg_dump" "$1" | "$0/psql" -q -v ON_ERROR_STOP=1 -o /dev/null "$2""#]);
    dump.arg(umbel_testkit::postgres::binaries().unwrap()).args([url.as_str(), copy.as_str()]);
    assert!(dump.status().await.unwrap().success());

    let staging = start(folder.path(), copy.as_str(), OTHER_SECRET, &lease).await.unwrap();
    assert_eq!((add(&staging).await, add(&staging).await, add(&production).await), (2, 3, 2));
    assert!(staging.node().linked().is_empty() && production.node().linked().is_empty());
}

#[tokio::test]
async fn settings_that_do_not_fit_a_secret_end_the_start_with_one_line_without_the_secret() {
    let (folder, url) = (tempdir().unwrap(), "postgres:///shop?host=/nowhere");
    for (url, secret, more, named) in [
        (url, "", "", "openssl rand -hex 32"),
        (url, &SECRET[1..], "", "openssl rand -hex 32"),
        (url, SECRET, "cluster.certificates = 'x'", "either"),
        (url, SECRET, "cluster.voters = ['a']", "`cluster.voters`"),
        (url, SECRET, "cluster.node = 'a'", "`cluster.node`"),
        (url, SECRET, "cluster.advertise = 'shop'", "no port"),
        (url, SECRET, "app.mode = 'development'", "`app.mode`"),
        ("sqlite:shop.db", SECRET, "", "PostgreSQL"),
    ] {
        let why = start(folder.path(), url, secret, more).await.unwrap_err().to_string();
        assert!(why.contains(named) && !why.contains('\n'), "{more}: {why}");
        assert!(!why.contains(&SECRET[1..]), "{why}");
    }
    for (secret, named) in [(SECRET, "DATABASE_URL"), ("", "`cluster.secret`")] {
        let app = App::builder("shop").isolated(folder.path()).setting("cluster.secret", secret);
        assert!(app.start().await.unwrap_err().to_string().contains(named));
    }
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}
