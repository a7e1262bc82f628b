//! Each world compares the feeds of its program with the committed events.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use umbel::durable::store::{EventRow, SHARDS};
use umbel::durable::{Durables, Failure, SqlStore, Store, Turn};
use umbel::live::Start;
use umbel_durable::__private::{Origin, observed};
use umbel_sims::{Host, Plan, World};

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Room(u64);

#[umbel::actor(durable, event = u64)]
impl Room {
    pub fn say(&mut self, turn: &mut Turn<Self>) {
        self.0 += 1;
        turn.record(&self.0);
    }
}

async fn sqlite(host: &Host) -> Result<SqlStore, Failure> {
    Ok(SqlStore::open(&format!("sqlite:{}/site.db", host.directory().display())).await?)
}

/// Returns the violation of a world that commits three events to SQLite, and has a feed of some of them.
fn verdict(change: fn(&mut Vec<EventRow>)) -> String {
    let world = World::new(0).system(move |host, system| async move {
        let store = sqlite(&host).await?;
        let rooms = Durables::start(&system, store.clone()).await?.run::<Room>().await?;
        for _ in 0..3 {
            rooms.get("a").say().await?;
        }
        let mut rows = store.events("Room", &[0; SHARDS], 3).await?.events;
        change(&mut rows);
        let rows = stream::iter(rows).map(Ok).chain(stream::pending()).boxed();
        tokio::spawn(observed(store.feed_probe(), "Room", "a", Origin::Oldest, rows).count());
        Ok::<_, Failure>(())
    });
    let outcome = briefly(world).run_once();
    outcome
        .violations
        .first()
        .map(|it| format!("{}: {}", it.invariant, it.what))
        .unwrap_or_default()
}

fn briefly(world: World) -> World {
    world.plan(Plan::new()).lasts(Duration::from_secs(1)).settles_within(Duration::from_secs(3))
}

#[test]
fn a_world_with_sqlite_reports_each_fault_of_a_feed() {
    let exact = |what| format!("feeds-exact: a feed of Room/a {what}");
    assert_eq!(verdict(|_| {}), "");
    assert_eq!(verdict(|it| _ = it.remove(0)), exact("has skipped 1 before 2"));
    assert_eq!(verdict(|it| _ = it.remove(1)), exact("has skipped 2 before 3"));
    assert_eq!(verdict(|it| it.push(it[2].clone())), exact("yields 3 again, or out of order"));
    assert_eq!(verdict(|it| it[2].json = "4".into()), exact("yields 4, which is not committed"));
    assert_eq!(
        verdict(|it| it.truncate(2)),
        "feeds-catch-up: a feed of Room/a waits after 2, and later events are committed"
    );
}

#[test]
fn a_reader_that_has_stopped_reading_is_no_violation() {
    let world = World::new(0).system(|host, system| async move {
        let room = Durables::start(&system, host.store()).await?.run::<Room>().await?.get("a");
        let mut feed = room.events(Start::Oldest);
        room.say().await?;
        feed.recv().await?;
        assert!(feed.next().now_or_never().is_none());
        room.say().await?;
        tokio::spawn(async move {
            system.stopped().await;
            drop(feed);
        });
        Ok::<_, Failure>(())
    });
    let outcome = briefly(world).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn the_feeds_of_applications_have_all_events_under_faults() {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;
    use std::sync::atomic::Ordering::Relaxed;

    use umbel::live::FeedError;

    async fn start(host: Host, seen: Arc<[AtomicU64; 2]>) -> Result<umbel::Node, Failure> {
        let app = host.app(umbel::App::builder("rooms").durable::<Room>()).await?;
        assert!(app.store().feed_probe().is_some());
        let room = app.get::<Room>("a");
        tokio::spawn(room.events(Start::Oldest).for_each(move |event| {
            match event {
                Ok(_) => _ = seen[0].fetch_add(1, Relaxed),
                Err(FeedError::Interrupted(_)) => {}
                Err(_) => _ = seen[1].fetch_add(1, Relaxed),
            }
            async {}
        }));
        tokio::spawn(async move {
            while !host.faults_are_over() {
                let _ = room.say().await;
                tokio::time::sleep(Duration::from_millis(300)).await;
            }
        });
        Ok(app.node().clone())
    }
    let seen = Arc::<[AtomicU64; 2]>::default();
    let nodes = |world: World| {
        let seen = seen.clone();
        world.nodes(3, move |host| start(host, seen.clone()))
    };
    // The reader of a killed process waits for ever, which is no violation.
    let kill = Plan::new().at(4_000, umbel_sims::Fault::Kill { node: 1, down_ms: 500 });
    let outcome = nodes(World::new(0)).plan(kill).run_once();
    assert!(outcome.ok, "{outcome}");
    umbel_sims::check(|world| nodes(world).seeds(1));
    let [events, errors] = seen.each_ref().map(|it| it.load(Relaxed));
    assert!(events > 0 && errors == 0, "{events} events, {errors} errors");
}
