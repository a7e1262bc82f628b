//! The whole chat, and the board, on three simulated machines. `UMBEL_SEEDS=200` runs more seeds.

use std::ops::Range;
use std::time::Duration;

use chat::chat;
use futures_util::future::{join, join_all};
use reqwest::Client;
use tokio::time::{sleep, timeout};
use umbel::Node;
use umbel::durable::Failure;
use umbel_sims::{Host, check, sometimes};
use umbel_testkit::size;

use crate::board::{HISTORY, board};
use crate::guest::{Guest, client};

const SECOND: Duration = Duration::from_secs(1);
const NODES: [&str; 3] = ["n0:8080", "n1:8080", "n2:8080"];
const NAMES: [&str; 3] = ["Ada", "Bo", "Cy"];
/// More than the history of a new guest, so that a guest that begins again misses lines.
const LINES: usize = 60;
/// The first line of the board after its guests have begun.
const FIRST: usize = 2 * HISTORY;
/// The line of the board at which Cy returns.
const RETURN: usize = FIRST + 6 * HISTORY;

/// Lets all guests read until a condition holds for all at once.
async fn settle(guests: &mut [Guest], holds: impl Fn(&Guest) -> bool) {
    let mut turn = SECOND;
    while !guests.iter().all(&holds) {
        let _ = timeout(turn, join_all(guests.iter_mut().map(|it| it.until(|_| false)))).await;
        // A turn must become longer than the time in which a guest notices a silent connection.
        turn *= 2;
    }
}

/// Lets all guests read until the work is done.
async fn read_during(guests: &mut [Guest], work: impl Future) {
    tokio::select! {
        _ = work => {}
        _ = join_all(guests.iter_mut().map(|it| it.until(|_| false))) => {}
    }
}

async fn guests(host: Host, _: Node) -> Result<(), Failure> {
    let reading = client().connect_timeout(SECOND).read_timeout(20 * SECOND).build()?;
    let writing = client().timeout(3 * SECOND).build()?;
    let mut guests =
        [0, 1, 2].map(|it| Guest::new(&reading, &NODES, it, &format!("tea?name={}", NAMES[it])));
    join_all(guests.iter_mut().map(|it| it.until(Guest::has_position))).await;

    let lines_of = |speaker| (speaker..LINES).step_by(NAMES.len());
    let speak = async |speaker| {
        for number in lines_of(speaker) {
            Guest::new(&writing, &NODES, speaker, "tea").say(number, "hello").await;
            sleep(SECOND / 2).await;
        }
        host.wait_for_end_of_faults().await;
    };
    read_during(&mut guests, join_all([speak(0), speak(1), speak(2)])).await;
    Guest::new(&writing, &NODES, 0, "tea").say(LINES, "goodbye").await;
    settle(&mut guests, |it| it.lines.contains(&LINES) && it.names() == NAMES).await;
    for (speaker, guest) in guests.iter().enumerate() {
        assert_eq!((&guest.lines, guest.lines.len()), (&guests[0].lines, LINES + 1));
        let own = guest.lines[..LINES].iter().copied().filter(|it| it % NAMES.len() == speaker);
        assert!(own.eq(lines_of(speaker)), "{:?}", guest.lines);
    }
    sometimes!(guests.iter().any(|it| it.connections > 1), "a guest resumes at another node");

    guests[2].disconnect();
    settle(&mut guests[..2], |it| it.names() == NAMES[..2]).await;
    Ok(())
}

#[test]
fn under_crashes_and_partitions_all_guests_get_each_line_once_and_the_right_members() {
    check(|world| {
        world.seeds(size(2, 10)).apps(3, chat).workload(guests).settles_within(300 * SECOND)
    });
}

#[test]
fn on_a_failing_postgres_all_guests_get_each_line_once_and_the_right_members() {
    if umbel_testkit::postgres::binaries_or_skip().is_some() {
        check(|world| {
            world
                .seeds(size(2, 10))
                .postgres()
                .apps(3, chat)
                .workload(guests)
                .settles_within(300 * SECOND)
        });
    }
}

/// Returns the readers of a line of the board. Bo's filter passes nothing for several histories at a time.
fn readers_of(number: usize) -> &'static str {
    match number {
        ..FIRST => "none",
        FIRST => "Cy",
        LINES => "Ada Bo Cy",
        _ if number.is_multiple_of(4 * HISTORY) => "Bo",
        _ if number.is_multiple_of(2) => "Ada",
        _ => "none",
    }
}

async fn say(http: &Client, room: &str, number: usize) {
    Guest::new(http, &NODES, number, room).say(number, readers_of(number)).await;
}

/// Says each line in the room and in one of the inboxes.
async fn fill(http: &Client, numbers: Range<usize>) {
    for number in numbers {
        join(say(http, "tea", number), say(http, NAMES[number % NAMES.len()], number)).await;
        sleep(SECOND / 2).await;
    }
}

async fn readers(host: Host, _: Node) -> Result<(), Failure> {
    let reading = client().connect_timeout(SECOND).read_timeout(20 * SECOND).build()?;
    let writing = client().timeout(3 * SECOND).build()?;
    for number in 0..FIRST {
        say(&writing, "tea", number).await;
    }
    let mut guests =
        [0, 1, 2].map(|it| Guest::new(&reading, &NODES, it, &format!("tea?name={}", NAMES[it])));
    join_all(guests.iter_mut().map(|guest| guest.until(|it| it.positions() == 2))).await;

    // Cy has had no line yet, and is away while the first one and several histories of each feed arrive.
    guests[2].disconnect();
    read_during(&mut guests[..2], fill(&writing, FIRST..RETURN)).await;
    read_during(&mut guests, fill(&writing, RETURN..LINES)).await;
    read_during(&mut guests, host.wait_for_end_of_faults()).await;
    for room in NAMES.into_iter().chain(["tea"]) {
        say(&writing, room, LINES).await;
    }
    settle(&mut guests, |it| it.lines.contains(&LINES) && it.inbox.contains(&LINES)).await;

    for (seat, guest) in guests.iter_mut().enumerate() {
        // Without faults, only `age_max` ends a response. The next one must repeat nothing.
        let connections = guest.connections + 2;
        guest.until(|it| it.connections == connections).await;
        let lines = (0..=LINES).filter(|it| readers_of(*it).contains(NAMES[seat]));
        assert_eq!(guest.lines, Vec::from_iter(lines), "the lines of {}", NAMES[seat]);
        let inbox = (FIRST..LINES).filter(|it| it % NAMES.len() == seat).chain([LINES]);
        assert_eq!(guest.inbox, Vec::from_iter(inbox), "the inbox of {}", NAMES[seat]);
    }
    Ok(())
}

#[test]
fn under_crashes_and_partitions_a_filtered_feed_and_a_second_one_bring_each_event_once() {
    check(|world| {
        let world = world.seeds(size(2, 10)).apps(3, || board(4 * SECOND));
        world.workload(readers).settles_within(300 * SECOND)
    });
}
