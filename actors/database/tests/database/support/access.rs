//! Certificates, files and variables that give access to a server.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use umbel_database::{Database, OpenError, sqlx};
use umbel_testkit::postgres::{PASSWORD, Server};
use url::Url;

pub(crate) struct Authority(pub(crate) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        Self::with(CertificateParams::default())
    }

    pub(crate) fn with(mut facts: CertificateParams) -> Self {
        facts.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(facts, KeyPair::generate().unwrap()).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns a certificate with the serial number 7, and its key.
    pub(crate) fn issue(&self, name: &str) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut facts = CertificateParams::new([name.to_owned()]).unwrap();
        facts.distinguished_name.push(DnType::CommonName, name);
        facts.serial_number = Some(7.into());
        (facts.signed_by(&key, &self.0).unwrap().pem(), key.serialize_pem())
    }

    /// Starts a server with a certificate for `localhost`.
    pub(crate) fn server(&self) -> Option<Server> {
        let (certificate, key) = self.issue("localhost");
        Server::start_with_tls(&certificate, &key)
    }
}

/// Writes a file that only its owner can read, and returns its path.
pub(crate) fn write(folder: &TempDir, name: &str, content: impl AsRef<[u8]>) -> String {
    let path = folder.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(&path, content).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    path.to_str().unwrap().to_owned()
}

pub(crate) fn with(url: &Url, options: &[(&str, &str)]) -> String {
    let mut url = url.clone();
    url.query_pairs_mut().extend_pairs(options);
    url.into()
}

/// Returns the error of opening a database. Checks that it does not contain the password.
pub(crate) async fn refused(url: &str) -> OpenError {
    let why = Database::open(url).await.map(drop).expect_err(url);
    let text = format!("{why} {why:?}");
    assert!(!text.contains(PASSWORD) && !text.contains("p%40ss"), "{text}");
    why
}

/// Opens a database, and returns the text that a query gives on each of its pools.
pub(crate) async fn answer(url: &str, query: &'static str) -> String {
    let database = Database::open(url).await.expect(url);
    let any: String = sqlx::query_scalar(query).fetch_one(database.pool()).await.unwrap();
    let postgres = database.postgres().unwrap();
    let native: String = sqlx::query_scalar(query).fetch_one(postgres.pool()).await.unwrap();
    assert_eq!(any, native);
    database.close().await.unwrap();
    any
}

const VARIABLE: &str = "UMBEL_TEST_OPEN";

/// Opens a database in a child process, and returns `opened` or the error. `child` runs the calling
/// test, which must begin with [`has_opened_as_child`].
pub(crate) fn open_in(child: &mut Command, url: &str) -> String {
    let output = child.arg("--nocapture").env(VARIABLE, url).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let (_, outcome) = report.split_once("outcome: ").unwrap_or_else(|| panic!("{output:?}"));
    outcome.lines().next().unwrap().to_owned()
}

pub(crate) async fn has_opened_as_child() -> bool {
    let Ok(url) = std::env::var(VARIABLE) else { return false };
    match Database::open(&url).await {
        Ok(database) => {
            let query = "SELECT pg_is_in_recovery()";
            let is_standby = sqlx::query_scalar(query).fetch_one(database.pool()).await.unwrap();
            println!("outcome: {}", if is_standby { "opened a standby" } else { "opened" });
        }
        Err(why) => println!("outcome: {why}"),
    }
    true
}
