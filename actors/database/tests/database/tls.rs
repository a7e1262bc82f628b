//! Tests of TLS to a PostgreSQL server. Each test has its own server.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use rcgen::{
    CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType, DnValue,
    KeyIdMethod, RevokedCertParams, date_time_ymd,
};
use tempfile::TempDir;
use umbel_database::sqlx::{self, AssertSqlSafe, ConnectOptions, Executor};
use umbel_database::{AcquireError, Database, DatabaseOptions, OpenError};
use umbel_testkit::postgres::Server;
use umbel_testkit::{this_test, until};

use crate::support::access::{
    Authority, answer, has_opened_as_child, open_in, refused, with, write,
};

const VERSION: &str = "SELECT version FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
const PATIENCE: Duration = Duration::from_secs(60);

async fn assert_untrusted(url: &str, cause: &str) {
    let why = refused(url).await;
    assert!(matches!(&why, OpenError::Untrusted { .. }), "{why}");
    assert!(why.to_string().contains(cause), "{why}");
}

/// Returns an authority with the name of a public one, and with a key of its own.
///
/// No test has the key of a public authority. But the error shows whether the client knows the
/// issuer: it is `UnknownIssuer` only if no trusted authority has this name.
fn namesake() -> Authority {
    let mut facts = CertificateParams::default();
    facts.distinguished_name = DistinguishedName::new();
    for (part, text) in [
        (DnType::CountryName, "US"),
        (DnType::OrganizationName, "Internet Security Research Group"),
        (DnType::CommonName, "ISRG Root X1"),
    ] {
        facts.distinguished_name.push(part, DnValue::PrintableString(text.try_into().unwrap()));
    }
    Authority::with(facts)
}

