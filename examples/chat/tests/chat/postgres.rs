//! A server of PostgreSQL and a network namespace for one test.

use std::io::{Read, Seek, SeekFrom};
use std::{env, fs};

use umbel::database::{Database, sqlx};
use umbel_testkit::postgres::Server;
use umbel_testkit::site::{LONG, Site, has_own_network};
use umbel_testkit::until;

const URL: &str = "TEST_CHAT_DATABASE";

/// Returns a site in the namespace of the calling test. Outside, runs the test in one and returns `None`.
pub(crate) async fn site() -> Option<Site> {
    if let Ok(url) = env::var(URL) {
        return Some(Site::new("chat", Some(&url)));
    }
    // The namespace may have no user but root, as which the server does not run.
    let server = Server::start()?;
    let url = server.url("postgres").to_string();
    until(LONG, "PostgreSQL is ready", async || Database::open(&url).await.is_ok()).await;
    let database = Database::open(&url).await.unwrap();
    for sql in [
        "ALTER DATABASE postgres SET log_statement = 'all'",
        "ALTER DATABASE postgres SET log_parameter_max_length = 0",
    ] {
        sqlx::query(sql).execute(database.pool()).await.unwrap();
    }
    database.close().await.unwrap();
    has_own_network(&[(URL, &url)]).await;
    None
}

/// Returns the server's log from this byte on. `LOG:` begins each statement.
pub(crate) fn log(site: &Site, from: usize) -> String {
    let (_, folder) = site.database.rsplit_once("host=").unwrap();
    let mut file = fs::File::open(format!("{folder}/log")).unwrap();
    file.seek(SeekFrom::Start(from as u64)).unwrap();
    let mut text = String::new();
    file.read_to_string(&mut text).unwrap();
    text
}
