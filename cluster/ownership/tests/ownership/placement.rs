//! The choice of holders, and the operator's control of it.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use umbel_ownership::{Entities, EntityOptions, Ownership, Placed, PlannedMove};

use crate::actors::{List, Note, Order, SCOUT, Scout};
use crate::cluster::{Cluster, Member, SECOND, VOTERS, until};
use crate::fleet::Fleet;

async fn lists(member: &Member, shards: u16) -> Entities<List> {
    member.owned.entities_with("lists", EntityOptions::new().shards(shards)).await.unwrap()
}

/// Returns the numbers of shards of the nodes that hold any, such as `a8 b8`.
fn spread(lists: &Entities<List>) -> String {
    let mut counts = BTreeMap::<_, usize>::new();
    for holder in lists.holders().into_iter().flatten() {
        *counts.entry(holder.node.name).or_default() += 1;
    }
    counts.iter().map(|(node, count)| format!("{node}{count}")).collect::<Vec<_>>().join(" ")
}

#[tokio::test(start_paused = true)]
async fn nodes_that_start_together_share_the_shards_from_the_beginning() {
    let (_cluster, members) = Cluster::of_three().await;
    let declared = members.iter().zip(0..).map(async |(member, place)| {
        sleep(place * SECOND / 4).await;
        lists(member, 16).await
    });
    let lists = join_all(declared).await.remove(0);
    lists.ask(1, Note::Read).await.unwrap();
    assert_eq!(spread(&lists), "a6 b5 c5");
}

#[tokio::test(start_paused = true)]
async fn a_pause_outlasts_its_leader_and_lets_a_leaving_node_hand_over() {
    let (cluster, [a, b, c]) = Cluster::of_three().await;
    lists(&a, 16).await.ask(1, Note::Read).await.unwrap();
    let (first, second) = tokio::join!(a.owned.pause_balancing(), c.owned.pause_balancing());
    assert_eq!((first, second, c.owned.is_balancing_paused()), (Ok(()), Ok(()), true));
    let seen = lists(&b, 16).await;
    a.leave().await;
    until(async || spread(&seen) == "b16" && b.owned.leader().is_some_and(|it| it != "a")).await;
    let [d] = cluster.members(["d"]).await;
    lists(&d, 16).await;
    sleep(20 * SECOND).await;
    assert_eq!((spread(&seen).as_str(), d.owned.is_balancing_paused()), ("b16", true));
    d.owned.resume_balancing().await.unwrap();
    assert!(!d.owned.is_balancing_paused());
    until(async || spread(&seen) == "b8 d8").await;
}

#[tokio::test(start_paused = true)]
async fn a_move_is_listed_while_it_is_in_progress() {
    let (_cluster, [a, b, c]) = Cluster::of_three().await;
    let one = b.owned.singleton("one", Scout::default).await.unwrap();
    one.tell(Order::Work(3 * SECOND)).await.unwrap();
    a.owned.singleton("one", Scout::default).await.unwrap();
    tokio::join!(b.leave(), async {
        until(async || !c.owned.moves().is_empty()).await;
        let [PlannedMove { name, shard: None, from: Some(from), to: Some(to), .. }] =
            &c.owned.moves()[..]
        else {
            panic!("{:?}", c.owned.moves())
        };
        assert_eq!([name, from, to], ["one", "b", "a"]);
    });
    until(async || c.owned.moves().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn spawned_actors_spread_to_a_node_that_joins() {
    let (cluster, [a, _b, _c]) = Cluster::of_three().await;
    a.owned.offer(&SCOUT, Scout).await.unwrap();
    let spawn = |name| a.owned.spawn(&SCOUT, false, Placed::named(name));
    for scout in join_all(["x", "y"].map(spawn)).await {
        scout.unwrap().ask(Order::Where).await.unwrap();
    }
    let [d] = cluster.members(["d"]).await;
    d.owned.offer(&SCOUT, Scout).await.unwrap();
    let x = d.owned.find::<Order>("x").await.unwrap().unwrap();
    until(async || x.ask(Order::Where).await.unwrap().0 == "d").await;
}

#[tokio::test(start_paused = true)]
async fn of_two_nodes_that_leave_together_neither_gets_a_shard_of_the_other() {
    let (cluster, [a, _b, _c]) = Cluster::of_three().await;
    let [d, e] = cluster.members(["d", "e"]).await;
    let (seen, ..) = tokio::join!(lists(&a, 16), lists(&d, 16), lists(&e, 16));
    until(async || spread(&seen) == "a6 d5 e5" && a.owned.moves().is_empty()).await;
    // The hand-over of `e` has not begun when the leader hears of that of `d`.
    let later = async {
        sleep(SECOND / 10).await;
        assert!(spread(&seen).ends_with("e5"), "{}", spread(&seen));
        e.leave().await;
    };
    let targets = until(async || {
        assert!(a.owned.moves().iter().all(|it| it.to.as_deref() == Some("a")));
        spread(&seen) == "a16"
    });
    tokio::join!(d.leave(), later, targets);
}

#[tokio::test(start_paused = true)]
async fn a_node_hands_over_256_shards_within_four_seconds_when_each_sync_takes_100_ms() {
    let fleet = Fleet::of("abc").await;
    let node = fleet.cluster.node("d", &VOTERS).await;
    let owned = Ownership::builder(&node).voters(VOTERS).start().await.unwrap();
    let d = Member { node, owned };
    let first = lists(&d, 256).await;
    join_all((0..256).map(|key| first.ask(key, Note::Read))).await;
    let seen = fleet.on('a').entities::<List>("lists").await.unwrap();
    assert_eq!(spread(&seen), "d256");
    let since = Instant::now();
    d.leave().await;
    assert_eq!(spread(&seen), "a256");
    assert!(since.elapsed() < 4 * SECOND, "{:?}", since.elapsed());
}
