//! The search for mail by its id.

use umbel::durable::store::{Commit, Lookup, Mail, NEVER, Posted, shard_of};

use crate::calls::{KIND, claim, plain, set};
use crate::site::Site;

on!(model, sqlite, postgres, pgbouncer: a_lookup_finds_only_the_mail_of_its_kind_that_is_due_at_once);
async fn a_lookup_finds_only_the_mail_of_its_kind_that_is_due_at_once(site: &Site) {
    let store = site.store().await;
    let post = |kind, key, id, due| Posted { kind, mail: Mail { due, ..plain(id, key, "0") } };
    let mut mail: Vec<_> = (100..200).map(|id| post(KIND, "a", id, 0)).collect();
    mail.extend([post(KIND, "a", i64::MIN, 0), post(KIND, "b", i64::MAX, 0)]);
    mail.extend([post(KIND, "a", 1, 5), post(KIND, "a", 2, NEVER), post("other", "a", 3, 0)]);
    let held = claim(&*store, "a", 1).await.unwrap();
    store.commit(&Commit { mail, ..set(held, "a", 1, 2) }).await.unwrap();

    let mut lookup = Lookup::default();
    lookup.kind = KIND;
    lookup.shards = ["a", "b", "c"].map(shard_of).into();
    lookup.ids = [i64::MIN, 1, 2, 3, 4, 100, i64::MAX].into();
    let mut found = store.waiting(&lookup).await.unwrap();
    found.sort_unstable();
    assert_eq!(found, [i64::MIN, 100, i64::MAX]);
}

on!(sqlite: a_lookup_finds_recent_mail_without_reading_the_backlog);
async fn a_lookup_finds_recent_mail_without_reading_the_backlog(site: &Site) {
    let store = site.store().await;
    // The id of the second row overflows, so a query fails if it reads that row.
    site.execute(
        "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
        SELECT 'Job', 0, 0, column1, 0, 0, 'a', '0', 3 FROM (VALUES (1), (-9223372036854775808), (3), (4));
        ALTER TABLE umbel_mail RENAME id TO stored_id;
        ALTER TABLE umbel_mail ADD id ANY AS (abs(stored_id))",
    )
    .await;
    let mut lookup = Lookup::default();
    lookup.kind = "Job";
    lookup.shards = [0].into();
    lookup.ids = [3].into();
    assert_eq!(store.waiting(&lookup).await.unwrap(), [3]);
    lookup.ids = [1].into();
    let why = store.waiting(&lookup).await.unwrap_err();
    assert!(why.to_string().contains("integer overflow"), "{why}");
}
