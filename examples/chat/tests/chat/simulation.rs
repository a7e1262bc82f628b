//! The whole chat on three simulated machines. `UMBEL_SEEDS=200` runs more seeds.

use std::time::Duration;

use chat::chat;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use umbel::Node;
use umbel::durable::Failure;
use umbel_sims::{Host, check, sometimes};
use umbel_testkit::size;

use crate::guest::{Guest, client};

const SECOND: Duration = Duration::from_secs(1);
const NODES: [&str; 3] = ["n0:8080", "n1:8080", "n2:8080"];
const NAMES: [&str; 3] = ["Ada", "Bo", "Cy"];
/// More than the history of a new guest, so that a guest that begins again misses lines.
const LINES: usize = 60;

/// Lets all guests read until a condition holds for all at once.
async fn settle(guests: &mut [Guest], holds: impl Fn(&Guest) -> bool) {
    let mut turn = SECOND;
    while !guests.iter().all(&holds) {
        let _ = timeout(turn, join_all(guests.iter_mut().map(|it| it.until(|_| false)))).await;
        // A turn must become longer than the time in which a guest notices a silent connection.
        turn *= 2;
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
    tokio::select! {
        _ = join_all([speak(0), speak(1), speak(2)]) => {}
        _ = join_all(guests.iter_mut().map(|it| it.until(|_| false))) => {}
    }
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
