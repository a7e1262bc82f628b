//! The behaviour that feeds have on each store, alone and on nodes.

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use umbel::System;
use umbel::durable::{Actors, Durables, MemoryStore, Options, SqlStore, Store, Turn};
use umbel::live::Start::{Latest, Oldest};
use umbel::live::{FeedError, Position};
use umbel_testkit::postgres::Server;

use super::positions;
use super::site::{LONG, Layout, Room, Site, error, expect};

#[tokio::test(start_paused = true)]
async fn feeds_conform_in_memory() {
    for layout in [Layout::Alone, Layout::Nodes] {
        conform(layout, MemoryStore::new()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feeds_conform_on_sqlite() {
    for layout in [Layout::Alone, Layout::Nodes] {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("sqlite:{}/rooms.db", folder.path().display());
        conform(layout, SqlStore::open(&url).await.unwrap()).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feeds_conform_on_postgres() {
    for layout in [Layout::Alone, Layout::Nodes] {
        let Some(server) = Server::start() else { return };
        conform(layout, SqlStore::open(server.url("postgres").as_str()).await.unwrap()).await;
    }
}

async fn conform(layout: Layout, store: impl Store + Clone) {
    let site = Site::start(layout, [store.clone(), store], Options::new()).await;
    let rooms = &site.reader;
    each_start_gives_history_and_then_new_events(rooms).await;
    a_feed_without_history_has_a_position(rooms).await;
    readers_that_join_during_writes_get_each_event_once(rooms).await;
    positions::conform(rooms).await;
    large_events_arrive(rooms).await;
    false_positions_and_types_are_reported(rooms).await;
    a_purge_is_reported(rooms).await;
    let feed = rooms.get("idle").events(Oldest);
    for system in site.systems.iter().rev() {
        system.shutdown(LONG).await;
    }
    for feed in [rooms.get("idle").events(Oldest), feed] {
        assert!(matches!(error(feed).await, FeedError::Interrupted(_)));
    }
}

async fn each_start_gives_history_and_then_new_events(rooms: &Actors<Room>) {
    let room = rooms.get("starts");
    room.say(0..400).await.unwrap();
    let middle = expect(&mut room.events(Oldest), 0..100).await;
    let starts = [
        (Oldest, 0),
        (middle.into(), 100),
        (Latest(usize::MAX), 0),
        (Latest(300), 100),
        (Latest(128), 272),
        (Latest(3), 397),
        (Latest(0), 400),
    ];
    let mut feeds = starts.map(|(start, first)| (room.events(start), first));
    // A call waits for these starts only for a limited time.
    timeout(LONG, join_all(feeds.iter().map(|it| it.0.started()))).await.unwrap();
    room.say(400..402).await.unwrap();
    for (feed, first) in &mut feeds {
        expect(feed, *first..402).await;
    }
    room.say(402..900).await.unwrap();
    for (feed, _) in &mut feeds {
        expect(feed, 402..900).await;
    }
}

async fn a_feed_without_history_has_a_position(rooms: &Actors<Room>) {
    let room = rooms.get("empty");
    for (start, lines) in [(Latest(2), 0..5), (Latest(0), 5..10)] {
        let feed = room.events(start);
        let position = timeout(LONG, feed.started()).await.unwrap().unwrap();
        drop(feed);
        room.say(lines.clone()).await.unwrap();
        expect(&mut room.events(position), lines).await;
    }
}

async fn readers_that_join_during_writes_get_each_event_once(rooms: &Actors<Room>) {
    let room = rooms.get("busy");
    let readers = join_all([1, 7, 30, 210].map(async |step| {
        let mut start = Oldest;
        for first in (0..210).step_by(step as usize) {
            start = expect(&mut room.events(start), first..first + step).await.into();
        }
    }));
    let writer = async {
        for first in (0..210).step_by(3) {
            room.say(first..first + 3).await.unwrap();
        }
    };
    tokio::join!(readers, writer);
}

async fn large_events_arrive(rooms: &Actors<Room>) {
    let room = rooms.get("large");
    let mut feed = room.events(Latest(0));
    timeout(LONG, feed.started()).await.unwrap();
    for number in 0..5 {
        room.say_much(number, 100_000).await.unwrap();
        expect(&mut feed, number..number + 1).await;
    }
    expect(&mut room.events(Latest(4)), 1..5).await;
}

async fn false_positions_and_types_are_reported(rooms: &Actors<Room>) {
    let room = rooms.get("false");
    assert!(room.record_text().await.unwrap_err().to_string().contains("Line"));
    room.say(0..2).await.unwrap();
    let FeedError::Undecodable { position, .. } =
        error(rooms.events_of::<bool>("false", Oldest)).await
    else {
        panic!("a line is no bool")
    };
    expect(&mut room.events(position.clone()), 1..2).await;
    let changed = position.as_str().replacen("1.", "1.1", 1);
    for text in ["", "ü", "1...", "1.ffffffffffffffff.0.0", &changed] {
        assert_eq!(error(room.events(Position::from(text))).await, FeedError::InvalidPosition);
    }
    assert_eq!(error(rooms.get("other").events(position)).await, FeedError::InvalidPosition);
    assert!(matches!(error(rooms.get("").events(Oldest)).await, FeedError::Failed(_)));
}

async fn a_purge_is_reported(rooms: &Actors<Room>) {
    let room = rooms.get("purged");
    let (mut feed, mut counts) = (room.events(Oldest), room.count().watch());
    room.say(0..2).await.unwrap();
    let position = expect(&mut feed, 0..2).await;
    while timeout(LONG, counts.recv()).await.unwrap().unwrap().unwrap() != 2 {}
    rooms.purge("purged").await.unwrap();
    assert_eq!(timeout(LONG, counts.recv()).await.unwrap(), Ok(Some(0)));
    let mut fresh = room.events(Latest(5));
    assert_eq!(error(feed).await, FeedError::Expired);
    room.say(2..3).await.unwrap();
    expect(&mut fresh, 2..3).await;
    assert_eq!(error(room.events(position)).await, FeedError::Expired);
}

#[umbel::actor(durable, event = u8)]
trait Meter {
    fn show(&mut self, value: u32, turn: &mut Turn<Self>);
}

#[derive(Default, Serialize, Deserialize)]
struct Dial;

#[umbel::actor(durable)]
impl Meter for Dial {
    fn show(&mut self, value: u32, turn: &mut Turn<Self>) {
        turn.record(&value);
    }
}

#[tokio::test(start_paused = true)]
async fn the_option_of_a_trait_gives_its_handle_events_and_checks_them() {
    let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
    let dial = durables.run::<Dial>().await.unwrap().get("one");
    dial.show(1000).await.unwrap_err();
    dial.show(7).await.unwrap();
    assert_eq!(timeout(LONG, dial.events(Oldest).recv()).await.unwrap().unwrap().unwrap().event, 7);
}
