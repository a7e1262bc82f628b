//! Tests of the store. Most of them run on SQLite, on PostgreSQL and behind PgBouncer.

#![cfg(unix)]

/// Makes a test of a case for each of some constructors of `Site`.
macro_rules! on {
    ($($site:ident),+: $case:ident) => {
        mod $case {$(
            #[tokio::test]
            async fn $site() {
                let Some(site) = crate::site::Site::$site().await else { return };
                let case = tokio::time::timeout(crate::site::LONG, super::$case(&site));
                case.await.expect("the case hangs");
                site.end().await;
            }
        )+}
    };
}

mod account;
mod backlogs;
mod calls;
mod copies;
mod dice;
mod erasure;
mod formats;
mod ids;
mod key_events;
mod locks;
mod lookups;
mod model;
mod opening;
mod outages;
mod overlaps;
mod own_sql;
mod own_tables;
mod polls;
mod processes;
mod queues;
mod races;
mod restores;
mod schema;
mod scripts;
mod site;
mod stalls;
mod unique;
mod upgrades;
mod values;
mod wrappers;
mod writable;
