//! The format of the table on voters. A node with `format_max(1)` stands for one of an earlier release.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use tokio::time::sleep;
use tracing::Dispatch;
use tracing::subscriber::{NoSubscriber, set_default};
use umbel_actors::System;
use umbel_actors::storage::{Journal, JournalOptions};
use umbel_cluster::{Extension, Node, NodeId, Observe, Permission};
use umbel_observe::schema::Request;
use umbel_ownership::{
    FormatError, Kind, Ownership, OwnershipError, StartError, Survivor, VoterRole,
};

use crate::actors::{Order, SCOUT, Scout};
use crate::cluster::{Cluster, Member, SECOND, until};
use crate::fleet::Fleet;

async fn older(fleet: &Fleet, name: char) -> Result<Member, StartError> {
    let (node, builder) = fleet.node(name, "abc").await;
    Ok(Member { owned: builder.format_max(1).start().await?, node })
}

/// Returns the versions of the records on a disk.
async fn versions(fleet: &Fleet, name: char) -> BTreeSet<u8> {
    let (storage, mut versions) = (fleet.storage(name).await, BTreeSet::new());
    let path = "ownership.journal".parse().unwrap();
    Journal::open(&*storage, &path, JournalOptions::default(), |it| _ = versions.insert(it[0]))
        .await
        .unwrap();
    versions
}

/// Writes the log of this thread to a file, until the second value is dropped.
fn record_log() -> (NamedTempFile, impl Sized) {
    // With a single subscriber, a thread of another test could switch a log statement off.
    let second = Dispatch::new(NoSubscriber::new());
    let file = NamedTempFile::new().unwrap();
    let log = tracing_subscriber::fmt().with_ansi(false).with_writer(file.reopen().unwrap());
    (file, (set_default(log.finish()), second))
}

