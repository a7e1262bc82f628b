//! The search for mail by its id.

use std::time::{Duration, Instant};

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
    site.execute(
        "WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < 100000)
        INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message)
        SELECT 'Job', 0, 0, id, 0, 0, 'a', '0' FROM ids",
    )
    .await;
    let shortest = async |id, attempts| {
        let mut lookup = Lookup::default();
        lookup.kind = "Job";
        lookup.shards = [0].into();
        lookup.ids = [id].into();
        let mut shortest = Duration::MAX;
        for _ in 0..attempts {
            let since = Instant::now();
            assert_eq!(store.waiting(&lookup).await.unwrap(), [id]);
            shortest = shortest.min(since.elapsed());
        }
        shortest
    };
    let (oldest, newest) = (shortest(1, 3).await, shortest(100_000, 50).await);
    assert!(newest * 4 < oldest, "{newest:?} against {oldest:?}");
}
