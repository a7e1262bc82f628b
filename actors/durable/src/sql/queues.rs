//! The statements and reads for the mail of single keys.

use std::sync::Arc;

use crate::engine::publication::Publication;
use crate::store::{Erase, Erased, Heads, Part, Read, Share, Stored, shard_of};
use crate::{Store, StoreError};

use crate::sql::arguments::of_which;
use crate::sql::postgres::{POLL, SETTINGS};
use crate::sql::publications::PURGED_KIND;
use crate::sql::publications::statements::ERASE_RECEIPTS;
use crate::sql::search::Found;
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::sql::{error, rows, sqlite};

/// On PostgreSQL a repetition writes too, so that it waits for the disk and for a synchronous standby.
pub(crate) const PAUSE: Sql = Sql::Change(
    "INSERT INTO umbel_pause (kind, key) VALUES ($1, $2)
    ON CONFLICT (kind, key) DO UPDATE SET key = excluded.key RETURNING umbel_flush_1()",
    "INSERT OR IGNORE INTO umbel_pause (kind, key) VALUES ($1, $2)",
);
pub(crate) const RESUME: Sql = Sql::Change(
    "DELETE FROM umbel_pause WHERE kind = $1 AND key = $2 RETURNING umbel_flush_1()",
    "DELETE FROM umbel_pause WHERE kind = $1 AND key = $2",
);
pub(crate) const PAUSED: &str =
    "SELECT '', key FROM umbel_pause WHERE kind = $1 AND key >= $2 ORDER BY key LIMIT $3";
pub(crate) const WITH_PAUSES: Sql = Sql::Query(
    "SELECT '', w FROM json_array_elements_text($1::json) w,
        LATERAL (SELECT FROM umbel_pause WHERE kind = w ORDER BY key LIMIT 1) p",
    "SELECT '', w.value FROM json_each($1) w WHERE EXISTS (SELECT 1 FROM umbel_pause WHERE kind = w.value)",
);
pub(crate) const IS_PAUSED: &str = "SELECT '' FROM umbel_pause WHERE kind = $1 AND key = $2";
pub(crate) const MAIL_OF: Sql = Sql::Query(
    "SELECT * FROM umbel_mail_of_2($1, $2::int, $3, $4, $5)",
    sqlite::statements::MAIL_OF,
);
const ERASE: &str =
    "SELECT * FROM umbel_erase_1($1, $2::int, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
pub(crate) const PURGED: Sql = Sql::Query(
    "SELECT * FROM umbel_purged_1($1, $2)",
    "SELECT CAST(count(*) AS TEXT) FROM json_each($2) w CROSS JOIN umbel_gap
    WHERE kind = $1 AND shard = w.value->>0 AND number > w.value->>1 AND number <= w.value->>2",
);
pub(crate) const RESERVE: Sql = Sql::Change(
    "SELECT umbel_reserve_1($1, $2, $3)::text",
    "INSERT OR IGNORE INTO umbel_rate (name, until) VALUES ($1, $4);
    SELECT CAST(max(until, $4) - $4 AS TEXT) FROM umbel_rate WHERE name = $1;
    UPDATE umbel_rate SET until = min(max(until, $4) + $2, 9223372036854775807)
    WHERE name = $1 AND max(until, $4) - $4 <= $3",
);
pub(crate) const SET_CRASHES: Sql = Sql::Change(
    "SELECT umbel_crashes_1($1, $2)::text",
    "WITH new AS MATERIALIZED (
        SELECT m.n, json_patch(coalesce(m.meta, '{}'), json_object('crashes', nullif(w.value->>4, 0))) AS meta
        FROM json_each($2) w CROSS JOIN umbel_mail m NOT INDEXED
        WHERE m.n = w.value->>2 AND m.kind = $1 AND m.due = w.value->>1 AND m.id = w.value->>3)
    UPDATE umbel_mail SET meta = (SELECT nullif(meta, '{}') FROM new WHERE new.n = umbel_mail.n)
    WHERE n IN (SELECT n FROM new)",
);
pub(crate) const SET_KEEP_ANSWERS: &str =
    "INSERT INTO umbel_kind (kind, keep_answers) VALUES ($1, $2)
    ON CONFLICT (kind) DO UPDATE SET keep_answers = excluded.keep_answers";
