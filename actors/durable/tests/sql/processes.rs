//! A real process that is killed, or that kills itself.

use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use umbel::System;
use umbel::actors::{Clock, WallClock};
use umbel::durable::{Durables, SqlStore, StartError, Which};

use crate::account::{Bank, CHILD_URL, MAIL};
use crate::site::{Site, database};

const NAME: &str = "processes::a_killed_process_keeps_all_that_it_has_answered::sqlite";
const ABORTING: &str = "processes::a_message_that_aborts_its_process_can_be_set_aside::sqlite";
const CENTS: i64 = 1_000_000;

on!(sqlite, postgres, pgbouncer: a_killed_process_keeps_all_that_it_has_answered);
async fn a_killed_process_keeps_all_that_it_has_answered(site: &Site) {
    if let Ok(url) = std::env::var(CHILD_URL) {
        return transfer_for_ever(&url).await;
    }
    let (mut answered, rounds) = (0, 3);
    for _ in 0..rounds {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", NAME, "--nocapture"]).env(CHILD_URL, &site.url);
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

on!(sqlite, postgres: a_message_that_aborts_its_process_can_be_set_aside);
async fn a_message_that_aborts_its_process_can_be_set_aside(site: &Site) {
    if let Ok(url) = std::env::var(CHILD_URL) {
        let _bank = Bank::start(&SqlStore::new(database(&url).await).await.unwrap()).await;
        return std::future::pending().await;
    }
    let store = site.open().await;
    let bank = Bank::start(&store).await;
    let ada = bank.accounts.get("ada");
    ada.deposit(5).await.unwrap();
    ada.subscribe().await.unwrap();
    bank.stop().await;
    store.tell_in(&mut store.database().acquire().await.unwrap(), ada.overflow()).await.unwrap();
    drop((ada, store));
    for _ in 0..2 {
        let files = tempfile::TempDir::new().unwrap();
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", ABORTING]).env(CHILD_URL, &site.url).kill_on_drop(true);
        let ended = command.env("TMPDIR", files.path()).current_dir(&files).output().await.unwrap();
        assert_eq!(ended.status.signal(), Some(6), "{ended:?}");
    }

    // This is the statement of the manual.
    let now = WallClock.now().as_millis();
    site.execute(&format!(
        "UPDATE umbel_mail SET due = 9223372036854775807, error = 'set aside'
        WHERE kind = 'Account' AND key = 'ada' AND due <= {now}"
    ))
    .await;
    let bank = Bank::start(&site.open().await).await;
    let [dead] = &bank.accounts.dead(None).await.unwrap()[..] else { panic!("one dead letter") };
    assert_eq!((&*dead.error, bank.accounts.get("ada").balance().await), ("set aside", Ok(5)));
    assert_eq!(bank.accounts.retry(Which::All).await, Ok(1));
    site.until(MAIL, 2).await;
    assert_eq!(bank.accounts.get("ada").balance().await, Ok(10));
}