#[tokio::test(flavor = "multi_thread")]
async fn with_sslrootcert_no_pool_trusts_a_public_authority() {
    let (authority, folder) = (namesake(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let url = server.url_by_tcp("localhost");
    assert_untrusted(&with(&url, &[("sslmode", "verify-full")]), "Signature").await;

    for mode in ["require", "verify-ca", "verify-full"] {
        let file = write(&folder, "ca.pem", authority.pem());
        let url = with(&url, &[("sslmode", mode), ("sslrootcert", &file)]);
        assert_eq!(answer(&url, VERSION).await, "TLSv1.3");

        // The pools have no connection yet, and each new one reads the file.
        let database = Database::open(&url).await.unwrap();
        write(&folder, "ca.pem", Authority::new().pem());
        let any = database.acquire().await.unwrap_err();
        assert!(matches!(any, AcquireError::Unreachable(_)), "{any}");
        let native = database.postgres().unwrap().pool().acquire().await.unwrap_err();
        for why in [any.to_string(), native.to_string()] {
            assert!(why.contains("UnknownIssuer"), "{mode}: {why}");
        }
        assert_untrusted(&url, "UnknownIssuer").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_authorities_of_the_system_of_a_variable_or_of_the_home_are_the_only_ones() {
    if has_opened_as_child().await {
        return;
    }
    let (authority, home) = (namesake(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let url = server.url_by_tcp("localhost");
    for (pem, outcome) in [(authority.pem(), "opened"), (Authority::new().pem(), "UnknownIssuer")] {
        let file = write(&home, ".postgresql/root.crt", &pem);
        for (option, variable, value) in [
            (("sslrootcert", "system"), "SSL_CERT_FILE", &*file),
            (("sslmode", "require"), "PGSSLROOTCERT", &file),
            (("sslmode", "verify-ca"), "PGSSLROOTCERT", &pem),
            (("sslmode", "verify-full"), "HOME", home.path().to_str().unwrap()),
        ] {
            let got = open_in(this_test().env(variable, value), &with(&url, &[option]));
            assert!(got.contains(outcome) && !got.contains("could not"), "{variable}: {got}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_verify_full_checks_the_name_and_hostaddr_does_not_replace_it() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let file = write(&folder, "ca.pem", authority.pem());
    let by_address = server.url_by_tcp("127.0.0.1");
    let url =
        |mode, further| with(&by_address, &[("sslmode", mode), ("sslrootcert", &file), further]);

    assert_untrusted(&url("verify-full", ("sslsni", "1")), "not valid for name").await;
    assert_eq!(answer(&url("require", ("sslsni", "0")), VERSION).await, "TLSv1.3");
    let older = url("verify-ca", ("ssl_max_protocol_version", "TLSv1.2"));
    assert_eq!(answer(&older, VERSION).await, "TLSv1.2");
    let named = url("verify-full", ("host", "localhost"));
    assert_eq!(answer(&format!("{named}&hostaddr=127.0.0.1"), VERSION).await, "TLSv1.3");

    let why = refused(&format!("{named}&password=wrong")).await;
    assert!(matches!(&why, OpenError::Refused { .. }), "{why}");
    assert!(
        why.to_string().ends_with("password authentication failed for user \"umbel\""),
        "{why}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_self_signed_certificate_is_trusted_by_itself_until_it_expires() {
    let folder = TempDir::new().unwrap();
    for last_year in [4000, 2001] {
        let mut facts = CertificateParams::new(["localhost".to_owned()]).unwrap();
        facts.not_after = date_time_ymd(last_year, 1, 1);
        let own = Authority::with(facts);
        let key = own.0.key().serialize_pem();
        let Some(server) = Server::start_with_tls(&own.pem(), &key) else { return };
        let url = |host, pem| {
            let file = write(&folder, "ca.pem", pem);
            with(&server.url_by_tcp(host), &[("sslmode", "verify-full"), ("sslrootcert", &file)])
        };
        if last_year == 2001 {
            return assert_untrusted(&url("localhost", own.pem()), "expired").await;
        }
        assert_eq!(answer(&url("localhost", own.pem()), VERSION).await, "TLSv1.3");
        assert_untrusted(&url("127.0.0.1", own.pem()), "not valid for name").await;
        assert_untrusted(&url("localhost", Authority::new().pem()), "certificate").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_certificate_is_refused() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let file = write(&folder, "ca.pem", authority.pem());
    let revoking = |serial: u64| {
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial.into(),
                revocation_time: date_time_ymd(2020, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = write(&folder, "crl.pem", list.signed_by(&authority.0).unwrap().pem().unwrap());
        let options = [("sslmode", "require"), ("sslrootcert", &file), ("sslcrl", &list)];
        with(&server.url_by_tcp("localhost"), &options)
    };
    assert_eq!(answer(&revoking(8), VERSION).await, "TLSv1.3");
    assert_untrusted(&revoking(7), "Revoked").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_with_a_mark_with_indentation_or_on_one_line_are_read() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let for_server = write(&folder, "clients.pem", authority.pem());
    set_permissions(&folder, Permissions::from_mode(0o755)).unwrap();
    set_permissions(&for_server, Permissions::from_mode(0o644)).unwrap();
    let admin = Database::open(server.url("postgres").as_str()).await.unwrap();
    let setting = format!("ALTER SYSTEM SET ssl_ca_file = '{for_server}'");
    admin.pool().execute(AssertSqlSafe(setting)).await.unwrap();
    admin.pool().execute("SELECT pg_reload_conf()").await.unwrap();

    let url = |(certificate, key): (String, String)| {
        let roots = write(&folder, "ca.pem", format!("\u{feff}{}", authority.pem()));
        let certificate = write(&folder, "client.pem", certificate.replace('\n', "\n    "));
        let key = write(&folder, "client.key", key.replace('\n', " "));
        let files = [("sslrootcert", &*roots), ("sslcert", &certificate), ("sslkey", &key)];
        with(&server.url_by_tcp("localhost"), &files) + "&sslmode=verify-full"
    };
    let known = url(authority.issue("clerk"));
    let client = "SELECT coalesce(client_dn, '') FROM pg_stat_ssl WHERE pid = pg_backend_pid()";
    let is_asked = async || {
        let database = Database::open(&known).await.unwrap();
        let name = sqlx::query_scalar::<_, String>(client).fetch_one(database.pool()).await;
        name.unwrap() == "/CN=clerk"
    };
    until(PATIENCE, "the server asks for a certificate", is_asked).await;
    assert_eq!(answer(&known, client).await, "/CN=clerk");
    assert_eq!(answer(&format!("{known}&sslcertmode=disable"), client).await, "");
    assert_untrusted(&url(namesake().issue("stranger")), "UnknownCA").await;
}

#[tokio::test]
async fn a_file_that_cannot_be_used_is_reported_at_once_with_its_cause() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let (certificate, key) = authority.issue("clerk");
    let der = write(&folder, "ca.der", authority.0.der());
    let certificate = write(&folder, "client.pem", certificate);
    let locked = write(&folder, "locked.key", key.replace("PRIVATE", "ENCRYPTED PRIVATE"));
    let other = write(&folder, "other.key", authority.issue("other").1);
    for (options, cause) in [
        ("sslrootcert=/nowhere/ca.pem".into(), "sslrootcert=/nowhere/ca.pem: No such file"),
        (format!("sslrootcert={der}"), "DER"),
        (format!("sslrootcert={other}"), "no certificate in it, but a private key"),
        (format!("sslcert={certificate}&sslkey={locked}"), "encrypted"),
        (format!("sslcert={certificate}&sslkey={other}"), "does not belong to"),
        (format!("sslcert={certificate}&sslkey=/nowhere"), "sslkey: No such file"),
        ("sslrootcert=/dev/zero".into(), "larger than"),
    ] {
        // The error ends the attempt before it dials.
        let url = format!("postgres://not..there/shop?sslmode=require&{options}");
        let why = refused(&url).await;
        assert!(matches!(&why, OpenError::Refused { .. }), "{why}");
        assert!(why.to_string().contains(cause), "{why}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pool_with_files_survives_its_database_handle_and_a_restart_of_the_server() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(mut server) = authority.server() else { return };
    let file = write(&folder, "ca.pem", authority.pem());
    let options = [("sslmode", "require"), ("sslrootcert", &file), ("options", "-c work_mem=9MB")];
    let url = with(&server.url_by_tcp("localhost"), &options);
    let mut options = DatabaseOptions::new(url.parse().unwrap());
    options.statement_within = Some(Duration::from_secs(600));
    options.acquire_within = PATIENCE;
    let pool = Database::open_with(options).await.unwrap().pool().clone();

    let settings = "SELECT current_setting('work_mem') || current_setting('statement_timeout')";
    let got: String = sqlx::query_scalar(settings).fetch_one(&pool).await.unwrap();
    assert_eq!(got, "9MB10min");
    let large = "tea ".repeat(1 << 20);
    let echo = sqlx::query_scalar::<_, String>("SELECT $1").bind(&large).fetch_one(&pool).await;
    assert!(echo.unwrap() == large);

    server.stop();
    let mut impatient = DatabaseOptions::new(url.parse().unwrap());
    impatient.open_within = Duration::from_secs(1);
    let why = Database::open_with(impatient).await.unwrap_err();
    assert!(matches!(why, OpenError::NoAnswer { .. }), "{why}");
    server.start_process();
    pool.execute("SELECT 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn another_local_client_cannot_use_the_tunnel() {
    let (authority, folder) = (Authority::new(), TempDir::new().unwrap());
    let Some(server) = authority.server() else { return };
    let file = write(&folder, "ca.pem", authority.pem());
    let url =
        with(&server.url_by_tcp("localhost"), &[("sslmode", "require"), ("sslrootcert", &file)]);
    let database = Database::open(&url).await.unwrap();
    let own = database.pool().connect_options();
    own.connect().await.unwrap();
    for options in ["", "umbel-tunnel:0123456789abcdef0123456789abcdef,"] {
        let mut stranger = (*own).clone();
        let pairs = own.database_url.query_pairs().filter(|(key, _)| key != "options");
        let url = &mut stranger.database_url;
        url.query_pairs_mut().clear().extend_pairs(pairs).append_pair("options", options);
        assert!(matches!(stranger.connect().await, Err(sqlx::Error::Io(_))), "{options}");
    }
}
