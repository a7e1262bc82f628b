//! The marks by which nodes prove that they share a store. A mark is the stamp of a shard, which every store has.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_durable::store::{Read, SHARDS};
use umbel_durable::{Failover, Store};
use umbel_ownership::__private::{LogError, Marks};

use crate::durable::log::error;

/// The kind whose stamps are the marks. No durable actor can have it.
const KIND: &str = "$umbel/marks/1";

pub(crate) struct StoreMarks {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) kind: &'static str,
    pub(crate) failover: Failover,
}

impl Marks for StoreMarks {
    fn write(&self, mark: i64) -> BoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move {
            self.store.claim(KIND, &[shard(mark)], mark).await.map(drop).map_err(error)
        })
    }

    fn has(&self, mark: i64) -> BoxFuture<'_, Result<bool, LogError>> {
        Box::pin(async move {
            let read = Read { kind: KIND, stamps: vec![shard(mark)], ..Read::default() };
            Ok(self.store.read(&read).await.map_err(error)?.stamps == [Some(mark)])
        })
    }

    fn check_writable(&self) -> BoxFuture<'_, Result<(), LogError>> {
        Box::pin(async { self.store.check_writable().await.map_err(error) })
    }

    fn is_revocable(&self) -> bool {
        self.failover == Failover::OnEvidence
    }

    fn address(&self) -> usize {
        Arc::as_ptr(&self.store).addr()
    }

    fn is_used(&self) -> BoxFuture<'_, Result<bool, LogError>> {
        Box::pin(async move {
            let read =
                Read { kind: self.kind, stamps: (0..SHARDS as u8).collect(), ..Read::default() };
            Ok(self.store.read(&read).await.map_err(error)?.stamps.iter().any(Option::is_some))
        })
    }
}

/// Returns the shard of a mark. Nodes that start together seldom use the same one.
fn shard(mark: i64) -> u8 {
    mark.rem_euclid(SHARDS as i64) as u8
}
