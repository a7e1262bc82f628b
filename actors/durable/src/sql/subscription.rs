//! The statements of a subscription, which turns the events of one kind into mail of another.

use std::time::Duration;

use umbel_database::sqlx::{self, AnyConnection, Executor};

use crate::StoreError;
use crate::sql::insertion::Insertion;
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::store::{Meta, SHARDS};

/// The least time for which a receipt is kept. A former holder may still run its attempt after the mail was deleted.
const KEEP_RECEIPTS: Duration = Duration::from_secs(24 * 3600);

/// Maximum number of receipts that one sweep deletes.
const SWEEP_RECEIPTS: usize = 2000;

/// Returns each shard with the number of its last event before a time. Returns no row if the cursor exists.
const START: &str = "SELECT '[' || s.shard || ',' || coalesce(
        (SELECT number FROM umbel_event WHERE kind = $1 AND shard = s.shard AND at < $3 ORDER BY number DESC LIMIT 1),
        (SELECT min(number) - 1 FROM umbel_event WHERE kind = $1 AND shard = s.shard), s.events) || ']'
    FROM umbel_shard s WHERE s.kind = $1 AND NOT EXISTS (SELECT 1 FROM umbel_cursor WHERE kind = $1 AND name = $2)";

/// The cursor is followed from the start, so that a purge leaves it the events that it has not read.
const BEGIN: &str =
    "INSERT INTO umbel_cursor (kind, name, cursor, missed, followed) VALUES ($1, $2, $3, 0, 1)
    ON CONFLICT (kind, name) DO NOTHING";

const ADD_RECEIPT: &str = "INSERT INTO umbel_receipt (kind, key, id, digest, until, answer)
    VALUES ($1, $2, '1', $3, $4, 'null') ON CONFLICT DO NOTHING";

const RENEW_RECEIPT: &str =
    "UPDATE umbel_receipt SET until = $4 WHERE kind = $1 AND key = $2 AND id = '1' AND digest = $3";

/// A receipt stays while its mail does, because a dead letter can be retried at any time.
const SWEEP: Sql = Sql::Change(
    "DELETE FROM umbel_receipt WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM umbel_receipt r WHERE kind = $1 AND until < $3
        AND NOT EXISTS (SELECT 1 FROM umbel_mail m WHERE m.kind = $2 AND m.id = r.digest)
        LIMIT $4 FOR UPDATE SKIP LOCKED)) RETURNING '1'::text",
    "DELETE FROM umbel_receipt WHERE rowid IN (
        SELECT rowid FROM umbel_receipt WHERE kind = $1 AND until < $3
        AND digest NOT IN (SELECT id FROM umbel_mail WHERE kind = $2) LIMIT +$4);
    SELECT CAST(changes() AS TEXT)",
);

/// The rows of a subscription: its cursor, its mail, and a receipt for each message whose SQL has committed.
///
/// Times count from 1970.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The store.
    pub store: SqlStore,
    /// The kind that has the events.
    pub source: &'static str,
    /// The kind that gets the mail. It is also the name of the cursor.
    pub kind: &'static str,
}

impl Subscription {
    /// Creates the cursor at the time `since`, unless it exists. Returns the number of events that it skips.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn begin(&self, since: Duration) -> Result<u64, StoreError> {
        let arguments = |last| vec![self.source.into(), self.kind.into(), last];
        let mut numbers = vec![0_u64; SHARDS];
        for row in self.store.call(Sql::Query(START, START), arguments(millis(since))).await? {
            let (shard, number): (usize, u64) = row.head()?;
            if let Some(seen) = numbers.get_mut(shard) {
                *seen = number;
            }
        }
        let cursor = Argument::Text(serde_json::json!([1, numbers]).to_string());
        self.store.call(Sql::Change(BEGIN, BEGIN), arguments(cursor)).await?;
        Ok(numbers.into_iter().fold(0, u64::saturating_add))
    }

    /// Stores a message under an even id.
    ///
    /// # Errors
    /// Returns the error of the statement.
    pub async fn post(
        &self,
        connection: &mut AnyConnection,
        id: i64,
        key: &str,
        message: &str,
    ) -> Result<(), sqlx::Error> {
        let insertion = Insertion::new(&self.store, self.kind, id, key, message, &Meta::default());
        insertion.run(connection).await
    }

    /// Writes the receipt of a message in the caller's transaction. Returns `false` if another one has committed it.
    ///
    /// # Errors
    /// Returns the error of the statement.
    pub async fn add_receipt(
        &self,
        connection: &mut AnyConnection,
        id: i64,
        now: Duration,
    ) -> Result<bool, sqlx::Error> {
        let key = Argument::Text(format!("{id:016x}"));
        let arguments = vec![self.receipts(), key, id.into(), millis(now + KEEP_RECEIPTS)];
        let route = self.store.route();
        let added = connection.execute(route.statement(ADD_RECEIPT, arguments.clone())).await?;
        let is_first = added.rows_affected() == 1;
        if !is_first {
            connection.execute(route.statement(RENEW_RECEIPT, arguments)).await?;
        }
        Ok(is_first)
    }

    /// Deletes some receipts that no attempt can need. Returns `true` if more may be left.
    ///
    /// # Errors
    /// Returns the error of the store.
    pub async fn sweep(&self, now: Duration) -> Result<bool, StoreError> {
        let arguments = vec![self.receipts(), self.kind.into(), millis(now), SWEEP_RECEIPTS.into()];
        Ok(self.store.count(SWEEP, arguments).await? >= SWEEP_RECEIPTS as u64)
    }

    /// Returns the kind of the receipts. It is reserved, so no worker deletes them by their time alone.
    fn receipts(&self) -> Argument {
        Argument::Text(format!("$umbel/{}", self.kind))
    }
}

fn millis(time: Duration) -> Argument {
    Argument::Number(time.as_millis().try_into().unwrap_or(i64::MAX))
}
