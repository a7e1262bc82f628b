//! The purge of an actor that has published stored events.

use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::app::{Delivery, Publish, Register};
use umbel::durable::{Cursor, Turn};
use umbel::modules::{Dependents, Failure};
use umbel_testkit::postgres::Server;

use super::{
    Keyed, Named, Placed, Site, attempts, execute, module, note, numbers, subscriber, until_dead,
    until_done, until_rows,
};
use crate::fixture::{PATIENCE, SHORT_LEASE, stop};

/// The records of publishers, and the erasures that have not finished.
const RECORDS: &str = "umbel_receipt WHERE kind = 'customer' AND id LIKE '%/published/%'";
const PENDING: &str = "umbel_receipt WHERE kind LIKE '%/purged/%'";

#[derive(Default, Serialize, Deserialize)]
struct Customer;

#[umbel::actor(durable, name = "customer")]
impl Customer {
    pub fn place(&mut self, orders: Vec<i64>, turn: &mut Turn<Self>) {
        for order in orders {
            turn.publish(Placed { order });
        }
    }

    pub fn comment(&mut self, turn: &mut Turn<Self>) {
        turn.publish(Keyed("shared".into(), 0.0, turn.key().to_owned()));
    }
}

fn customers() -> Named {
    module("customers", |it| _ = it.durable::<Customer>())
}

/// Returns a module in which each event becomes a dead letter.
fn failing() -> Named {
    module("failing", |it| {
        it.on_stored_event_with(attempts(1), |placed: Placed, delivery: Delivery| async move {
            note(placed, delivery).await?;
            Err(Failure::new("planned"))
        });
        it.on_stored_event_with(attempts(1), |_: Keyed, _: Delivery| async move {
            Err(Failure::new("planned"))
        });
    })
}

async fn place(app: &App, key: &str, orders: impl IntoIterator<Item = i64>) {
    app.get::<Customer>(key).place(Vec::from_iter(orders)).within(PATIENCE).await.unwrap();
}

async fn purge(app: &App, key: &str) {
    app.actors::<Customer>().purge(key).await.unwrap();
}

/// Returns the number of the rows that contain a text.
async fn copies(app: &App, text: &str) -> i64 {
    let sql = format!(
        "SELECT count(*) FROM (SELECT key, CAST(event AS TEXT) AS content FROM umbel_event
            UNION ALL SELECT key, CAST(message AS TEXT) FROM umbel_mail
            UNION ALL SELECT key, CAST(answer AS TEXT) FROM umbel_receipt) r
        WHERE key || content LIKE '%{text}%'"
    );
    numbers(app, sql).await[0]
}

async fn a_purge_erases_the_events_and_dead_letters_of_its_actor_and_no_others(site: Site) {
    let app = site.start(&[customers(), failing()]).await;
    for key in ["grace", "linus"] {
        place(&app, key, [7]).await;
        app.get::<Customer>(key).comment().await.unwrap();
    }
    until_dead(&app, 4, "planned").await;
    purge(&app, "grace").await;
    until_rows(&app, 0, PENDING).await;
    until_rows(&app, 2, "umbel_event").await;
    until_dead(&app, 2, "planned").await;
    assert_eq!(copies(&app, "grace").await, 0);
    // The other actor has an event and a dead letter with its name, and two records.
    assert_eq!(copies(&app, "linus").await, 4);
    let page = Cursor::default().read(app.store(), "topic/placed").await.unwrap();
    assert_eq!((page.events.len(), page.missed), (1, 0));
    stop(&app).await;
}

async fn a_purged_event_waits_for_its_subscribers_across_a_restart_and_later_ones_stay(site: Site) {
    let modules = [customers(), subscriber("billing"), failing()];
    let app = site.start(&modules).await;
    until_rows(&app, 3, "umbel_cursor").await;
    for name in ["billing", "failing"] {
        app.runtime().unload(name, Dependents::Refuse).await.unwrap();
    }
    place(&app, "grace", [1]).await;
    purge(&app, "grace").await;
    until_rows(&app, 1, "umbel_event").await;
    execute(&app, "UPDATE umbel_receipt SET until = 0 WHERE kind LIKE '%/purged/%'").await;
    until_rows(&app, 1, &format!("{PENDING} AND until > 0")).await;
    assert_eq!(copies(&app, "grace").await, 0);
    place(&app, "grace", [2]).await;
    stop(&app).await;

    let app = site.start_with(&format!("cluster.lease = '{SHORT_LEASE}'"), &modules).await;
    until_done(&app, "billing", [1, 2]).await;
    until_done(&app, "failing", [1, 2]).await;
    until_rows(&app, 0, PENDING).await;
    until_rows(&app, 1, "umbel_event").await;
    until_rows(&app, 1, "umbel_event WHERE CAST(event AS TEXT) LIKE '%order__:2}%'").await;
    until_rows(&app, 1, "umbel_mail").await;
    until_rows(&app, 0, "umbel_cursor WHERE missed > 0").await;
    stop(&app).await;
}

async fn a_purge_of_many_steps_erases_all_events_of_a_topic_without_subscribers(site: Site) {
    let app = site.start(&[customers()]).await;
    place(&app, "grace", 0..600).await;
    place(&app, "grace", 600..1200).await;
    purge(&app, "grace").await;
    until_rows(&app, 0, "umbel_receipt").await;
    until_rows(&app, 1200, "umbel_gap").await;
    until_rows(&app, 0, "umbel_event").await;
    stop(&app).await;
}

async fn a_purge_erases_events_also_in_a_process_that_has_neither_published_nor_subscribed(
    site: Site,
) {
    let app = site.start(&[customers()]).await;
    place(&app, "grace", [1]).await;
    until_rows(&app, 1, "umbel_event").await;
    stop(&app).await;

    let app = site.start_with(&format!("cluster.lease = '{SHORT_LEASE}'"), &[customers()]).await;
    purge(&app, "grace").await;
    until_rows(&app, 0, "umbel_event").await;
    stop(&app).await;
}

async fn the_record_of_a_publisher_expires_with_the_last_copy_of_its_event(site: Site) {
    let modules = [customers(), failing()];
    let app = site.start(&modules).await;
    place(&app, "grace", [1, 2]).await;
    until_dead(&app, 2, "planned").await;
    execute(&app, "DELETE FROM umbel_mail WHERE n = (SELECT min(n) FROM umbel_mail)").await;
    execute(&app, "DELETE FROM umbel_event").await;
    let age = "UPDATE umbel_receipt SET until = until - 8 * 24 * 3600000 WHERE kind = 'customer'";
    execute(&app, age).await;
    stop(&app).await;

    let app = site.start_with(&format!("cluster.lease = '{SHORT_LEASE}'"), &modules).await;
    until_rows(&app, 1, RECORDS).await;
    purge(&app, "grace").await;
    until_rows(&app, 0, "umbel_mail").await;
    stop(&app).await;
}

on_both!(
    a_purge_erases_the_events_and_dead_letters_of_its_actor_and_no_others,
    a_purged_event_waits_for_its_subscribers_across_a_restart_and_later_ones_stay,
    a_purge_of_many_steps_erases_all_events_of_a_topic_without_subscribers,
    a_purge_erases_events_also_in_a_process_that_has_neither_published_nor_subscribed,
    the_record_of_a_publisher_expires_with_the_last_copy_of_its_event,
);
