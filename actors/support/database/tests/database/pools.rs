//! Tests that all pools of a database follow its credentials, and that its health covers them.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::NamedTempFile;
use umbel_database::sqlx::Executor;
use umbel_database::{Database, DatabaseOptions};
use umbel_testkit::log::Warnings;
use umbel_testkit::postgres::Server;
use umbel_testkit::until;

const LONG: Duration = Duration::from_secs(60);

/// A new authority, and its certificates for the server and for the role `clerk`, each with its key.
struct Certificates {
    authority: String,
    server: (String, String),
    client: (String, String),
}

impl Certificates {
    fn new() -> Self {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority =
            CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
        let issue = |name: &str| {
            let key = KeyPair::generate().unwrap();
            let mut facts = CertificateParams::new([name.to_owned()]).unwrap();
            facts.distinguished_name.push(DnType::CommonName, name);
            (facts.signed_by(&key, &authority).unwrap().pem(), key.serialize_pem())
        };
        Self { authority: authority.pem(), server: issue("localhost"), client: issue("clerk") }
    }

    /// Writes the files of both sides.
    fn install(&self, folder: &Path) {
        for (name, text) in [
            ("authority.crt", &self.authority),
            ("server.crt", &self.server.0),
            ("server.key", &self.server.1),
            ("client.crt", &self.client.0),
            ("client.key", &self.client.1),
        ] {
            fs::write(folder.join(name), text).unwrap();
        }
        fs::set_permissions(folder.join("client.key"), PermissionsExt::from_mode(0o600)).unwrap();
    }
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
    let Some(passwords) = std::env::var_os("TEST_PASSWORDS") else {
        let passwords = NamedTempFile::new().unwrap();
        let variables = ["PGPASSFILE", "TEST_PASSWORDS"].map(|name| (name, passwords.path()));
        let mut child = umbel_testkit::this_test();
        let child = child.envs(variables).env_remove("PGPASSWORD").output().unwrap();
        let report = String::from_utf8_lossy(&child.stdout);
        return assert!(report.contains("test result: ok. 1 passed;"), "{report}");
    };
    let first = Certificates::new();
    let Some(mut server) = Server::start_with_tls(&first.server.0, &first.server.1) else { return };
    let data = server.data();
    admin(&server, "CREATE ROLE clerk LOGIN PASSWORD 'first'").await;
    admin(&server, "ALTER SYSTEM SET ssl_ca_file = 'authority.crt'").await;
    let rules = "local all all trust\nhostssl all all all scram-sha-256 clientcert=verify-full\n";
    fs::write(data.join("pg_hba.conf"), rules).unwrap();
    first.install(&data);
    fs::write(&passwords, "*:*:*:clerk:first\n").unwrap();
    server.stop();
    server.start_process();

    let (port, files) = (server.url_by_tcp("localhost").port().unwrap(), data.display());
    let url = format!(
        "postgres://clerk@localhost:{port}/postgres?sslmode=verify-full&sslrootcert={files}/authority.crt\
         &sslcert={files}/client.crt&sslkey={files}/client.key"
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
    Certificates::new().install(&data);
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