pub(crate) const KEEP_ANSWERS: &str =
    "SELECT CAST(keep_answers AS TEXT) FROM umbel_kind WHERE kind = $1";

impl SqlStore {
    pub(crate) async fn heads(&self, read: &Read, share: Share) -> Result<Heads, StoreError> {
        if read.mail.is_empty() {
            let snapshot = match (self.postgres(), &*read.stamps) {
                (Some(postgres), &[shard]) if !names_keys(read) => {
                    let stamp = postgres.read_stamp(self.pools(), read.kind, shard).await;
                    stamp.map_err(error::without_values)?
                }
                _ => self.read(read).await?,
            };
            return Ok(Heads { snapshot, ..Heads::default() });
        }
        let search = self.searches().begin(read, share);
        let found = match self.postgres() {
            Some(postgres) => postgres.read_queues(self.pools(), &search).await,
            None => sqlite::queues::read(self.pools().readers(), &search).await,
        };
        let Found { lists, paused, stops } = found.map_err(error::without_values)?;
        let is_cut = rows::is_cut(&lists[2]);
        let snapshot = rows::snapshot(read, lists)?;
        let mut more = Vec::new();
        for (at, (&shard, mailbox)) in read.mail.iter().zip(&snapshot.mail).enumerate() {
            let has_stopped =
                stops.iter().any(|it| it.0 == shard) || (is_cut && at + 1 == snapshot.mail.len());
            if has_stopped && mailbox.plain.len() + mailbox.timed.len() > 0 {
                more.push(shard);
            }
        }
        let brought = snapshot.mail.len().min(read.mail.len());
        self.searches().end(read.kind, &read.mail[..brought], stops);
        let paused = paused.into_iter().map(Arc::from).collect();
        Ok(Heads { snapshot, more, paused })
    }

    /// Reads for an idle kind, on PostgreSQL in one statement with other kinds.
    pub(crate) fn poll_heads<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        let alone = self.read_queues(read, share);
        let Some(postgres) = self.postgres().filter(|_| !names_keys(read)) else { return alone };
        Box::pin(postgres.polls.poll(read, alone, move |kinds| async move {
            let rows = postgres.script(self.pools(), [SETTINGS, POLL].concat(), vec![kinds]).await;
            rows.map_err(error::without_values)
        }))
    }

    pub(crate) fn erase_part<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        if let (Some(probe), Part::Events) = (self.observer(), erase.part) {
            probe.purges(erase.kind, &erase.key);
        }
        let shard = shard_of(&erase.key);
        let mut arguments = vec![erase.kind.into(), i64::from(shard).into(), (*erase.key).into()];
        arguments
            .extend([erase.stamp, erase.fresh, erase.after.0, erase.after.1].map(Argument::Number));
        arguments.extend(of_which(erase.which));
        arguments.extend([erase.rows_max.into(), Argument::Number(erase.part as i64)]);
        let on_postgres = if erase.part == Part::Receipts {
            arguments.extend([PURGED_KIND, Publication::ID_PREFIX].map(Argument::from));
            ERASE_RECEIPTS
        } else {
            ERASE
        };
        let sql = Sql::Change(on_postgres, sqlite::erasure::script(erase.part));
        let rows =
            self.list(sql, arguments, |row| row.head().map(|(next, mail)| Erased { mail, next }));
        Box::pin(async move {
            let erased = rows.await?.pop().ok_or(StoreError::Fenced { shard })?;
            // This is the last step of a purge.
            if erase.part == Part::State {
                self.empty_log().await;
            }
            Ok(erased)
        })
    }
}

fn names_keys(read: &Read) -> bool {
    read.states.len() + read.receipts.len() + read.skipped.len() > 0
}
