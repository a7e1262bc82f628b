//! Tests that all pools of a database follow its credentials, and that its health covers them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use tempfile::NamedTempFile;
use umbel_database::sqlx::Executor;
use umbel_database::{Database, DatabaseOptions};
use umbel_testkit::log::Warnings;
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

use crate::support::access::Authority;

const LONG: Duration = Duration::from_secs(60);

/// Writes the files of a new authority, with certificates for the server and for the role `clerk`.
fn renew_certificates(folder: &Path) {
    let authority = Authority::new();
    fs::write(folder.join("authority.crt"), authority.pem()).unwrap();
    for (file, name) in [("server", "localhost"), ("client", "clerk")] {
        let (certificate, key) = authority.issue(name);
        fs::write(folder.join(format!("{file}.crt")), certificate).unwrap();
        fs::write(folder.join(format!("{file}.key")), key).unwrap();
    }
    fs::set_permissions(folder.join("client.key"), PermissionsExt::from_mode(0o600)).unwrap();
}

async fn admin(server: &Server, sql: &'static str) {
    let admin = Database::open(server.url("postgres").as_str()).await.unwrap();
    admin.pool().execute(sql).await.unwrap();
    admin.close().await.unwrap();
}

fn options_of_clerk(server: &Server) -> DatabaseOptions {
    let url = server.url("postgres").as_str().replace("user=umbel", "user=clerk");
    DatabaseOptions::new(url.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_pools_connect_after_the_renewal_of_all_certificates_and_of_the_password_file() {
    let Some(mut server) = Authority::new().server() else { return };
    let passwords = NamedTempFile::new().unwrap();
    let data = server.data();
    admin(&server, "CREATE ROLE clerk LOGIN PASSWORD 'first'").await;
    admin(&server, "ALTER SYSTEM SET ssl_ca_file = 'authority.crt'").await;
    let rules = "local all all trust\nhostssl all all all scram-sha-256 clientcert=verify-full\n";
    fs::write(data.join("pg_hba.conf"), rules).unwrap();
    renew_certificates(&data);
    fs::write(&passwords, "*:*:*:clerk:first\n").unwrap();
    server.stop();
    server.start_process();

    let (port, files) = (server.url_by_tcp("localhost").port().unwrap(), data.display());
    let url = format!(
        "postgres://clerk@localhost:{port}/postgres?sslmode=verify-full&sslrootcert={files}/authority.crt\
         &sslcert={files}/client.crt&sslkey={files}/client.key&passfile={}",
        passwords.path().display()
    );
    let database = Database::open(&url).await.unwrap();
    // A program may keep only the pool.
    let native = database.postgres().unwrap().pool().clone();
    let both_answer = async || {
        database.pool().execute("SELECT 1").await.is_ok()
            && native.execute("SELECT 1").await.is_ok()
    };
    until(LONG, "both pools connect", &both_answer).await;

    admin(&server, "ALTER ROLE clerk PASSWORD 'second'").await;
    fs::write(&passwords, "*:*:*:clerk:second\n").unwrap();
    renew_certificates(&data);
    server.stop();
    server.start_process();
    until(LONG, "both pools connect again", &both_answer).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_fails_while_only_the_native_pool_cannot_connect() {
    let Some(server) = Server::start() else { return };
    admin(&server, "CREATE ROLE clerk LOGIN").await;
    let mut options = options_of_clerk(&server);
    (options.connections_max, options.health_within) = (1, LONG);
    let database = Database::open_with(options).await.unwrap();
    assert_eq!(database.health().await.unwrap().connections, 1);
    admin(&server, "ALTER ROLE clerk NOLOGIN").await;
    database.health().await.expect("the open connection still works");

    let _native = database.postgres().unwrap();
    for outcome in [database.health().await.map(drop), database.ping().await] {
        let why = outcome.unwrap_err().to_string();
        assert!(why.contains("not permitted to log in"), "{why}");
    }
    admin(&server, "ALTER ROLE clerk LOGIN").await;
    assert_eq!(database.health().await.unwrap().connections, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_is_opened_on_purpose_is_healthy() {
    let Some(mut primary) = Server::start() else { return };
    let standby = primary.start_standby();
    let mut options = DatabaseOptions::new(standby.url("postgres").as_str().parse().unwrap());
    options.health_within = LONG;
    let database = Database::open_with(options).await.unwrap();
    let native = database.postgres().unwrap();
    native.pool().execute("CREATE TABLE item ()").await.expect_err("it is read-only");
    database.health().await.unwrap();
    database.ping().await.unwrap();
}

#[tokio::test]
async fn when_the_server_has_too_many_connections_the_log_says_so() {
    let Some(server) = Server::start() else { return };
    let warnings = Warnings::record();
    admin(&server, "CREATE ROLE clerk LOGIN").await;
    let database = Database::open_with(options_of_clerk(&server)).await.unwrap();
    admin(&server, "ALTER ROLE clerk CONNECTION LIMIT 0").await;
    until(LONG, "the log names the cause", async || {
        database.health().await.is_err() && warnings.text().contains("too many connections")
    })
    .await;
}
