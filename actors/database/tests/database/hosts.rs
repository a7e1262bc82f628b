//! Tests of URLs with several hosts.

use std::time::Duration;

use umbel_database::sqlx::{Executor, Row};
use umbel_database::{Database, DatabaseOptions, DatabaseUrl, OpenError};
use umbel_testkit::postgres::Server;
use umbel_testkit::relay::Relay;
use umbel_testkit::until;
use url::Url;

use crate::support::routes::open;

#[test]
fn a_list_of_hosts_is_shown_without_its_password() {
    for (text, shown) in [
        ("u:se,cret@a:1,b,[::1]:3/shop?target_session_attrs=read-write", "u@a:1,b,[::1]:3/shop"),
        ("/shop?host=a,b&port=1&password=secret&user=u", "u@a:1,b:1/shop"),
        ("/shop?hostaddr=127.0.0.1,::1&port=,2", "127.0.0.1,[::1]:2/shop"),
        ("%2Frun,b?dbname=shop", "%2Frun,b/shop"),
        ("u:se,cret@a/shop", "u@a/shop"),
        ("a/sh,op?password=se,cret&options=-csearch_path%3Da,b", "a/sh,op"),
    ] {
        let url: DatabaseUrl = format!("postgres://{text}").parse().expect(text);
        assert_eq!(url.to_string(), format!("postgres://{shown}"));
    }
}

#[test]
fn an_invalid_list_of_hosts_is_refused_with_the_expected_form() {
    for (text, expected) in [
        ("u:secret@a,/shop", "empty entry"),
        ("u:secret@a:5432,b:x/shop", "HOST:PORT,HOST:PORT"),
        ("u:1,secret/x@a/shop", "%2F"),
        ("u:1,secret?x@a/shop", "%3F"),
        ("u:x@y,secret/z@a/shop", "%2F"),
        ("/shop?password=secret&host=a,b&port=1,2,3", "one for each"),
        ("a,b/shop?port=1,x", "1 to 65535"),
        ("/shop?hostaddr=a,b", "IP address"),
        ("a,b/shop?target_session_attrs=standby", "read-write"),
        ("a,b/shop?connect_timeout=soon", "a number"),
        ("a,b/shop?passwd=secret", "unsupported option"),
    ] {
        let why = format!("postgres://{text}").parse::<DatabaseUrl>().expect_err(text).to_string();
        assert!(why.contains(expected) && !why.contains("secret"), "{text}: {why}");
    }
}

async fn administer(server: &Server, sql: &'static str) {
    open(server.url("postgres").as_str(), |_| {}).await.pool().execute(sql).await.unwrap();
}

/// Waits until each pool writes to the server with this name.
async fn until_on(name: &str, database: &Database, further: &Database) {
    const WRITE: &str = "UPDATE server SET name = name RETURNING name";
    let postgres = database.postgres().unwrap();
    let is_on = async || {
        let names: [Result<String, _>; 3] = [
            database.run(async |it| it.fetch_one(WRITE).await?.try_get(0)).await,
            further.run(async |it| it.fetch_one(WRITE).await?.try_get(0)).await,
            postgres.run(async |it| it.fetch_one(WRITE).await?.try_get(0)).await,
        ];
        names.into_iter().all(|it| it.is_ok_and(|it| it == name))
    };
    until(Duration::from_secs(180), name, is_on).await;
}

#[tokio::test]
async fn all_pools_follow_the_primary_when_it_stops_is_demoted_or_falls_silent() {
    let (Some(mut one), Some(mut two)) = (Server::start(), Server::start()) else { return };
    administer(&one, "CREATE TABLE server AS SELECT 'one' AS name").await;
    administer(&two, "CREATE TABLE server AS SELECT 'two' AS name").await;
    let socket = one.url("").query_pairs().find(|it| it.0 == "host").unwrap().1.replace('/', "%2F");
    let relay = Relay::start(two.url("postgres").as_str()).await;
    let port = Url::parse(&relay.url).unwrap().port().unwrap();
    let url = format!("postgres://umbel@{socket},127.0.0.1:{port}/postgres?sslmode=disable");

    one.become_a_replica();
    let why = Database::open(&format!("{url}&user=stranger")).await.unwrap_err();
    assert!(matches!(why, OpenError::Refused { .. }), "{why}");
    let database = open(&url, |it| it.acquire_within = Duration::from_secs(3)).await;
    let further = database.with_own_pool(1).unwrap();
    until_on("two", &database, &further).await;

    two.stop();
    let mut options = DatabaseOptions::new(url.parse().unwrap());
    options.open_within = Duration::from_secs(1);
    let has_reason = async || {
        let why = Database::open_with(options.clone()).await.unwrap_err();
        why.to_string().contains("the server is read-only")
    };
    until(Duration::from_secs(180), "the error names the standby", has_reason).await;
    administer(&one, "SELECT pg_promote()").await;
    until_on("one", &database, &further).await;

    one.become_a_replica();
    two.start_process();
    until_on("two", &database, &further).await;

    two.freeze();
    relay.silence_all();
    administer(&one, "SELECT pg_promote()").await;
    until_on("one", &database, &further).await;

    drop((database, further));
    let admin = open(one.url("postgres").as_str(), |it| it.connections_max = 1).await;
    let clients = "SELECT 1 FROM pg_stat_activity WHERE backend_type = 'client backend'";
    let is_alone = async || admin.pool().fetch_all(clients).await.unwrap().len() == 1;
    until(Duration::from_secs(180), "the dropped database has no connections", is_alone).await;
}
