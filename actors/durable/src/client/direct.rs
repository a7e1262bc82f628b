//! A tell that its caller stores itself, because the actor has no holder.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Client, PAUSES};
use crate::DurableError::{self, Failed, IdReused, Unavailable, Unknown};
use crate::data::limits::{COMPARE_WITHIN, millis, reason};
use crate::engine::uses::Uses;
use crate::options::Options;
use crate::requests::ids;
use crate::requests::request::{BEHIND_TELLS, Outcome, Position, Request};
use crate::store::probe::{Cause, Step};
use crate::store::{
    Commit, Lookup, NEVER, NewReceipt, Posted, Read, Receipt, StoreError, shard_of,
};

/// Time for the check of the store. A holder may appear meanwhile, and may reach the database.
const CHECK_WITHIN: Duration = Duration::from_secs(2);

impl Client {
    /// Lets the cluster find out whether the holders would see a tell in this node's store.
    pub(crate) fn compare_store(&self) {
        if let Some(cluster) = &self.shared.cluster {
            cluster.compare_store(self.kind, self.shared.store.clone());
        }
    }

    /// Stores a tell. Returns `None` if this node's store may not be that of the holders.
    pub(super) async fn insert(&self, request: &Request, within: Duration) -> Option<Outcome> {
        let until = Instant::now() + within;
        if let Some(cluster) = &self.shared.cluster {
            // A node that only calls can have any store. One in which no holder has claimed the shard is not theirs.
            let read =
                Read { kind: self.kind, stamps: vec![shard_of(&request.key)], ..Read::default() };
            let stamps = timeout((within / 2).min(CHECK_WITHIN), self.shared.store.read(&read))
                .await
                .ok()?
                .ok()?
                .stamps;
            if !matches!(stamps[..], [Some(_)])
                || cluster.doubts_store()
                || cluster.has_other_store(self.kind, (within / 4).min(COMPARE_WITHIN)).await
            {
                return None;
            }
        } else if self.shared.is_started_elsewhere(self.kind) {
            // The kind may still start on this store too, so the caller tries again.
            return Some(Outcome::Later(format!(
                "`{}` runs under another `Durables`: use the `Actors` of that one",
                self.kind
            )));
        }
        Some(self.insert_by(request, until).await)
    }

    async fn insert_by(&self, request: &Request, until: Instant) -> Outcome {
        let mut is_sent = false;
        let late = |_| Err(StoreError::Unknown("the deadline has passed".into()));
        match timeout_at(until, self.try_insert(request, &mut is_sent)).await.unwrap_or_else(late) {
            Ok(outcome) => outcome,
            Err(why @ (StoreError::Rejected(_) | StoreError::NotUnique(_))) => {
                Outcome::Failed(Failed(reason(&why.to_string())))
            }
            Err(why @ (StoreError::Unknown(_) | StoreError::Malformed(_))) if is_sent => {
                Outcome::Failed(Unknown(why.to_string()))
            }
            Err(why) => Outcome::Later(why.to_string()),
        }
    }

    /// Waits until mail has had its first attempt.
    pub(super) async fn follow(
        &self,
        request: &Request,
        id: i64,
        until: Instant,
    ) -> Result<(), DurableError> {
        let lookup = Lookup {
            kind: self.kind,
            shards: [shard_of(&request.key)].into(),
            keys: [request.key.clone()].into(),
            ids: [id].into(),
        };
        let waiting = async {
            let mut tries = 0;
            while !self.shared.store.waiting(&lookup).await.is_ok_and(|it| it.is_empty()) {
                tries += 1;
                sleep(PAUSES.ceiling(tries)).await;
            }
        };
        timeout_at(until, waiting).await.map_err(|_| Unavailable(BEHIND_TELLS.into()))
    }

    /// `is_sent` is true while a commit may take effect.
    async fn try_insert(
        &self,
        request: &Request,
        is_sent: &mut bool,
    ) -> Result<Outcome, StoreError> {
        let (kind, key, shard) = (self.kind, &request.key, shard_of(&request.key));
        // The numbers of this node's tells to an actor have the order of their rows.
        let mut number = self.shared.inserted[usize::from(shard)].lock().await;
        let uses = self.uses(request).await?;
        let salt = uses.and_then(|it| it.salt(self.shared.store.identity()));
        let now = self.shared.system.clock().now();
        *number = (*number + 1).max(now.as_micros() as u64);
        let (id, sent) = (ids::of_request(kind, request, salt), millis(now));
        let answer = Position { version: 0, number: *number, id, token: request.token }.to_json();
        let mail = request.to_mail(id, sent);
        let mut commit = Commit { kind, mail: vec![Posted { kind, mail }], ..Commit::default() };
        if let Some((id, digest)) = request.once.clone() {
            let receipt = Receipt { digest, answer: answer.clone() };
            let until = sent.saturating_add(self.keep_answers().await?);
            commit.receipts.push(NewReceipt { key: key.clone(), id, receipt, until });
            // The caller may not know the options of the kind.
            commit.receipts.extend(uses.and_then(|it| it.receipt(NEVER)));
        }
        let turn = self.observe_turn(request, &commit.mail);
        commit.turns.push(turn);
        *is_sent = true;
        if let Err(why) = self.shared.store.commit(&commit).await {
            let (StoreError::Rejected(_) | StoreError::NotUnique(_), Some((id, digest))) =
                (&why, &request.once)
            else {
                return Err(why);
            };
            *is_sent = false;
            let receipt = self.receipt(key, id).await?.ok_or(why)?;
            self.observe(Step::Answered { turn: self.observe_turn(request, &[]) });
            return Ok(match receipt.digest == *digest {
                true => Outcome::Answered(receipt.answer),
                false => Outcome::Failed(IdReused),
            });
        }
        self.observe(Step::Answered { turn });
        self.shared.hint(kind, shard);
        Ok(Outcome::Answered(answer))
    }

    /// Reads the earlier uses of the id of a request, if it has one.
    async fn uses(&self, request: &Request) -> Result<Option<Uses>, StoreError> {
        let Some(id) = request.id() else { return Ok(None) };
        let mut uses = Uses::unknown(&request.key, id);
        while let Some((key, id)) = uses.wanted() {
            uses.advance(self.receipt(&key, &id).await?.is_some());
        }
        Ok(Some(uses))
    }

    /// Returns the option of the kind in milliseconds: that of this node, that of the last holder, or the default.
    async fn keep_answers(&self) -> Result<i64, StoreError> {
        let own = self.shared.keep_answers.lock().get(self.kind).copied();
        let known = match own {
            None => self.shared.store.keep_answers(self.kind).await?,
            own => own,
        };
        Ok(known.unwrap_or_else(|| millis(Options::new().keep_answers)))
    }

    /// Shows a simulation the tell as a turn, and returns its number. A repetition has no mail.
    fn observe_turn(&self, request: &Request, mail: &[Posted]) -> u64 {
        let (turn, writes) = (self.shared.random(), !mail.is_empty());
        let cause = Cause::Request(request);
        self.observe(Step::Ended {
            turn,
            cause,
            is_handled: writes,
            writes,
            change: None,
            mail,
            forgotten: &[],
            events: &[],
            catches_up: false,
        });
        turn
    }
}