async fn offer(owned: &Ownership, number: usize) -> Result<(), OwnershipError> {
    owned.offer(&Kind::<bool, Order>::new(number.to_string().leak()), Scout).await
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_takes_the_newest_format_after_a_minute_also_under_another_leader() {
    let fleet = Fleet::of("abc").await;
    sleep(SECOND).await;
    fleet.any().transfer_lead(None).await.unwrap();
    sleep(50 * SECOND).await;
    assert_eq!(fleet.any().format(), 1);
    until(async || "abc".chars().all(|it| fleet.on(it).format() == 2)).await;
    fleet.assert_leases_held().await;
}

#[tokio::test(start_paused = true)]
async fn an_older_node_that_joins_a_new_cluster_late_keeps_the_way_back_open() {
    let mut fleet = Fleet::of("abc").await;
    sleep(30 * SECOND).await;
    let d = older(&fleet, 'd').await.unwrap();
    assert_eq!(fleet.on('b').raise_format(2).await, Err(FormatError::OldNodes(vec!["d".into()])));
    d.leave().await;
    sleep(40 * SECOND).await;
    fleet.crash("abc").await;
    fleet.start("abc").await;
    sleep(70 * SECOND).await;
    assert_eq!(fleet.any().format(), 1);
    fleet.crash("a").await;
    assert_eq!(versions(&fleet, 'a').await, [1].into());
}

#[tokio::test(start_paused = true)]
async fn a_raise_is_refused_while_a_voter_or_a_node_with_a_lease_is_away() {
    let mut fleet = Fleet::of("abc").await;
    assert_eq!(fleet.any().raise_format(3).await, Err(FormatError::NoSuchFormat(3)));
    fleet.start("d").await;
    fleet.crash("d").await;
    until(async || fleet.any().voter_states().len() == 3).await;
    assert_eq!(fleet.any().raise_format(2).await, Err(FormatError::Away("d".into())));
    fleet.crash("c").await;
    sleep(10 * SECOND).await;
    assert_eq!(fleet.any().raise_format(2).await, Err(FormatError::Away("c".into())));
    fleet.crash("b").await;
    assert_eq!(fleet.any().raise_format(2).await, Err(FormatError::NoQuorum));
}

#[tokio::test(start_paused = true)]
async fn a_failed_raise_that_stays_in_a_journal_says_so() {
    let (file, _recording) = record_log();
    let mut fleet = Fleet::of("abc").await;
    let leader = fleet.leader().await;
    let owned = fleet.on(leader).clone();
    let (raised, ()) = tokio::join!(owned.raise_format(2), async {
        until(async || std::fs::read_to_string(&file).unwrap().contains("proposes to raise")).await;
        fleet.crash(&"abc".replace(leader, "")).await;
    });
    fleet.crash(&leader.to_string()).await;
    assert_eq!((owned.format(), versions(&fleet, leader).await), (1, [1, 2].into()));
    let why = raised.unwrap_err().to_string();
    assert!(why.contains("an older release may no longer open"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn an_operator_whose_raise_has_no_answer_is_warned_of_its_effect() {
    let fleet = Fleet::of("").await;
    let node = async |name| {
        let observe = Observe::new().without_socket().allow(Permission::Format);
        let node = Node::builder().transport(fleet.cluster.transport(name)).listen(name);
        node.join(["a"]).observe(observe).start().await.unwrap()
    };
    let (a, b) = (node("a").await, node("b").await);
    Ownership::builder(&a).voters(["a"]).storage(fleet.storage('a').await).start().await.unwrap();
    let mut raise = Request::change("raise_format", "2");
    raise.confirm = "2".into();
    let ask = async { b.observer().unwrap().ask(&raise.to_line()).await };
    let (answer, _) = tokio::join!(ask, async {
        sleep(SECOND / 20).await;
        a.system().shutdown(Duration::ZERO).await
    });
    assert!(answer.contains("an older release may no longer open"), "{answer}");
}

#[tokio::test(start_paused = true)]
async fn a_raise_keeps_leases_types_and_settings_through_restarts_and_a_recovery() {
    let mut fleet = Fleet::of("abc").await;
    fleet.start("d").await;
    fleet.on('a').offer(&SCOUT, Scout).await.unwrap();
    fleet.on('a').remove_voter("d").await.unwrap();
    fleet.on('a').pause_balancing().await.unwrap();
    fleet.on('d').raise_format(2).await.unwrap();
    fleet.assert_leases_held().await;
    let other = fleet.on('b').offer(&Kind::<u8, Order>::new("scout"), |_| Scout(false)).await;
    assert!(matches!(other, Err(OwnershipError::Mismatch { .. })), "{other:?}");
    assert!(matches!(older(&fleet, 'e').await, Err(StartError::Format(2))));

    fleet.crash("abcd").await;
    assert_eq!(versions(&fleet, 'c').await, [1, 2].into());
    let survivor = Survivor::open(fleet.storage('c').await).await.unwrap();
    survivor.recover(&System::new("tool")).await.unwrap();
    assert_eq!(versions(&fleet, 'c').await, [1, 2].into());
    fleet.start("abc").await;
    fleet.wait_for_voters("abc").await;
    assert!(fleet.cluster.disk("a").join("ownership.journal.outdated").exists());
    let a = fleet.on('a');
    let settings = || (a.is_balancing_paused(), a.voter_states().get(3).map(|it| it.role));
    assert_eq!((a.format(), settings()), (2, (true, Some(VoterRole::Removed))));
    a.resume_balancing().await.unwrap();
    a.admit_voter("d").await.unwrap();
    assert_eq!(settings(), (false, None));
}

#[tokio::test(start_paused = true)]
async fn declarations_and_settings_succeed_at_whichever_step_a_raise_meets_them() {
    for delay in 0..6 {
        let fleet = Fleet::of("abc").await;
        let (raised, paused, offered) = tokio::join!(
            async {
                sleep(delay * SECOND / 6).await;
                fleet.on('a').raise_format(2).await
            },
            fleet.on('b').pause_balancing(),
            try_join_all((0..3).map(|it| offer(fleet.on('c'), it))),
        );
        assert_eq!((raised, paused, offered.map(drop)), (Ok(()), Ok(()), Ok(())));
        sleep(SECOND).await;
        assert!(fleet.on('a').is_balancing_paused());
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_of_a_new_cluster_offers_1024_kinds_at_once() {
    let cluster = Cluster::new();
    let _a = cluster.dev("a", &[]).await;
    let b = cluster.dev("b", &["a"]).await;
    let offered = join_all((0..1024).map(|it| offer(&b.owned, it))).await;
    assert_eq!(offered.into_iter().find(Result::is_err), None);
    assert_eq!(offer(&b.owned, 1024).await, Err(OwnershipError::Full));
}

/// The packets that a node without an ownership has got.
#[derive(Default)]
struct Packets(Mutex<Vec<Vec<u8>>>);

impl Extension for Packets {
    fn name(&self) -> &str {
        "umbel.ownership"
    }

    fn peer_up(&self, _: &NodeId) {}

    fn peer_down(&self, _: &NodeId) {}

    fn heard(&self, _: &NodeId, packet: Vec<u8>) {
        self.0.lock().push(packet);
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_node_in_the_seat_of_a_voter_gets_no_raise_that_it_could_skip_and_is_reported() {
    /// The first status of a node that has only format 1, and its request for the index.
    const STATUS: [u8; 27] =
        [1, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0];
    const REQUEST: [u8; 5] = [1, 0, 0, 9, 2];
    const REFUSAL: [u8; 5] = [1, 1, 9, 1, 5];

    let (file, _recording) = record_log();
    let mut fleet = Fleet::of("abc").await;
    fleet.on('a').raise_format(2).await.unwrap();
    fleet.crash("c").await;
    fleet.on('a').pause_balancing().await.unwrap();
    let (c, packets) = (fleet.cluster.node("c", &["a"]).await, Arc::new(Packets::default()));
    let handle = c.extend(packets.clone()).await.unwrap();
    // Before the node's first status, only the version keeps it from the entry that it lacks.
    until(async || packets.0.lock().iter().any(|it| it.starts_with(&[0, 2]))).await;

    let a = &fleet.member('a').node;
    handle.send(&a.id(), STATUS.to_vec()).unwrap();
    handle.send(&a.id(), REQUEST.to_vec()).unwrap();
    until(async || packets.0.lock().drain(..).any(|it| it == REFUSAL)).await;
    sleep(2 * SECOND).await;
    assert!(packets.0.lock().iter().all(|it| it[0] == 1));
    let troubles = a.system().views().into_iter().flat_map(|(_, view)| view.troubles());
    assert_eq!(Vec::from_iter(troubles.map(|it| it.title)), ["The ownership refuses c."]);
    let text = std::fs::read_to_string(file.path()).unwrap();
    assert_eq!(text.matches("nor a vote: upgrade it node=c format=2").count(), 1, "{text}");
}
