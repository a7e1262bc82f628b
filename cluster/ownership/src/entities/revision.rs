//! Options that can replace those of running entities.

use std::any::{Any, TypeId};
use std::sync::Arc;

use umbel_actors::__private::task;

use super::entity::{AsyncEntity, EntityOptions};
use super::runner::{EntityType, ShardRunner};
use super::snapshot::Codec;
use super::worker;
use crate::error::OwnershipError;
use crate::holding::Runner;
use crate::holding::shared::Shared;

const OF_ENTITIES: &str = "entities have a runner of shards";

/// One value of the options of some entities, without their type.
pub(crate) struct Revision {
    entity_type: Arc<dyn EntityType>,
    codec: Codec,
}

impl Revision {
    pub(crate) fn new<E: AsyncEntity>(options: EntityOptions<E>) -> Self {
        Self { entity_type: worker::entity_type(options), codec: Codec::of::<E::Key, E::Message>() }
    }

    pub(crate) fn id(&self) -> TypeId {
        self.entity_type.id()
    }

    pub(crate) fn shards(&self) -> u16 {
        self.entity_type.settings().shards
    }

    /// Returns a new runner with these options.
    pub(crate) fn runner(&self) -> Arc<dyn Runner> {
        ShardRunner::create(self.codec, self.entity_type.clone())
    }

    /// Checks that a runner of the same type and shards can take these options.
    pub(crate) fn check(&self, runner: &dyn Runner) -> Result<(), OwnershipError> {
        let runner: &ShardRunner = <dyn Any>::downcast_ref(runner).expect(OF_ENTITIES);
        runner.settings().check_change(self.entity_type.settings())
    }

    /// Gives checked options to a runner. Its workers take them after the messages in their mailboxes.
    pub(crate) fn apply(&self, runner: Arc<dyn Runner>, shared: &Shared) {
        let runner: Arc<dyn Any + Send + Sync> = runner;
        let runner = runner.downcast::<ShardRunner>().expect(OF_ENTITIES);
        if runner.replace(&self.entity_type) {
            task::spawn_on(&shared.runtime, Box::pin(async move { runner.update_workers().await }));
        }
    }

    /// Waits until no worker and no turn has these options.
    pub(crate) async fn unused(&self) {
        self.entity_type.users().closed().await;
    }
}
