//! The ids of turns in several databases, and the rows that keep them apart.

use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{CopyOptions, Durables, SqlStore, Turn};

use crate::account::MAIL;
use crate::formats::load_2;
use crate::site::{LONG, Site};

const USES: &str = "SELECT count(*) FROM umbel_receipt WHERE key = ''";

/// Takes the turns of `Plan` back, as a failover to a standby that has missed them does.
const LOSE: &str =
    "DELETE FROM umbel_receipt WHERE kind = 'Plan'; DELETE FROM umbel_state WHERE kind = 'Plan'";

/// The state is the id of the last charge.
#[derive(Default, Serialize, Deserialize)]
struct Plan(String);

#[umbel::actor(durable)]
impl Plan {
    pub fn renew(&mut self, turn: &mut Turn<Self>) -> String {
        turn.send(turn.me().charge());
        turn.id()
    }

    pub fn charge(&mut self, turn: &mut Turn<Self>) {
        self.0 = turn.id();
    }

    pub fn charged(&self) -> String {
        self.0.clone()
    }
}

/// Starts a process that purges the plan and renews it. Returns the ids of the renewal and of its charge.
async fn renew(site: &Site) -> [String; 2] {
    let (system, store) = (System::new("paper"), site.open().await);
    let plans = Durables::start(&system, store).await.unwrap().run::<Plan>().await.unwrap();
    plans.purge("ada").await.unwrap();
    let renewal = plans.get("ada").renew().once("renewal").await.unwrap();
    site.until(&format!("{MAIL} WHERE kind = 'Plan'"), 0).await;
    let charge = plans.get("ada").charged().once("read").await.unwrap();
    system.shutdown(LONG).await;
    [renewal, charge]
}

fn assert_differ(one: &[String; 2], other: &[String; 2]) {
    assert!(one[0] != other[0] && one[1] != other[1], "{one:?} {other:?}");
}

on!(sqlite, postgres, pgbouncer: the_same_call_has_other_ids_in_another_new_database);
async fn the_same_call_has_other_ids_in_another_new_database(site: &Site) {
    let other = Site::sqlite().await.unwrap();
    assert_differ(&renew(site).await, &renew(&other).await);
}

on!(sqlite, postgres: a_lost_turn_gets_its_ids_again_and_a_purged_one_does_not);
async fn a_lost_turn_gets_its_ids_again_and_a_purged_one_does_not(site: &Site) {
    let first = renew(site).await;
    site.execute(LOSE).await;
    assert_eq!(renew(site).await, first);
    assert_differ(&renew(site).await, &first);
    // The calls that have neither sent mail nor read their id leave no row.
    assert_eq!(site.number(USES).await, 2);
}

on!(sqlite, postgres: a_database_of_an_earlier_release_keeps_its_ids);
async fn a_database_of_an_earlier_release_keeps_its_ids(site: &Site) {
    load_2(site).await;
    assert_eq!(renew(site).await, ["Plan/ada/renewal", "4f87b0c355386086"]);
}

on!(sqlite, postgres: a_database_with_an_identity_of_version_1_keeps_its_ids);
async fn a_database_with_an_identity_of_version_1_keeps_its_ids(site: &Site) {
    load_2(site).await;
    site.execute(include_str!("formats/identity-1.sql")).await;
    assert_eq!(renew(site).await, ["Plan/ada/renewal/55ad449a844e6231", "e6094aa69ecd577c"]);
}

on!(postgres: a_copy_has_the_ids_of_its_source);
async fn a_copy_has_the_ids_of_its_source(site: &Site) {
    let source = Site::sqlite().await.unwrap();
    source.open().await;
    let backup = source.file("backup.db").unwrap();
    source.execute(&format!("VACUUM INTO '{}'", backup.display())).await;
    site.open().await;
    let from = format!("sqlite:{}", backup.display());
    SqlStore::copy(&from, &site.url, CopyOptions::default()).await.unwrap();
    assert_eq!(renew(site).await, renew(&source).await);
}
