//! The contract when the caller is an actor or an entity.

use tokio::time::sleep;
use umbel::ownership::{Entities, EntityContext, EntityOptions};

use super::manual::assert_everywhere;
use super::site::{Caller, Host, Site};
use super::subject::{Handle, on};
use super::{MILLISECOND, ballast};

#[derive(Default)]
struct Sender;

#[umbel::actor(entity(key = u8, resources = Handle))]
impl Sender {
    /// Tells a large call before the turn first waits, and a small one after it.
    pub async fn send(&self, number: u32, context: &EntityContext<'_, Self>) {
        for number in [number, number + 1] {
            on!(context.resources(), it => it.step(number, ballast(number, 2)).tell().await.unwrap());
            tokio::task::yield_now().await;
        }
    }

    /// Returns whether a call is sent at once, after the turn has waited.
    pub async fn try_send(&self, bytes: usize, context: &EntityContext<'_, Self>) -> bool {
        tokio::task::yield_now().await;
        on!(context.resources(), it => it.step(0, "x".repeat(bytes)).try_tell().is_ok())
    }
}

async fn senders(site: &Site) -> Entities<Sender> {
    let options = EntityOptions::with_resources(site.subject.clone()).shards(1);
    site.caller.entities_with("sender", options).await.unwrap()
}

#[test]
fn the_tells_of_an_entity_keep_their_order_although_it_changes_its_task() {
    assert_everywhere(20, async |site: &Site| {
        let senders = senders(site).await;
        for number in (0..20).step_by(2) {
            SenderRef::entity(&senders, 1).send(number).await.unwrap();
            sleep(MILLISECOND).await;
        }
        site.final_count().await
    });
}

#[test]
fn the_large_tell_of_an_entity_does_not_hold_up_other_entities() {
    Site::run(Host::Actor, Caller::OtherNode, async |site| {
        let senders = senders(site).await;
        let [large, small] = [1, 2].map(|key| SenderRef::entity(&senders, key));
        assert_eq!(tokio::join!(large.try_send(200_000), small.try_send(0)), (Ok(true), Ok(true)));
    });
}
