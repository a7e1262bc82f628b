//! Tests of URLs as `psql` and hosted databases have them, on a real server.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, UnixStream};
use tokio::task::JoinSet;
use umbel_database::sqlx::{self, Executor};
use umbel_database::{Database, OperationError};
use umbel_testkit::postgres::{PASSWORD, Server};
use umbel_testkit::{skip, this_test, until};

use crate::support::access::{
    Authority, answer, has_opened_as_child, open_in, refused, with, write,
};

const PATIENCE: Duration = Duration::from_secs(60);

/// Returns the directory of a server's socket.
fn socket(server: &Server) -> String {
    server.url("").query_pairs().find(|it| it.0 == "host").unwrap().1.into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_forms_of_libpq_and_of_hosted_databases_lead_to_their_session() {
    let Some(server) = Authority::new().server() else { return };
    let (socket, url) = (socket(&server), server.url_by_tcp("localhost"));
    let port = url.port().unwrap();
    let admin = Database::open(url.as_str()).await.unwrap();
    admin.pool().execute(r#"CREATE SCHEMA "My shop""#).await.unwrap();
    admin.pool().execute("CREATE ROLE odd LOGIN PASSWORD 'a#b+c@d'").await.unwrap();
    let session = "SELECT concat_ws(' ', current_user, current_schema(), ssl,
        nullif(current_setting('application_name'), '')) FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    for (url, wanted) in [
        (format!("postgresql://umbel:x@/postgres?host={socket}&port={port}"), "umbel public f"),
        (with(&server.url("postgres"), &[("sslmode", "require")]), "umbel public f"),
        (format!("postgres://odd:a#b+c@d@localhost:{port}/postgres"), "odd public t"),
        (format!("postgres://odd@localhost:{port}/postgres?password=a#b+c@d"), "odd public t"),
        (
            format!(
                "host=localhost port = {port} user=umbel password='{PASSWORD}' dbname=postgres"
            ),
            "umbel public t",
        ),
        (format!("{url}?schema=My%20shop&ssl=true"), "umbel My shop t"),
        (format!("{url}?pgbouncer=true&supa=base-pooler.x&sslmode=no-verify"), "umbel public t"),
        (format!("{url}?fallback_application_name=till&sslmode=disable"), "umbel public f till"),
        (
            format!("{url}?target_session_attrs=read-write&load_balance_hosts=random"),
            "umbel public t",
        ),
    ] {
        assert_eq!(answer(&url, session).await, wanted, "{url}");
    }
    for wanted in ["standby", "read-only"] {
        let why = refused(&format!("{url}?target_session_attrs={wanted}")).await;
        assert!(why.to_string().contains("target_session_attrs"), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_give_the_parts_that_a_url_lacks() {
    if has_opened_as_child().await {
        return;
    }
    let Some(server) = Authority::new().server() else { return };
    let port = server.url_by_tcp("localhost").port().unwrap().to_string();
    let mut child = this_test();
    child.envs([("PGHOST", "not..there"), ("PGHOSTADDR", "127.0.0.1"), ("PGPORT", &port)]);
    child.envs([("PGUSER", "umbel"), ("PGPASSWORD", PASSWORD), ("PGSSLMODE", "disable")]);
    assert_eq!(open_in(&mut child, "postgres:///postgres"), "opened");
}

#[tokio::test(flavor = "multi_thread")]
async fn each_pool_follows_the_password_file() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let mut url = server.url_by_tcp("localhost");
    url.set_password(None).unwrap();
    let roots = write(&folder, "ca.pem", authority.pem());
    let file = write(&folder, "pgpass", "elsewhere:*:*:*:other\n");
    let url = with(&url, &[("passfile", &file), ("sslmode", "require"), ("sslrootcert", &roots)]);
    assert!(refused(&url).await.to_string().contains("has no line for"));

    write(&folder, "pgpass", format!("\u{feff}localhost:*:postgres:umbel:{PASSWORD}\r\n"));
    set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    assert!(refused(&url).await.to_string().contains("chmod 600"));
    set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    let database = Database::open(&url).await.unwrap();

    let admin = Database::open(server.url("postgres").as_str()).await.unwrap();
    admin.pool().execute("ALTER ROLE umbel PASSWORD 'a:b'").await.unwrap();
    write(&folder, "pgpass", r"*:*:*:umbel:a\:b");
    let postgres = database.postgres().unwrap();
    let connect =
        async || database.acquire().await.is_ok() && postgres.pool().acquire().await.is_ok();
    until(PATIENCE, "both pools have the new password", connect).await;
}

/// Passes the connections of a port to a server.
async fn forward(listener: TcpListener, socket: String) {
    let mut connections = JoinSet::new();
    while let Ok((mut client, _)) = listener.accept().await {
        let path = format!("{socket}/.s.PGSQL.5432");
        connections.spawn(async move {
            copy_bidirectional(&mut client, &mut UnixStream::connect(path).await?).await
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_with_several_addresses_leads_to_the_one_that_can_write() {
    if has_opened_as_child().await {
        return;
    }
    // The child has a file of hosts of its own, and no other source of names.
    let folder = TempDir::new().unwrap();
    let hosts = write(&folder, "hosts", "127.0.0.1 pair\n127.0.0.2 pair\n");
    let sources = write(&folder, "nsswitch.conf", "hosts: files\n");
    let mounts =
        format!("mount --bind {hosts} /etc/hosts && mount --bind {sources} /etc/nsswitch.conf");
    let child = || {
        let mut child = Command::new("unshare");
        child.args([
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            &format!("{mounts} && exec \"$@\""),
            "sh",
        ]);
        child
    };
    if !child().arg("true").status().is_ok_and(|it| it.success()) {
        return skip("namespaces", "allow user namespaces");
    }
    let (Some(mut standby), Some(primary)) = (Server::start(), Server::start()) else { return };
    for server in [&standby, &primary] {
        answer(server.url("postgres").as_str(), "SELECT 'ready'").await;
    }
    standby.become_a_replica();
    answer(standby.url("postgres").as_str(), "SELECT 'ready'").await;
    let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = first.local_addr().unwrap().port();
    let second = TcpListener::bind(("127.0.0.2", port)).await.unwrap();
    let mut ports = JoinSet::new();
    ports.spawn(forward(first, socket(&standby)));
    ports.spawn(forward(second, socket(&primary)));

    let test = this_test();
    for (wanted, outcome) in [("any", "opened a standby"), ("read-write", "opened")] {
        let url = format!(
            "postgres://umbel@pair:{port}/postgres?sslmode=disable&target_session_attrs={wanted}"
        );
        assert_eq!(open_in(child().arg(test.get_program()).args(test.get_args()), &url), outcome);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_server_has_its_class_and_no_line_of_the_servers_source() {
    let Some(server) = Server::start() else { return };
    let database = Database::open(server.url("postgres").as_str()).await.unwrap();
    // Version 17 introduces `transaction_timeout`, whose code this is.
    let expire = "DO $$ BEGIN RAISE 'too long' USING ERRCODE = '25P04'; END $$";
    let in_transaction = database.transact(async |it| Ok(it.execute(expire).await?)).await;
    let outside = database.run(async |it| it.execute(expire).await).await;
    for why in [in_transaction.unwrap_err(), outside.unwrap_err()] {
        assert!(why.is_of_availability(), "{why}");
        assert!(why.to_string().contains("too long; "), "{why}");
        let OperationError::Failed(sqlx::Error::Database(why)) = why else { panic!("{why}") };
        assert!(why.try_downcast_ref::<sqlx::postgres::PgDatabaseError>().is_some());
    }
}
