//! Feeds under load, and when hints or events are lost.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};
use umbel::durable::Options;
use umbel::durable::store::{Commit, EventRow, Fence, shard_of};
use umbel::live::Start::{Latest, Oldest};
use umbel::live::{FeedError, Position};

use super::site::Layout::{self, Alone, Nodes, Unhinted};
use super::site::{Faulty, LONG, Lines, Room, Site, error, expect};

const SETTLE: Duration = Duration::from_secs(10);

/// Returns a site, and the stores of its holder and its reader.
pub(super) async fn start_with(layout: Layout, options: Options) -> (Site, [Faulty; 2]) {
    let holder = Faulty::default();
    let faults = if layout == Alone { holder.1.clone() } else { Default::default() };
    let stores = [holder.clone(), Faulty(holder.0, faults)];
    (Site::start(layout, stores.clone(), options).await, stores)
}

/// Also returns an idle feed that has read line 0 of the room `room`.
async fn start(layout: Layout) -> (Site, [Faulty; 2], Lines) {
    let (site, stores) = start_with(layout, Options::new()).await;
    let mut feed = site.reader.get("room").events(Oldest);
    sleep(SETTLE).await;
    site.holder.get("room").say(0..1).await.unwrap();
    expect(&mut feed, 0..1).await;
    sleep(SETTLE).await;
    (site, stores, feed)
}

/// Returns keys in the shard of `room`.
pub(super) fn neighbours() -> impl Iterator<Item = String> {
    (0..u32::MAX).map(|it| it.to_string()).filter(|it| shard_of(it) == shard_of("room"))
}

