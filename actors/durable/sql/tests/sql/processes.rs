//! A real process that is killed.

use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use umbel::System;
use umbel::durable::{Durables, SqlStore, StartError};

use crate::account::{Bank, MAIL};
use crate::site::{Site, database};

const NAME: &str = "processes::a_killed_process_keeps_all_that_it_has_answered::sqlite";
const URL: &str = "UMBEL_TEST_URL";
const CENTS: i64 = 1_000_000;

on!(sqlite, postgres, pgbouncer: a_killed_process_keeps_all_that_it_has_answered);
async fn a_killed_process_keeps_all_that_it_has_answered(site: &Site) {
    if let Ok(url) = std::env::var(URL) {
        return transfer_for_ever(&url).await;
    }
    let (mut answered, rounds) = (0, 3);
    for _ in 0..rounds {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", NAME, "--nocapture"]).env(URL, &site.url);
        // The child cannot remove its temporary files.
        let files = tempfile::TempDir::new().unwrap();
        command.env("TMPDIR", files.path()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().unwrap();
        let (mut lines, enough) =
            (BufReader::new(child.stdout.take().unwrap()).lines(), answered + 20);
        while let Some(line) = lines.next_line().await.unwrap() {
            answered += i64::from(line.ends_with("answered"));
            if answered == enough && child.id().is_some() {
                if site.file("").is_some() {
                    let second = Durables::start(&System::new("second"), site.open().await).await;
                    assert!(matches!(second, Err(StartError::Store(_))), "{second:?}");
                }
                child.kill().await.unwrap();
            }
        }
        assert!(answered >= enough, "the process has ended by itself");
    }
    let bank = Bank::start(&site.open().await).await;
    let sent = CENTS - bank.accounts.get("ada").balance().await.unwrap();
    assert!((answered..=answered + rounds).contains(&sent), "{answered} answered, {sent} sent");
    site.until(MAIL, 0).await;
    assert_eq!(bank.accounts.get("bob").balance().await, Ok(sent));
}

/// The work of the child.
async fn transfer_for_ever(url: &str) {
    let bank = Bank::start(&SqlStore::new(database(url).await).await.unwrap()).await;
    let ada = bank.accounts.get("ada");
    ada.deposit(CENTS).once("opening").await.unwrap();
    loop {
        ada.transfer("bob".into(), 1).await.unwrap();
        println!("answered");
    }
}
