//! Declarations while the node has lost its lease.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel::Node;
use umbel::cluster::{Identity, MemoryNetwork};
use umbel::durable::{Durables, MemoryStore, StoreLog};
use umbel::ownership::Ownership;
use umbel_ownership::__private::Declaration;

use crate::switch::Switch;

#[derive(Default, Serialize, Deserialize)]
struct Bell;

#[umbel::actor(durable)]
impl Bell {
    pub fn ring(&self) {}
}

struct Clerk;

#[umbel::actor(remote)]
impl Clerk {
    pub fn greet(&self) {}
}

#[tokio::test(start_paused = true)]
async fn a_start_outlasts_a_passing_loss_of_the_lease_and_fails_after_a_lasting_one() {
    for (outage_s, starts) in [(30, true), (90, false)] {
        let (store, log) = (MemoryStore::new(), Switch::default());
        log.connect(&store);
        let identity = Identity::new("dev".parse().unwrap(), "a".parse().unwrap());
        let node = Node::builder().transport(MemoryNetwork::new().transport(identity));
        let node = node.listen("a").start().await.unwrap();
        let owned = Ownership::builder(&node).shared_log(StoreLog::new(log.clone()));
        let owned = owned.start().await.unwrap();
        let durables = Durables::start(&owned, store.clone()).await.unwrap();
        let clerk = Declaration::singleton("clerk", || Clerk).unwrap();
        log.disconnect();
        let (bells, offered, ()) =
            tokio::join!(durables.run::<Bell>(), clerk.offer(&owned), async {
                sleep(Duration::from_secs(outage_s)).await;
                assert!(!owned.has_lease());
                log.connect(&store);
            });
        assert_eq!((bells.is_ok(), offered.is_ok()), (starts, starts), "{bells:?}, {offered:?}");
        if let Ok(bells) = bells {
            bells.get("door").ring().await.unwrap();
            ClerkRef::of(owned.find("clerk").await.unwrap().unwrap()).greet().await.unwrap();
        }
    }
}
