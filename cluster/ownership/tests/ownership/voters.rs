//! The forming of the quorum, and changes of its voters.

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use umbel_ownership::{EntityOptions, Ownership, OwnershipError, Placed, StartError};

use crate::actors::{List, Order, SCOUT, Scout};
use crate::cluster::{Cluster, Member, SECOND, VOTERS, until};

#[tokio::test(start_paused = true)]
async fn a_start_without_all_first_voters_names_them_and_can_be_repeated() {
    let cluster = Cluster::new();
    let (a, _b) = (cluster.node("a", &[]).await, cluster.node("b", &["a"]).await);
    let why = cluster.builder(&a).await.start_within(SECOND).start().await.unwrap_err().to_string();
    assert!(why.contains("voter b has not started its ownership; voter c is not linked"), "{why}");
    cluster.builder(&a).await.voters(["a"]).start().await.unwrap();
    assert!(matches!(Ownership::start(&a).await, Err(StartError::AlreadyStarted)));
}

#[tokio::test(start_paused = true)]
async fn wrong_settings_are_refused() {
    let a = Cluster::new().node("a", &[]).await;
    let builder = || Ownership::builder(&a);
    assert!(matches!(
        builder().voters(["b", "c", "c"]).start().await,
        Err(StartError::VoterCount(2))
    ));
    assert!(matches!(builder().voters(VOTERS).start().await, Err(StartError::NoStorage)));
    assert!(matches!(builder().lease(SECOND / 2).start().await, Err(StartError::Lease(_))));
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_of_all_nodes_a_spawned_actor_returns_with_a_higher_epoch() {
    let (cluster, members) = Cluster::of_three().await;
    members[0].owned.offer(&SCOUT, Scout).await.unwrap();
    let scout = members[1].owned.spawn(&SCOUT, false, Placed::named("x")).await.unwrap();
    let (_, before) = scout.ask(Order::Where).await.unwrap();
    join_all(members.iter().map(|member| member.crash())).await;
    let [b, _c] = cluster.members(["b", "c"]).await;
    b.owned.offer(&SCOUT, Scout).await.unwrap();
    let scout = b.owned.find("x").await.unwrap().unwrap();
    assert!(scout.ask_within(6 * SECOND, Order::Where).await.unwrap().1 > before);
}

#[tokio::test(start_paused = true)]
async fn a_voter_with_a_new_disk_votes_again() {
    let (cluster, [a, b, c]) = Cluster::of_three().await;
    c.owned.claim("kept", Scout(false)).await.unwrap();
    a.crash().await;
    std::fs::remove_dir_all(cluster.disk("a")).unwrap();
    let [a] = cluster.members(["a"]).await;
    sleep(SECOND).await;
    b.crash().await;
    assert_eq!(a.owned.holder("kept").await.unwrap().unwrap().node, c.node.id());
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_away_causes_few_log_lines_and_votes_after_its_return() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let (cluster, [a, b, c]) = Cluster::of_three().await;
    let log = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::WARN)
        .with_writer(log.reopen().unwrap())
        .init();
    c.crash().await;
    sleep(50 * SECOND).await;
    let log = std::fs::read_to_string(log).unwrap();
    assert!((1..=6).contains(&log.lines().filter(|it| it.contains("openraft::")).count()), "{log}");
    let [_c] = cluster.members(["c"]).await;
    b.crash().await;
    let since = Instant::now();
    a.owned.claim("lock", Scout(false)).await.unwrap();
    assert!(since.elapsed() < SECOND);
}

#[tokio::test(start_paused = true)]
async fn two_lost_disks_never_form_a_second_quorum() {
    let (cluster, [a, b, c]) = Cluster::of_three().await;
    tokio::join!(a.crash(), b.crash());
    let starts = ["a", "b"].map(async |name| {
        std::fs::remove_dir_all(cluster.disk(name)).unwrap();
        let builder = cluster.builder(&cluster.node(name, &VOTERS).await).await;
        builder.start_within(15 * SECOND).start().await.unwrap_err().to_string()
    });
    assert!(join_all(starts).await.iter().all(|why| why.contains("has an empty disk")));
    assert_eq!(c.owned.holder("x").await, Err(OwnershipError::NoQuorum));
}

