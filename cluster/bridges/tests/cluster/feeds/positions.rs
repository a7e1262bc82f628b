//! A state together with its position, and the events that follow it.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, interval, sleep};
use umbel::durable::{Actors, DurableError, Options};
use umbel::live::{FeedError, Position};
use umbel::methods::Error;

use super::faults::{neighbours, start_with};
use super::site::Layout::{Alone, Nodes};
use super::site::{LONG, Room, RoomRef, error, expect};
use crate::nodes::Cluster;

const SECOND: Duration = Duration::from_secs(1);

/// Checks the behaviour that positions have on each store.
pub(super) async fn conform(rooms: &Actors<Room>) {
    let room = rooms.get("loaded");
    for lines in [0..2, 2..3] {
        let loaded = room.count().with_position().await.unwrap();
        let json = serde_json::to_string(&loaded).unwrap();
        let (count, position): (u32, Position) = serde_json::from_str(&json).unwrap();
        assert_eq!(count, lines.start);
        room.say(lines.clone()).await.unwrap();
        expect(&mut room.events(position), lines).await;
    }
    assert_eq!(room.count_from(9).with_position().await, Err(Error::Failed("too few".into())));
    room.say(3..4).tell().await.unwrap();
    let (count, position) = room.count_from(4).with_position().await.unwrap();
    assert_eq!(count, 4);
    rooms.purge("loaded").await.unwrap();
    assert_eq!(error(room.events(position)).await, FeedError::Expired);

    let room = rooms.get("loaded while busy");
    let writer = async {
        for line in 0..100 {
            room.say(line..line + 1).tell().await.unwrap();
        }
    };
    tokio::join!(writer, follow_until(&room, 100), follow_until(&room, 100));
}

/// Loads a room again and again until it has all its lines. The first event after each position must be the next line.
async fn follow_until(room: &RoomRef, lines: u32) {
    loop {
        let (count, position) = room.count().with_position().await.unwrap();
        if count == lines {
            return;
        }
        expect(&mut room.events(position), count..count + 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_room_that_always_has_uncommitted_turns_is_loaded_at_the_first_try() {
    for layout in [Alone, Nodes] {
        let (site, [store, _]) = start_with(layout, Options::new()).await;
        store.1.delays_commits.store(true, SeqCst);
        let (holder, room) = (site.holder.get("room"), site.reader.get("room"));
        room.say(0..1).await.unwrap();
        let writer = async {
            let mut ticks = interval(Duration::from_millis(1));
            loop {
                ticks.tick().await;
                tokio::spawn(holder.add_line().ask_owned());
            }
        };
        let reader = async {
            for _ in 0..20 {
                sleep(SECOND / 20).await;
                let began = Instant::now();
                let (count, position) = room.count().with_position().await.unwrap();
                assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
                expect(&mut room.events(position), count..count + 20).await;
            }
        };
        tokio::select! {
            biased;
            () = reader => {}
            () = writer => {}
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_the_expiry_of_all_events_a_position_leads_to_the_next_one() {
    for layout in [Alone, Nodes] {
        let (site, _) = start_with(layout, Options::new().keep_events(10 * SECOND)).await;
        let room = site.reader.get("room");
        room.say(0..2).await.unwrap();
        site.reader.get(neighbours().next().unwrap()).say(0..5).await.unwrap();
        sleep(30 * SECOND).await;
        let (count, position) = room.count().with_position().await.unwrap();
        room.say(2..4).await.unwrap();
        expect(&mut room.events(position), count..4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_position_from_the_holder_a_quiet_room_is_loaded_and_a_busy_one_fails() {
    let (site, [store, _]) = start_with(Nodes, Options::new()).await;
    store.1.fails_key_reads.store(true, SeqCst);
    let room = site.reader.get("room");
    let writer = async {
        for line in 0..100 {
            room.say(line..line + 1).await.unwrap();
            sleep(SECOND / 10).await;
        }
    };
    tokio::join!(writer, follow_until(&room, 100));

    let writer = async {
        loop {
            room.add_line().await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        loaded = room.count().within(5 * SECOND).with_position() => {
            assert!(matches!(loaded, Err(Error::Durable(DurableError::Unavailable(_)))), "{loaded:?}");
        }
        () = writer => {}
    }
}

#[tokio::test(start_paused = true)]
async fn positions_stay_exact_while_a_node_joins_one_leaves_and_one_crashes() {
    let cluster = Cluster::new();
    let members = join_all(["a", "b", "c", "d", "e"].map(|name| cluster.member(name))).await;
    join_all(members[3..].iter().map(async |it| it.durables.run::<Room>().await.unwrap())).await;
    let rooms = members[0].durables.actors::<Room>().within(LONG);
    let users = join_all((0..12).map(async |key: u32| {
        let room = rooms.get(key.to_string());
        let writer = async {
            for line in 0..60 {
                room.say(line..line + 1).once(line).await.unwrap();
                sleep(SECOND / 4).await;
            }
        };
        tokio::join!(writer, follow_until(&room, 60));
    }));
    let operator = async {
        sleep(3 * SECOND).await;
        let joined = cluster.member("f").await;
        joined.durables.run::<Room>().await.unwrap();
        sleep(3 * SECOND).await;
        members[3].node.leave(30 * SECOND).await;
        sleep(3 * SECOND).await;
        members[4].node.system().shutdown(Duration::ZERO).await;
        joined
    };
    let _joined = tokio::join!(users, operator);
}
