//! The table of an ownership in the store of durable actors.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_durable::store::{Commit, Deployment, Fence, Read, State};
use umbel_durable::{Store, StoreError};
use umbel_ownership::__private::{Found, LogError, Write};
use umbel_ownership::SharedLog;

/// The kind under which the records are states. No durable actor can have it.
const KIND: &str = "$umbel/ownership";

/// The only shard of the kind. Its stamp is that of the log.
const SHARD: u8 = 0;

/// The [`SharedLog`] in a [`Store`]. With it, the nodes of a cluster need no disks and no voters.
///
/// SQLite has one writer, so there the log waits for each transaction in its file. While a busy application keeps a
/// projection or a transaction of yours open, all nodes can freeze. A file of its own protects the log from that.
///
/// ```no_run
/// use umbel::durable::{Durables, Failure, SqlStore, StoreLog};
/// use umbel::{Node, ownership::Ownership};
///
/// async fn start(node: &Node, url: &str) -> Result<Durables, Failure> {
///     let store = SqlStore::open(url).await?;
///     // The log opens connections of its own, so busy actors cannot delay the leases.
///     let log = StoreLog::new(store.clone());
///     let owned = Ownership::builder(node).shared_log(log).start().await?;
///     Ok(Durables::start(&owned, store).await?)
/// }
/// ```
#[derive(Debug)]
pub struct StoreLog(Box<dyn Store>);

impl StoreLog {
    /// Creates the log. A database has room for the log of one cluster.
    #[must_use]
    pub fn new(store: impl Store) -> Self {
        Self(Box::new(store))
    }
}

impl SharedLog for StoreLog {
    fn attach(&self, is_dev: bool) -> Result<(), String> {
        self.0.attach(if is_dev { Deployment::Development } else { Deployment::Production })
    }

    fn dedicated(&self) -> Option<Box<dyn SharedLog>> {
        Some(Box::new(Self(self.0.dedicated()?)))
    }

    fn claim(&self, stamp: i64) -> BoxFuture<'_, Result<(), LogError>> {
        Box::pin(async move { self.0.claim(KIND, &[SHARD], stamp).await.map(drop).map_err(error) })
    }

    fn read<'a>(&'a self, keys: &'a [Arc<str>]) -> BoxFuture<'a, Result<Found, LogError>> {
        Box::pin(async move {
            let read =
                Read { kind: KIND, stamps: vec![SHARD], states: keys.to_vec(), ..Read::default() };
            let found = self.0.read(&read).await.map_err(error)?;
            let records = found.states.into_iter().map(|state| Some(state?.json)).collect();
            Ok(Found { stamp: found.stamps.into_iter().flatten().next(), records })
        })
    }

    fn write<'a>(&'a self, write: &'a Write) -> BoxFuture<'a, Result<(), LogError>> {
        Box::pin(async move {
            let records = write.records.iter().cloned();
            let commit = Commit {
                kind: KIND,
                stamp: write.new,
                shards: vec![Fence { shard: SHARD, stamp: write.old, version: 1, events: 0 }],
                states: records.map(|(key, json)| (key, State { format: 1, json })).collect(),
                ..Commit::default()
            };
            self.0.commit(&commit).await.map(drop).map_err(error)
        })
    }
}

pub(crate) fn error(why: StoreError) -> LogError {
    match why {
        StoreError::Fenced { .. } => LogError::Fenced,
        StoreError::Malformed(_) => LogError::Malformed(why.to_string()),
        why => LogError::Failed(why.to_string()),
    }
}
