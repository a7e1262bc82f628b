//! Tells in both directions: an importer tells rows to a table, which tells it an acknowledgement for each.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use umbel::actors::Pool;
use umbel::methods::Error;
use umbel::ownership::{EntityOptions, Ownership};
use umbel::{AskError, Node};

use super::manual::{BOTH, assert_row};
use super::site::Site;
use super::subject::{Handle, on};
use crate::nodes::{SECOND, nodes, owners};

/// More than two mailboxes or links hold.
const ROWS: u32 = 3500;
const BYTES: usize = 4000;
const MINUTE: Duration = Duration::from_secs(60);

thread_local! {
    /// The receiver of the subject's acknowledgements. A durable call cannot carry a handle.
    static IMPORTER: RefCell<Option<ImporterRef>> = const { RefCell::new(None) };
}

/// Tells an acknowledgement for the subject. Returns whether it was sent.
pub(super) async fn acknowledge(row: String) -> bool {
    let Some(importer) = IMPORTER.with_borrow(Clone::clone) else { return true };
    importer.acknowledge(row).tell().await.is_ok()
}

struct Importer(Handle);

#[umbel::actor(remote)]
impl Importer {
    /// Returns the number of rows that were sent, and whether the next one was refused for lack of room.
    pub async fn import(&self, rows: u32) -> (u32, bool) {
        for sent in 0..rows {
            if let Err(why) = on!(self.0, it => it.insert("x".repeat(BYTES)).tell().await) {
                return (sent, why == Error::Ask(AskError::Overloaded));
            }
        }
        (rows, false)
    }

    pub fn acknowledge(&self, _row: String) {}
}

async fn importer(site: &Site) -> (ImporterRef, u32) {
    let importer = ImporterRef::start(site.caller.node().system(), Importer(site.subject.clone()));
    // A durable actor has room for any number.
    (importer.await.unwrap(), if matches!(site.subject, Handle::Stored(_)) { 1100 } else { ROWS })
}

#[test]
fn a_tell_that_closes_a_cycle_fails_and_both_actors_go_on() {
    assert_row("a tell that closes a cycle of full mailboxes", BOTH, async |site| {
        let (importer, rows) = importer(site).await;
        importer.register(site.caller.node(), "importer").await.unwrap();
        IMPORTER.set(Some(ImporterRef::resolve(site.holder.node(), "importer").await.unwrap()));
        let (sent, was_refused) = importer.import(rows).within(MINUTE).await.unwrap();
        let acknowledged = site.final_count().await;
        IMPORTER.take();
        match sent {
            _ if was_refused || acknowledged < sent => "fails",
            sent if sent < rows => "times out",
            _ => "is stored",
        }
    });
}

#[derive(Default)]
struct Stage {
    taken: u32,
}

#[umbel::actor(entity(key = u8))]
impl Stage {
    /// Tells rows after a delay, each within a limit. Returns the number of those that were not sent.
    pub async fn flood(
        &self,
        to: StageRef,
        rows: (u32, usize),
        delay: Duration,
        limit: Option<Duration>,
    ) -> u32 {
        sleep(delay).await;
        let mut lost = 0;
        for _ in 0..rows.0 {
            let call = to.take("x".repeat(rows.1));
            let told = match limit {
                Some(limit) if lost == 0 => call.within(limit).tell().await,
                Some(_) => call.try_tell(),
                None => call.tell().await,
            };
            lost += u32::from(told.is_err());
        }
        lost
    }

    /// Tells rows until one has waited 8 s, by a timeout that Umbel cannot see.
    pub async fn flood_until_timeout(&self, to: StageRef) {
        while let Ok(told) = timeout(8 * SECOND, to.take("x".repeat(BYTES)).tell()).await {
            told.unwrap();
        }
    }

    pub fn take(&mut self, _row: String) {
        self.taken += 1;
    }

    pub fn taken(&self) -> u32 {
        self.taken
    }

    pub async fn pause(&self, time: Duration) {
        sleep(time).await;
    }
}

/// An actor, and the handle by which the actor before it in a ring reaches it.
struct Member {
    own: StageRef,
    inward: StageRef,
}

/// Starts an actor on each of these nodes.
async fn ring(nodes: &[&Node]) -> Vec<Member> {
    let mut members = Vec::new();
    for (index, node) in nodes.iter().enumerate() {
        let name = format!("stage-{}", node.system().random());
        let own = StageRef::start(node.system(), Stage::default()).await.unwrap();
        own.register(node, name.as_str()).await.unwrap();
        let before = nodes[(index + nodes.len() - 1) % nodes.len()];
        members
            .push(Member { own, inward: StageRef::resolve(before, name.as_str()).await.unwrap() });
    }
    members
}

/// Runs an entity on one node, which the member before it reaches from `caller`.
async fn entity(name: &str, holder: &Ownership, caller: &Ownership) -> Member {
    let options = EntityOptions::new().shards(1);
    let own = StageRef::entity(&holder.entities_with::<Stage>(name, options).await.unwrap(), 1);
    let inward = StageRef::entity(&caller.find_entities::<Stage>(name).await.unwrap().unwrap(), 1);
    inward.taken().await.unwrap();
    Member { own, inward }
}

