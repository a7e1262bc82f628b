//! Stored messages that have failed for good.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::actors::Actors;
use crate::data::limits::duration;
use crate::durable::Durable;
use crate::node::shared::Shared;
use crate::store::{Listing, Place, StoreError, Waiting, Which, shards};

/// Maximum number of dead letters on a page.
const PAGE: usize = 100;

/// A stored message that was refused, or whose last attempt has failed. It stays in the database until it is
/// retried or discarded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The id, for [`Which::One`].
    pub id: i64,
    /// The key of the receiver.
    pub key: Arc<str>,
    /// The message, as JSON.
    pub message: Arc<str>,
    /// The name, if the message is a reminder.
    pub name: Option<Arc<str>>,
    /// The time at which it was sent, or at which the reminder was due.
    pub sent: SystemTime,
    /// The number of its attempts.
    pub attempts: u32,
    /// The reason of the last failure.
    pub error: Arc<str>,
    place: Place,
}

impl<A: Durable> Actors<A> {
    /// Returns up to 100 dead letters. Pass the last one of a page to get the next page.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn dead(&self, after: Option<&DeadLetter>) -> Result<Vec<DeadLetter>, StoreError> {
        self.client.shared.dead(A::KIND, after.map(|it| it.place)).await
    }

    /// Sends dead letters again, each with all its attempts. Returns their number.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn retry(&self, which: Which) -> Result<u64, StoreError> {
        let shared = &self.client.shared;
        let count = shared.store.retry(A::KIND, which).await?;
        shards().filter(|_| count > 0).for_each(|shard| shared.hint(A::KIND, shard));
        Ok(count)
    }

    /// Deletes dead letters, and returns their number.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn discard(&self, which: Which) -> Result<u64, StoreError> {
        self.client.shared.store.discard(A::KIND, which).await
    }
}

impl Shared {
    pub(crate) async fn dead(
        &self,
        kind: &str,
        after: Option<Place>,
    ) -> Result<Vec<DeadLetter>, StoreError> {
        let listing = Listing { kind: kind.into(), only_dead: true, after, limit: PAGE };
        Ok(self.store.mail(&listing).await?.into_iter().map(dead_letter).collect())
    }
}

fn dead_letter(waiting: Waiting) -> DeadLetter {
    let (place, mail) = (waiting.place(), waiting.mail);
    DeadLetter {
        id: mail.id,
        message: mail.message,
        key: mail.key,
        name: mail.name,
        sent: UNIX_EPOCH + duration(mail.sent),
        attempts: mail.attempts,
        error: mail.error.unwrap_or_default(),
        place,
    }
}
