//! Moves of states with unusual names or parts. The codec has the tests of their encoding.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};
use umbel_actors::{Address, Message, Reply};
use umbel_ownership::{Entity, EntityContext, EntityOptions};

use crate::actors::{self, Scout};
use crate::cluster::{Cluster, SECOND};

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
enum Order {
    #[default]
    Empty,
    #[serde(rename = "in progress")]
    Spaced(HashSet<u8>),
    Linked {
        #[serde(rename = "@id")]
        id: u64,
    },
    #[serde(rename_all = "camelCase")]
    Wide { total_cents: u128 },
    #[serde(rename_all = "camelCase")]
    Optional { paid_cents: Option<Option<u64>>, items: HashMap<u8, u8> },
    Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    },
    #[serde(rename_all(serialize = "camelCase"))]
    Unreadable { total_cents: u64 },
    #[serde(rename_all(serialize = "camelCase"))]
    Lossy { paid_cents: Option<u64> },
}

const UNREADABLE: u64 = 100;
const LOSSY: u64 = 101;

fn order(key: u64) -> Order {
    match (key, key % 5) {
        (UNREADABLE, _) => Order::Unreadable { total_cents: key },
        (LOSSY, _) => Order::Lossy { paid_cents: Some(key) },
        (_, 0) => Order::Spaced((0..20).collect()),
        (_, 1) => Order::Linked { id: key },
        (_, 2) => Order::Wide { total_cents: u128::MAX },
        (_, 3) => Order::Optional { paid_cents: Some(None), items: (0..20).zip(1..).collect() },
        _ => Order::Sparse { note: None },
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Step {
    Fill(Reply<()>),
    Wait,
    IsWhole(Reply<bool>),
    IsEmpty(Reply<bool>),
}

impl Entity for Order {
    type Key = u64;
    type Message = Step;

    fn handle(&mut self, step: Step, context: &mut EntityContext<'_, Self>) {
        match step {
            Step::Fill(reply) => {
                *self = order(*context.key());
                reply.send(());
            }
            Step::Wait => context.wait(tokio::time::sleep(10 * SECOND), |_, (), _| {}),
            Step::IsWhole(reply) => reply.send(*self == order(*context.key())),
            Step::IsEmpty(reply) => reply.send(*self == Self::Empty),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn states_with_renamed_fields_arrive_unchanged_whether_idle_or_busy() {
    let (_cluster, [a, b, _c]) = Cluster::of_three().await;
    let options = || EntityOptions::<Order>::new().shards(1).move_states();
    let orders = b.owned.entities_with("orders", options()).await.unwrap();
    for key in 0..10 {
        orders.ask(key, Step::Fill).await.unwrap();
    }
    for key in 5..10 {
        orders.tell(key, Step::Wait).await.unwrap();
    }
    let orders = a.owned.entities_with("orders", options()).await.unwrap();
    let report = b.node.leave(60 * SECOND).await;
    for key in 0..10 {
        assert_eq!(orders.ask(key, Step::IsWhole).await, Ok(true), "{:?}", order(key));
    }
    assert!(report.is_clean(), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_state_with_a_name_that_is_only_written_is_dropped_and_reported() {
    for key in [UNREADABLE, LOSSY] {
        let (_cluster, [a, b, _c]) = Cluster::of_three().await;
        let options = || EntityOptions::<Order>::new().shards(1).move_states();
        let orders = b.owned.entities_with("orders", options()).await.unwrap();
        orders.ask(key, Step::Fill).await.unwrap();
        orders.ask(1, Step::Fill).await.unwrap();
        let orders = a.owned.entities_with("orders", options()).await.unwrap();
        let report = b.node.leave(60 * SECOND).await;
        assert!(!report.is_clean(), "{:?}", order(key));
        assert_eq!(orders.ask(key, Step::IsEmpty).await, Ok(true));
        assert_eq!(orders.ask(1, Step::IsWhole).await, Ok(true));
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Contact {
    calls: u8,
    address: Option<Address<actors::Order>>,
    handle: Option<ContactRef>,
}

#[umbel::actor(entity(key = u64))]
impl Contact {
    pub fn set_address(&mut self, address: Address<actors::Order>) {
        self.address = Some(address);
    }

    pub fn set_handle(&mut self, handle: ContactRef) {
        self.handle = Some(handle);
    }

    pub fn count(&mut self) -> u8 {
        self.calls += 1;
        self.calls
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_with_an_address_or_a_handle_is_dropped_and_reported() {
    for (has_address, has_handle) in [(false, false), (true, false), (false, true)] {
        let (_cluster, [a, b, _c]) = Cluster::of_three().await;
        let options = || EntityOptions::<Contact>::new().shards(1).move_states();
        let before = b.owned.entities_with("contacts", options()).await.unwrap();
        let contact = ContactRef::entity(&before, 1_u64);
        assert_eq!(contact.count().await, Ok(1));
        if has_address {
            contact.set_address(b.node.system().start(Scout(false)).await.unwrap()).await.unwrap();
        }
        if has_handle {
            contact.set_handle(contact.clone()).await.unwrap();
        }
        let after = a.owned.entities_with("contacts", options()).await.unwrap();
        let report = b.node.leave(60 * SECOND).await;
        let moves = !has_address && !has_handle;
        assert_eq!(report.is_clean(), moves, "{report}");
        assert_eq!(ContactRef::entity(&after, 1_u64).count().await, Ok(1 + u8::from(moves)));
    }
}