/// Lets each member flood the next, a second after the one before. Returns whether each has lost tells.
async fn flood(ring: &[Member], rows: (u32, usize), first_limit: Option<Duration>) -> Vec<bool> {
    join_all(ring.iter().enumerate().map(async |(index, member)| {
        let next = &ring[(index + 1) % ring.len()];
        let limit = first_limit.filter(|_| index == 0);
        let call = member.own.flood(next.inward.clone(), rows, SECOND * (index as u32 + 1), limit);
        let lost = call.within(2 * MINUTE).await.unwrap();
        // The ask of another task could overtake a large tell.
        sleep(SECOND).await;
        assert_eq!(next.inward.taken().within(MINUTE).await, Ok(rows.0 - lost));
        lost > 0
    }))
    .await
}

#[tokio::test(start_paused = true)]
async fn in_a_cycle_over_three_nodes_only_the_last_sender_loses_tells() {
    let [a, b, c] = &nodes().await;
    let ring = ring(&[a, b, b, c]).await;
    let since = Instant::now();
    assert_eq!(flood(&ring, (ROWS, BYTES), None).await, [false, false, false, true]);
    assert!(since.elapsed() < 18 * SECOND, "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_cycle_of_large_messages_ends() {
    let [a, b] = &nodes().await;
    assert_eq!(flood(&ring(&[a, b]).await, (12, 3 << 20), None).await, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn cycles_that_use_up_the_credit_of_a_link_together_end() {
    let [a, b] = &nodes().await;
    let rings = join_all((0..12).map(async |_| ring(&[a, b]).await)).await;
    let losses = join_all(rings.iter().map(|ring| flood(ring, (300, 30_000), None))).await;
    assert!(losses.concat().contains(&true));
}

#[tokio::test(start_paused = true)]
async fn in_a_cycle_between_nodes_only_the_tell_with_a_deadline_fails() {
    let [a, b] = &nodes().await;
    assert_eq!(flood(&ring(&[a, b]).await, (ROWS, BYTES), Some(MINUTE)).await, [true, false]);
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_whose_last_stage_spends_a_minute_in_a_call_loses_nothing() {
    let nodes = nodes().await;
    let [_other, holder] = owners(&nodes).await;
    let [a, b] = &nodes;
    let mut stages = ring(&[a, b, a, b, b]).await;
    stages.insert(4, entity("stages", &holder, &holder).await);
    stages[5].own.pause(MINUTE).tell().await.unwrap();
    let since = Instant::now();
    join_all(stages.windows(2).map(async |pair| {
        let call = pair[0].own.flood(pair[1].inward.clone(), (ROWS, BYTES), SECOND, None);
        assert_eq!(call.within(2 * MINUTE).await, Ok(0));
        assert!(since.elapsed() >= MINUTE, "each stage has waited");
    }))
    .await;
}

#[tokio::test(start_paused = true)]
async fn actors_that_tell_each_other_lose_nothing_while_a_third_one_holds_the_credit() {
    let [a, b] = &nodes().await;
    let (slow, large) = (ring(&[a, b]).await, (5, 3 << 20));
    slow[1].own.pause(MINUTE).tell().await.unwrap();
    assert_eq!(slow[0].own.flood(slow[1].inward.clone(), large, SECOND, None).await, Ok(0));
    let pair = ring(&[a, b]).await;
    let lost = tokio::join!(
        pair[0].own.flood(pair[1].inward.clone(), large, SECOND, None).within(2 * MINUTE),
        pair[1].own.flood(pair[0].inward.clone(), (ROWS, BYTES), SECOND, None).within(2 * MINUTE),
    );
    assert_eq!(lost, (Ok(0), Ok(0)));
}

#[tokio::test(start_paused = true)]
async fn a_cycle_of_two_entities_ends_without_a_wait_for_each_tell() {
    let [a, b] = &owners(&nodes().await).await;
    let ring = [entity("first", a, b).await, entity("second", b, a).await];
    assert!(flood(&ring, (ROWS, 1), None).await.contains(&true));
}

#[tokio::test(start_paused = true)]
async fn a_cycle_through_the_worker_of_a_pool_ends() {
    let [a, b] = &nodes().await;
    let mut ring = ring(&[a, b]).await;
    let own = StageRef::of(a.system().start(Pool::new(1, Stage::default)).await.unwrap());
    own.register(a, "pool").await.unwrap();
    ring[0] = Member { own, inward: StageRef::resolve(b, "pool").await.unwrap() };
    assert_eq!(flood(&ring, (ROWS, BYTES), None).await, [false, true]);
}

#[tokio::test(start_paused = true)]
async fn a_cycle_that_the_program_ends_by_its_own_timeout_fails_no_tell() {
    let [a, b] = &nodes().await;
    let pair = ring(&[a, b]).await;
    let ended = tokio::join!(
        pair[0].own.flood_until_timeout(pair[1].inward.clone()).within(MINUTE),
        pair[1].own.flood(pair[0].inward.clone(), (ROWS, BYTES), SECOND, None).within(MINUTE),
    );
    assert_eq!(ended, (Ok(()), Ok(0)));
}
