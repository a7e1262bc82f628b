//! Leaves and joins while the application of a node is busy.

use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel_cluster::Node;
use umbel_ownership::{EntityOptions, Ownership};
use umbel_sims::{Host, Operation, Plan, ProcessFault, World};

type Checked<T> = Result<T, Box<dyn Error + Send + Sync>>;

const KEYS: u64 = 32;

/// A node from which shards move.
const PREVIOUS: usize = 0;

/// The node that sends, and holds no shard.
const SENDER: usize = 2;

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Cart(usize);

#[umbel::actor(entity(key = u64))]
impl Cart {
    pub async fn add(&mut self, item: String, ms: u64) -> usize {
        sleep(Duration::from_millis(ms)).await;
        self.0 += item.len();
        self.0
    }
}

/// A planned change, just before which each entity gets a long turn and a queue.
#[derive(Clone, Copy)]
struct Story {
    operation: (u64, &'static Operation),
    /// The time of the messages. Shards begin to move within the next second.
    sends_ms: u64,
    /// The node to which they move.
    next: usize,
    turn_ms: u64,
    item_bytes: usize,
}

const LEAVE: Story = Story {
    operation: (4_000, &Operation::Remove { node: PREVIOUS }),
    sends_ms: 4_000,
    next: 1,
    turn_ms: 3_000,
    item_bytes: 1,
};

const JOIN: Story =
    Story { operation: (3_000, &Operation::Add { node: 3 }), sends_ms: 12_800, next: 3, ..LEAVE };

impl Story {
    /// Checks the states after a node was busy, from `after_ms` after the messages, with one step between two times.
    fn loses_nothing(self, busy: usize, after_ms: u64, times_ms: &[u64]) {
        let mut plan = Plan::new().at(self.operation.0, self.operation.1.clone());
        let mut at_ms = self.sends_ms + after_ms;
        for ms in times_ms {
            plan = plan.at(at_ms, ProcessFault::busy(busy, *ms));
            at_ms += ms + 1;
        }
        let start = move |host| self.start(host);
        let world = World::new(1).strict().nodes(3, start).spares(1, start);
        let world = world.workload(move |host, node| self.check(host, node)).plan(plan);
        let outcome =
            world.lasts(Duration::from_millis(at_ms + 1_000)).check_operations().run_once();
        assert!(outcome.ok, "{outcome}");
    }

    async fn start(self, host: Host) -> Checked<Node> {
        let node = host.node().start().await?;
        let owned = Ownership::start(&node).await?;
        if host.number() == SENDER {
            tokio::spawn(async move { self.send(&host, &owned).await.unwrap() });
        } else {
            // These entities cannot be frozen, so any lapse of a loan shows.
            let options = EntityOptions::<Cart>::new().shards(4).move_states().end_with_lease();
            owned.entities_with("carts", options).await?;
        }
        Ok(node)
    }

    async fn send(self, host: &Host, owned: &Ownership) -> Checked<()> {
        let until = |ms| sleep(Duration::from_millis(ms).saturating_sub(host.now()));
        until(self.sends_ms - 500).await;
        let carts = owned.find_entities::<Cart>("carts").await?.ok_or("no carts")?;
        until(self.sends_ms).await;
        for ms in [self.turn_ms, 0] {
            for key in 0..KEYS {
                CartRef::entity(&carts, key).add("x".repeat(self.item_bytes), ms).tell().await?;
            }
        }
        Ok(())
    }

    async fn check(self, host: Host, node: Node) -> Checked<()> {
        host.wait_for_end_of_faults().await;
        let owned = Ownership::start(&node).await?;
        let carts = owned.find_entities::<Cart>("carts").await?.ok_or("no carts")?;
        for key in 0..KEYS {
            let total = CartRef::entity(&carts, key).add(String::new(), 0).await?;
            assert_eq!(total, 2 * self.item_bytes, "cart {key}");
        }
        let next = format!("n{}", self.next);
        assert!(carts.holders().iter().flatten().any(|it| it.node.name.as_str() == next));
        Ok(())
    }
}

#[test]
fn a_leave_outlasts_a_busy_previous_holder() {
    LEAVE.loses_nothing(PREVIOUS, 1_500, &[7_000]);
}

#[test]
fn a_join_outlasts_a_busy_previous_holder() {
    JOIN.loses_nothing(PREVIOUS, 1_500, &[7_000]);
}

#[test]
fn a_leave_outlasts_a_busy_next_holder() {
    LEAVE.loses_nothing(LEAVE.next, 1_500, &[7_000]);
}

#[test]
fn a_join_outlasts_a_busy_next_holder() {
    JOIN.loses_nothing(JOIN.next, 1_500, &[7_000]);
}

#[test]
fn a_leave_waits_for_the_messages_of_a_busy_sender() {
    Story { turn_ms: 0, item_bytes: 30_000, ..LEAVE }.loses_nothing(SENDER, 2, &[6_000]);
}

#[test]
fn a_join_waits_for_the_messages_of_a_busy_sender() {
    Story { turn_ms: 0, item_bytes: 30_000, ..JOIN }.loses_nothing(SENDER, 2, &[6_000]);
}

/// The next holder sends its marker after the first time, confirms the records after the second, and lends after the third.
#[test]
fn a_first_loan_that_comes_too_late_is_renewed() {
    Story { turn_ms: 9_000, ..LEAVE }.loses_nothing(LEAVE.next, 100, &[500, 500, 6_000]);
}

#[test]
fn a_move_ends_although_each_answer_takes_longer_than_a_lease() {
    Story { turn_ms: 15_000, ..JOIN }.loses_nothing(
        JOIN.next,
        100,
        &[1_000, 500, 6_000, 6_000, 6_000],
    );
}