#[tokio::test(start_paused = true)]
async fn the_name_of_a_dead_node_is_free_after_the_lease_of_that_node() {
    let (cluster, [a, _b, _c]) = Cluster::of_three().await;
    for (name, lease) in [("short", 2 * SECOND), ("long", 12 * SECOND)] {
        let node = cluster.node(name, &VOTERS).await;
        let owned = cluster.builder(&node).await.lease(lease).start().await.unwrap();
        owned.claim(name, Scout(false)).await.unwrap();
        let since = Instant::now();
        Member { node, owned }.crash().await;
        until(async || a.owned.holder(name).await == Ok(None)).await;
        let waited = since.elapsed();
        assert!((lease * 5 / 6..lease + SECOND / 4).contains(&waited), "{waited:?} for {lease:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn five_voters_survive_the_loss_of_two() {
    let (cluster, [a, b, _c]) = Cluster::of_three().await;
    let [d, _e] = cluster.members(["d", "e"]).await;
    assert_eq!(d.owned.voters(), VOTERS);
    d.owned.set_voter_count(5).await.unwrap();
    until(async || d.owned.voters().len() == 5).await;
    tokio::join!(a.crash(), b.crash());
    d.owned.claim("lock", Scout(false)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_far_behind_gets_a_snapshot() {
    let cluster = Cluster::new();
    let a = cluster.dev("a", &[]).await;
    let lists =
        a.owned.entities_with("lists", EntityOptions::<List>::new().shards(4096)).await.unwrap();
    until(async || lists.holders().iter().all(Option::is_some)).await;
    let b = cluster.dev("b", &["a"]).await;
    assert_eq!(
        b.owned.find_entities::<List>("lists").await.unwrap().unwrap().holders(),
        lists.holders()
    );
}

#[tokio::test(start_paused = true)]
async fn when_two_development_quorums_meet_the_younger_one_gives_up() {
    let cluster = Cluster::new();
    let (old, young) = (cluster.dev("b", &[]).await, cluster.dev("a", &[]).await);
    old.owned.singleton("one", Scout::default).await.unwrap();
    let one = young.owned.singleton("one", Scout::default).await.unwrap();
    assert_eq!(one.ask(Order::Where).await.unwrap().0, "a");
    let _bridge = cluster.node("c", &["a", "b"]).await;
    until(async || one.ask(Order::Where).await.is_ok_and(|(node, _)| node == "b")).await;
}

#[tokio::test(start_paused = true)]
async fn development_nodes_hand_their_votes_over_until_one_is_left() {
    let cluster = Cluster::new();
    let (a, b, c) =
        tokio::join!(cluster.dev("a", &[]), cluster.dev("b", &["a"]), cluster.dev("c", &["a"]));
    until(async || c.owned.voters() == VOTERS).await;
    let kept = c.owned.claim("kept", Scout(false)).await.unwrap();
    a.leave().await;
    b.leave().await;
    until(async || c.owned.voters() == ["c"]).await;
    kept.ask(Order::Where).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_damaged_file_is_refused_with_a_warning_against_backups() {
    let cluster = Cluster::new();
    let builder = cluster.builder(&cluster.node("a", &[]).await).await.voters(["a"]);
    let mut file = include_bytes!("format-1.journal").to_vec();
    file.truncate(file.len() - 200);
    std::fs::write(cluster.disk("a").join("ownership.journal"), file).unwrap();
    let why = builder.start().await.unwrap_err().to_string();
    assert!(why.ends_with("never restore it from a backup"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn the_file_of_a_voter_in_format_1_opens_whole() {
    let cluster = Cluster::new();
    let a = cluster.node("a", &[]).await;
    let builder = cluster.builder(&a).await.voters(["a"]);
    std::fs::write(cluster.disk("a").join("ownership.journal"), include_bytes!("format-1.journal"))
        .unwrap();
    let owned = builder.start().await.unwrap();
    let before = owned.holder("x").await.unwrap().unwrap().epoch;
    owned.offer(&SCOUT, Scout).await.unwrap();
    assert!(owned.find("x").await.unwrap().unwrap().ask(Order::Where).await.unwrap().1 > before);
    assert_eq!(owned.find_entities::<List>("lists").await.unwrap().unwrap().holders().len(), 2);
}
