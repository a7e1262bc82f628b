//! An ask with the id of a tell, which waits for the answer of that stored message.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Client, PAUSES};
use crate::DurableError::{self, Failed, Unknown};
use crate::requests::ids;
use crate::requests::request::{Position, Request};
use crate::store::{Listing, NEVER, Place, Read, Receipt, StoreError, Waiting, shard_of};

/// One in so many reads of the answer also searches the dead letters.
const SEARCH_ONE_IN: u32 = 4;

/// The number of a shard's dead letters that one read of that search takes.
const PAGE: usize = 256;

type Answer = Result<Arc<str>, DurableError>;

/// The progress of a wait.
#[derive(Default)]
struct Search {
    /// The id of the mail.
    mail: Option<i64>,
    /// The last dead letter that the search has passed.
    after: Option<Place>,
    reads: u32,
}

/// The result of one step of a wait.
enum Found {
    Answer(Answer),
    NoTell,
    NotYet,
}

impl Client {
    /// Waits for the answer of a tell. Returns `None` if it is not stored, or if a node of 0ac809c has stored it.
    pub(super) async fn join(&self, tell: &Request, until: Instant) -> Option<Answer> {
        let waiting = async {
            let mut search = Search::default();
            while !self.shared.system.is_stopping() || search.reads == 0 {
                search.reads += 1;
                match self.search(tell, &mut search).await {
                    Ok(Found::Answer(answer)) => return Some(answer),
                    Ok(Found::NoTell) => return None,
                    Ok(Found::NotYet) | Err(_) => sleep(PAUSES.ceiling(search.reads)).await,
                }
            }
            Some(Err(Unknown("the system stops, and the stored call has no answer yet".into())))
        };
        let late = "the stored call has no answer yet: repeat this call to wait further";
        timeout_at(until, waiting).await.unwrap_or_else(|_| Some(Err(Unknown(late.into()))))
    }

    /// Returns whether the store shows in time that the id and the message of an ask are those of a tell.
    pub(super) async fn was_told(&self, ask: &Request, within: Duration) -> bool {
        let Some((id, digest)) = ask.as_tell().and_then(|it| it.once) else { return false };
        let receipt = timeout(within, self.receipt(&ask.key, &id)).await;
        matches!(receipt, Ok(Ok(Some(it))) if it.digest == digest)
    }

    pub(super) async fn receipt(
        &self,
        key: &Arc<str>,
        id: &Arc<str>,
    ) -> Result<Option<Receipt>, StoreError> {
        let receipts = vec![(key.clone(), id.clone())];
        let read = Read { kind: self.kind, receipts, ..Read::default() };
        Ok(self.shared.store.read(&read).await?.receipts.pop().flatten())
    }

    async fn search(&self, tell: &Request, search: &mut Search) -> Result<Found, StoreError> {
        if let (None, Some((id, digest))) = (search.mail, &tell.once) {
            let receipt = self.receipt(&tell.key, id).await?.filter(|it| it.digest == *digest);
            search.mail = receipt.and_then(|it| Position::from_json(&it.answer)).map(|it| it.id);
        }
        let Some(id) = search.mail.map(ids::of_answer) else { return Ok(Found::NoTell) };
        if let Some(receipt) = self.receipt(&tell.key, &id).await? {
            return Ok(Found::Answer(Ok(receipt.answer)));
        }
        if search.after.is_none() && !search.reads.is_multiple_of(SEARCH_ONE_IN) {
            return Ok(Found::NotYet);
        }
        if let Some((id, _)) = &tell.once
            && self.receipt(&tell.key, id).await?.is_none()
        {
            let why = "the stored call was purged, or its id has expired, so a repetition would run it anew";
            return Ok(Found::Answer(Err(Unknown(why.into()))));
        }
        let shard = shard_of(&tell.key);
        let after = search.after.or(Some(Place { shard, due: NEVER, n: i64::MIN }));
        // Most shards have no dead letter, and the page would bring those of the next ones.
        let limit = if search.after.is_some() { PAGE } else { 1 };
        let listing = Listing { kind: self.kind.into(), only_dead: true, after, limit };
        let page = self.shared.store.mail(&listing).await?;
        search.after = page.last().map(Waiting::place).filter(|it| it.shard == shard);
        let dead = page.into_iter().find(|it| Some(it.mail.id) == search.mail);
        Ok(dead.map_or(Found::NotYet, |it| {
            let why = it.mail.error.unwrap_or_default();
            Found::Answer(Err(Failed(format!("the stored call is a dead letter: {why}"))))
        }))
    }
}