#[tokio::test(start_paused = true)]
async fn idle_readers_and_small_events_cause_no_query() {
    for layout in [Alone, Nodes] {
        let (site, [_, store], mut feed) = start(layout).await;
        let queries = || (store.1.key_reads.load(SeqCst), store.1.polls.load(SeqCst));
        let before = queries();
        timeout(LONG, feed.recv()).await.unwrap_err();
        for number in 1..200 {
            site.holder.get("room").say(number..number + 1).await.unwrap();
            expect(&mut feed, number..number + 1).await;
        }
        assert_eq!(queries(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_does_not_overtake_the_slow_start_of_a_feed() {
    for layout in [Alone, Nodes] {
        let (site, _, _feed) = start(layout).await;
        for key in ["room", "new"] {
            let mut feed = site.reader.get(key).events(Latest(0));
            site.reader.get(key).say(1..2).await.unwrap();
            expect(&mut feed, 1..2).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn readers_that_resume_together_share_their_reads() {
    let (site, [_, store], mut feed) = start(Nodes).await;
    site.holder.get("room").say(1..300).await.unwrap();
    let position = expect(&mut feed, 1..2).await;
    store.1.key_reads.store(0, SeqCst);
    let readers = (0..10_000).map(|_| {
        let mut feed = site.reader.get("room").events(position.clone());
        tokio::spawn(async move { expect(&mut feed, 2..4).await })
    });
    assert!(join_all(readers).await.iter().all(Result::is_ok));
    assert!(store.1.key_reads.load(SeqCst) <= 5, "{:?}", store.1);
}

#[tokio::test(start_paused = true)]
async fn many_rooms_read_three_at_a_time_and_leave_nothing_behind() {
    let (site, [_, store]) = start_with(Nodes, Options::new()).await;
    site.reader.get("room").count().await.unwrap();
    sleep(SETTLE).await;
    let used = || {
        (Handle::current().metrics().num_alive_tasks(), site.nodes[0].topics_view().topics.len())
    };
    let before = used();
    let mut feeds: Vec<_> =
        (0..2000).map(|it| site.reader.get(it.to_string()).events(Latest(0))).collect();
    site.reader.get("1999").say(0..1).await.unwrap();
    expect(&mut feeds[1999], 0..1).await;
    assert!(store.1.key_reads.load(SeqCst) < 100, "the call has waited for the other rooms");
    sleep(3 * SETTLE).await;
    assert!(store.1.most_at_once.load(SeqCst) <= 3);
    drop(feeds);
    sleep(SETTLE).await;
    let after = used();
    assert!(after.0 < before.0 + 10 && after.1 == before.1, "{before:?}, {after:?}");
}

#[tokio::test(start_paused = true)]
async fn events_arrive_while_the_link_is_down_and_the_polls_end_when_it_is_back() {
    let (site, [_, store], mut feed) = start(Nodes).await;
    site.cut();
    for number in 1..5 {
        site.holder.get("room").say(number..number + 1).await.unwrap();
        expect(&mut feed, number..number + 1).await;
        sleep(SETTLE).await;
    }
    site.heal();
    sleep(LONG).await;
    site.cut();
    site.holder.get("room").say(5..6).await.unwrap();
    site.heal();
    expect(&mut feed, 5..6).await;
    sleep(LONG).await;
    store.1.polls.store(0, SeqCst);
    sleep(SETTLE).await;
    assert_eq!(store.1.polls.load(SeqCst), 0);
}

#[tokio::test(start_paused = true)]
async fn the_last_events_arrive_if_the_link_has_no_room_for_their_hints() {
    let (site, [_, store], _feed) = start(Nodes).await;
    let keys = || (0..600).map(|it| it.to_string());
    let mut feeds: Vec<_> = keys().map(|it| site.reader.get(it).events(Oldest)).collect();
    for (number, bytes) in [(0, 0), (1, 15_000)] {
        sleep(SETTLE).await;
        store.1.key_reads.store(0, SeqCst);
        join_all(keys().map(async |it| site.holder.get(it).say_much(number, bytes).await.unwrap()))
            .await;
        join_all(feeds.iter_mut().map(|it| expect(it, number..number + 1))).await;
    }
    assert!(store.1.key_reads.load(SeqCst) > 0, "the link had room for all hints");
}

#[tokio::test(start_paused = true)]
async fn without_hints_only_the_rooms_with_new_events_are_read() {
    let (site, [_, store], mut feed) = start(Unhinted).await;
    let _quiet: Vec<_> =
        neighbours().take(20).map(|it| site.reader.get(it).events(Oldest)).collect();
    sleep(SETTLE).await;
    store.1.key_reads.store(0, SeqCst);
    site.holder.get("room").say(1..3).await.unwrap();
    expect(&mut feed, 1..3).await;
    sleep(SETTLE).await;
    assert_eq!(store.1.key_reads.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn a_commit_of_unknown_outcome_arrives_also_if_its_holder_ends() {
    for ends in [false, true] {
        let (site, [store, _], mut feed) = start(Nodes).await;
        store.1.loses_outcomes.store(true, SeqCst);
        site.holder.get("room").say(1..2).within(SETTLE).await.unwrap_err();
        if ends {
            site.systems[0].shutdown(Duration::ZERO).await;
            sleep(3 * SETTLE).await;
            site.durables[1].run::<Room>().await.unwrap();
        }
        store.1.loses_outcomes.store(false, SeqCst);
        expect(&mut feed, 1..2).await;
        site.reader.get("room").say(2..3).await.unwrap();
        expect(&mut feed, 2..3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_reveals_the_commit_of_a_former_holder_and_its_position_has_format_1() {
    for layout in [Alone, Nodes] {
        let (site, [store, _], mut feed) = start(layout).await;
        let shard = shard_of("room");
        let version = store.0.tables().claim("Room", &[shard], 1)[0].version + 1;
        let commit = Commit {
            kind: "Room",
            stamp: 2,
            shards: vec![Fence { shard, stamp: 1, version, events: 2 }],
            events: vec![EventRow {
                shard,
                number: 2,
                key: "room".into(),
                at: 1000,
                json: r#"[1,""]"#.into(),
            }],
            ..Commit::default()
        };
        store.0.tables().commit(&commit).unwrap();
        assert_eq!(expect(&mut feed, 1..2).await, Position::from("1.2.8d352de089c1.33e294ea"));
        site.holder.get("room").say(2..3).await.unwrap();
        expect(&mut feed, 2..3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn feeds_wait_for_the_database_with_pauses() {
    let (site, [_, store], mut feed) = start(Nodes).await;
    store.1.fails_key_reads.store(true, SeqCst);
    site.holder.get("room").say(1..300).await.unwrap();
    let mut late = site.reader.get("room").events(Oldest);
    timeout(3 * SETTLE, feed.recv()).await.unwrap_err();
    assert!(store.1.key_reads.load(SeqCst) < 50);
    store.1.fails_key_reads.store(false, SeqCst);
    expect(&mut feed, 1..300).await;
    expect(&mut late, 0..300).await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_ends_only_the_readers_that_have_seen_lost_events() {
    for layout in [Alone, Nodes, Unhinted] {
        for key in ["room".into(), neighbours().next().unwrap()] {
            let (site, [store, _], mut behind) = start(layout).await;
            let backup = store.0.tables().clone();
            site.holder.get("room").say(1..3).await.unwrap();
            let mut ahead = site.reader.get("room").events(Oldest);
            let position = expect(&mut ahead, 0..3).await;
            *store.0.tables() = backup;
            assert_eq!(error(ahead).await, FeedError::Restored);
            site.holder.get(&key).say(10..20).once("id").await.unwrap();
            assert_eq!(error(site.reader.get("room").events(position)).await, FeedError::Restored);
            site.holder.get("room").say(10..20).once("id").await.unwrap();
            expect(&mut behind, 10..20).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn expiry_is_reported_after_a_loss_and_not_to_the_readers_of_a_quiet_room() {
    for layout in [Alone, Nodes, Unhinted] {
        let (site, _) = start_with(layout, Options::new().keep_events(SETTLE)).await;
        let keys: Vec<_> = neighbours().take(2).collect();
        let room = site.reader.get("room");
        site.holder.get("room").say(0..2).await.unwrap();
        let mut feed = room.events(Oldest);
        let first = expect(&mut feed, 0..1).await;
        let last = expect(&mut feed, 1..2).await;
        drop(feed);
        sleep(3 * SETTLE).await;
        assert_eq!(error(room.events(first)).await, FeedError::Expired);
        let feeds =
            [room.events(last), room.events(Latest(5)), site.reader.get(&keys[0]).events(Oldest)];
        let readers = join_all(feeds.map(async |mut it| expect(&mut it, 2..300).await));
        let writer = async {
            sleep(SETTLE).await;
            site.holder.get(&keys[1]).say(0..5).await.unwrap();
            sleep(3 * SETTLE).await;
            site.holder.get("room").say(2..300).await.unwrap();
            site.holder.get(&keys[0]).say(2..300).await.unwrap();
        };
        tokio::join!(readers, writer);
    }
}

#[test]
fn readers_on_another_runtime_end_with_the_runtime_of_their_node() {
    let runtime = || Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (site, _, open) = runtime().block_on(start(Alone));
    for feed in [open, site.reader.get("new").events(Oldest)] {
        assert!(matches!(runtime().block_on(error(feed)), FeedError::Interrupted(_)));
    }
}
