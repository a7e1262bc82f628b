//! Follows the pages in `docs/tutorial` as a reader does, with real processes.
//!
//! `TEST_UMBEL` names another `umbel` command. With a git URL of Umbel in `TEST_TUTORIAL_GIT`, the real cargo builds the
//! reader's package. The last chapter needs `TEST_POSTGRES_URL`.
#![cfg(target_os = "linux")]

mod cargo;
mod output;
mod page;
mod reader;
mod shell;

use umbel::database::Database;
use umbel::database::sqlx::{AssertSqlSafe, Executor};
use url::Url;

use crate::reader::Reader;

#[tokio::test]
async fn the_first_five_chapters_print_what_their_pages_show() {
    Reader::new(None).follow(1..=5).await;
}

#[tokio::test]
async fn the_simulation_finds_the_planted_bug_and_passes_after_the_fix() {
    Reader::new(None).follow(6..=6).await;
}

#[tokio::test]
async fn the_last_chapter_upgrades_a_cluster_and_loses_nothing() {
    let Ok(server) = std::env::var("TEST_POSTGRES_URL") else {
        return umbel_testkit::skip("postgres", "set TEST_POSTGRES_URL");
    };
    let name = format!("umbel_tutorial_{}", std::process::id());
    let mut url = Url::parse(&server).unwrap();
    url.set_path(&name);
    let server = Database::open(&server).await.unwrap();
    let administer = async |sql: String| server.pool().execute(AssertSqlSafe(sql)).await.unwrap();
    administer(format!("CREATE DATABASE {name}")).await;
    Reader::new(Some(url.as_str())).follow(7..=7).await;
    administer(format!("DROP DATABASE {name} WITH (FORCE)")).await;
}
