//! Moves of states that the names of their fields cannot carry.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};
use umbel_actors::{Message, Reply};
use umbel_ownership::{Entity, EntityContext, EntityOptions};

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
    #[serde(rename_all(serialize = "camelCase"))]
    Required { total_cents: u64 },
    #[serde(rename_all(serialize = "camelCase"))]
    Optional { paid_cents: Option<u64>, items: HashMap<u8, u8> },
    /// Only names can carry this one.
    Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<u8>,
    },
}

fn order(key: u64) -> Order {
    match key % 5 {
        0 => Order::Spaced((0..20).collect()),
        1 => Order::Linked { id: key },
        2 => Order::Required { total_cents: key },
        3 => Order::Optional { paid_cents: Some(key), items: (0..20).zip(1..).collect() },
        _ => Order::Sparse { note: None },
    }
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Step {
    Fill(Reply<()>),
    Wait,
    IsWhole(Reply<bool>),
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
