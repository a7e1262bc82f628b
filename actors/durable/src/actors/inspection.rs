//! The stored rows of one actor, and their deletion.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::DurableError;
use crate::actors::Actors;
use crate::data::buffered::unmarked;
use crate::data::limits::{self, duration};
use crate::durable::Durable;
use crate::node::shared::Shared;
use crate::requests::request::Scope;
use crate::store::queues::ALL_KEYS;
use crate::store::{LIST_BYTES, Mail, NEVER, Read, StoreError, Which};

/// Maximum number of keys on a page.
const KEYS_MAX: usize = 100;

/// Maximum length of each of the three lists of an actor's mail.
const MAIL_MAX: usize = 20;

/// The committed data of one actor. A turn can commit between the reads of its state and of its mail.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Inspection {
    /// The state as JSON, if one is stored.
    pub state: Option<Arc<str>>,
    /// The next 20 reminders and retries, then the next 20 other messages, then the first 20 dead letters.
    pub mail: Vec<StoredMessage>,
    /// True if mail may be left out, because of these limits or after 16 MiB.
    pub has_more: bool,
    /// True if the key is paused.
    pub is_paused: bool,
    /// True if the whole kind is paused.
    pub is_kind_paused: bool,
}

/// A waiting message, a reminder or a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredMessage {
    /// The id, for [`Which::One`]. Each tick of a periodic reminder has another one.
    pub id: i64,
    /// The message, as JSON.
    pub message: Arc<str>,
    /// The name, if the message is a reminder.
    pub name: Option<Arc<str>>,
    /// The time at which it was sent. After a failure, the time at which it was first due.
    pub sent: SystemTime,
    /// The time from which its next attempt can run. A dead letter has none.
    pub due: Option<SystemTime>,
    /// The number of its failed attempts.
    pub attempts: u32,
    /// The number of its turns that have begun and not ended, as when its process was killed. A running turn can count.
    pub crashes: u8,
    /// The reason of the last failure or postponement.
    pub error: Option<Arc<str>>,
}

impl<A: Durable> Actors<A> {
    /// Returns up to 100 keys that have a stored state and follow `after`. Only an empty page is the last one.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn keys(&self, after: Option<&str>) -> Result<Vec<Arc<str>>, StoreError> {
        self.client.shared.keys(A::KIND, after).await
    }

    /// Reads the state and the mail of an actor from the store. It runs no turn, and needs no holder.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn inspect(&self, key: &str) -> Result<Inspection, StoreError> {
        self.client.shared.inspect(A::KIND, key).await
    }

    /// Deletes waiting messages, reminders and dead letters of an actor, and stops the turn of such a message.
    ///
    /// Returns their number, which can be too low if an answer of the database was lost.
    ///
    /// # Errors
    /// Fails as [`purge`](Self::purge) does.
    pub async fn cancel(&self, key: &str, which: Which) -> Result<u64, DurableError> {
        self.client.erase(key, Scope::Mail(which), self.within).await
    }

    /// Deletes the state, the mail, the kept answers, the events and the pause of an actor.
    ///
    /// Its running turn stops, and its waiting calls fail. Later calls wait for the purge, and find a new actor.
    ///
    /// The stored module events that its turns have published are erased later, when their subscribers have them.
    ///
    /// # Errors
    /// After [`DurableError::Unknown`], a part may be deleted and the work may go on: repeat the call.
    /// Returns [`DurableError::Unavailable`] without a holder.
    pub async fn purge(&self, key: &str) -> Result<(), DurableError> {
        self.client.erase(key, Scope::Actor, self.within).await.map(drop)
    }
}

impl Shared {
    pub(crate) async fn keys(
        &self,
        kind: &str,
        after: Option<&str>,
    ) -> Result<Vec<Arc<str>>, StoreError> {
        Ok(self
            .store
            .states(kind, after, KEYS_MAX)
            .await?
            .into_iter()
            .map(|(key, _)| key)
            .collect())
    }

    pub(crate) async fn inspect(
        &self,
        kind: &'static str,
        key: &str,
    ) -> Result<Inspection, StoreError> {
        let states = vec![limits::name("key", key).map_err(StoreError::Rejected)?];
        let state = self.store.read(&Read { kind, states, ..Read::default() }).await?.states.pop();
        let rows = self.store.mail_of(kind, key, MAIL_MAX + 1).await?;
        let list_of = |it: &Mail| (it.due == 0, it.due == NEVER);
        let lists = rows.chunk_by(|one, next| list_of(&one.mail) == list_of(&next.mail));
        let mail: Vec<_> =
            lists.flat_map(|it| it.iter().take(MAIL_MAX)).map(|it| stored(&it.mail)).collect();
        let bytes: usize = rows.iter().map(|it| it.mail.message.len()).sum();
        Ok(Inspection {
            state: state.flatten().map(|it| unmarked(&it.json).into()),
            has_more: mail.len() < rows.len() || bytes >= LIST_BYTES,
            mail,
            is_paused: self.store.is_paused(kind, key).await?,
            is_kind_paused: self.store.is_paused(kind, ALL_KEYS).await?,
        })
    }
}

fn stored(mail: &Mail) -> StoredMessage {
    StoredMessage {
        id: mail.id,
        message: mail.message.clone(),
        name: mail.name.clone(),
        sent: UNIX_EPOCH + duration(mail.sent),
        due: (mail.due != NEVER).then(|| UNIX_EPOCH + duration(mail.time())),
        attempts: mail.attempts,
        crashes: mail.meta.crashes,
        error: mail.error.clone(),
    }
}
