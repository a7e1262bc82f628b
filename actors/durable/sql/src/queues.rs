//! The calls for the mail of single keys.

use std::sync::Arc;

use tokio::time::Instant;
use umbel_durable::__private::{
    Erase, Erased, Heads, NewError, Numbers, Part, Publication, Queues, Share,
};
use umbel_durable::store::{LIST_BYTES, Read, Stored, Waiting, shard_of};
use umbel_durable::{Store, StoreError, Which};

use crate::calls::{Sql, ids};
use crate::postgres::{POLL, SETTINGS};
use crate::publications::PURGED_KIND;
use crate::publications::statements::ERASE_RECEIPTS;
use crate::schema::META;
use crate::search::Found;
use crate::statement::Argument;
use crate::store::SqlStore;
use crate::{compat, rows, sqlite};

/// On PostgreSQL a repetition writes too, so that it waits for the disk and for a synchronous standby.
const PAUSE: Sql = Sql::Change(
    "INSERT INTO umbel_pause (kind, key) VALUES ($1, $2)
    ON CONFLICT (kind, key) DO UPDATE SET key = excluded.key RETURNING umbel_flush_1()",
    "INSERT OR IGNORE INTO umbel_pause (kind, key) VALUES ($1, $2)",
);
const RESUME: Sql = Sql::Change(
    "DELETE FROM umbel_pause WHERE kind = $1 AND key = $2 RETURNING umbel_flush_1()",
    "DELETE FROM umbel_pause WHERE kind = $1 AND key = $2",
);
const PAUSED: &str =
    "SELECT '', key FROM umbel_pause WHERE kind = $1 AND key >= $2 ORDER BY key LIMIT $3";
const WITH_PAUSES: Sql = Sql::Query(
    "SELECT '', w FROM json_array_elements_text($1::json) w,
        LATERAL (SELECT FROM umbel_pause WHERE kind = w ORDER BY key LIMIT 1) p",
    "SELECT '', w.value FROM json_each($1) w WHERE EXISTS (SELECT 1 FROM umbel_pause WHERE kind = w.value)",
);
const IS_PAUSED: &str = "SELECT '' FROM umbel_pause WHERE kind = $1 AND key = $2";
const MAIL_OF: Sql = Sql::Query(
    "SELECT * FROM umbel_mail_of_1($1, $2::int, $3, $4, $5)",
    sqlite::statements::MAIL_OF,
);
const ERASE: &str =
    "SELECT * FROM umbel_erase_1($1, $2::int, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
const PURGED: Sql = Sql::Query(
    "SELECT * FROM umbel_purged_1($1, $2)",
    "SELECT CAST(count(*) AS TEXT) FROM json_each($2) w CROSS JOIN umbel_gap
    WHERE kind = $1 AND shard = w.value->>0 AND number > w.value->>1 AND number <= w.value->>2",
);
const RESERVE: Sql = Sql::Change(
    "SELECT umbel_reserve_1($1, $2, $3)::text",
    "INSERT OR IGNORE INTO umbel_rate (name, until) VALUES ($1, $4);
    SELECT CAST(max(until, $4) - $4 AS TEXT) FROM umbel_rate WHERE name = $1;
    UPDATE umbel_rate SET until = min(max(until, $4) + $2, 9223372036854775807)
    WHERE name = $1 AND max(until, $4) - $4 <= $3",
);
const SET_ERRORS: Sql = Sql::Change(
    "SELECT umbel_errors_1($1, $2)::text",
    "WITH new AS MATERIALIZED (
        SELECT m.n, w.value->>4 AS error FROM json_each($2) w CROSS JOIN umbel_mail m NOT INDEXED
        WHERE m.n = w.value->>2 AND m.kind = $1 AND m.due = w.value->>1 AND m.id = w.value->>3)
    UPDATE umbel_mail SET error = (SELECT error FROM new WHERE new.n = umbel_mail.n)
    WHERE n IN (SELECT n FROM new)",
);
const SET_ERRORS_WITH_META: Sql = Sql::Change(
    "SELECT umbel_errors_2($1, $2)::text",
    "WITH new AS MATERIALIZED (
        SELECT m.n, w.value->>4 AS error,
            json_patch(coalesce(m.meta, '{}'), json_object('crashes', nullif(w.value->>5, 0))) AS meta
        FROM json_each($2) w CROSS JOIN umbel_mail m NOT INDEXED
        WHERE m.n = w.value->>2 AND m.kind = $1 AND m.due = w.value->>1 AND m.id = w.value->>3)
    UPDATE umbel_mail SET (error, meta) = (SELECT error, nullif(meta, '{}') FROM new WHERE new.n = umbel_mail.n)
    WHERE n IN (SELECT n FROM new)",
);
const RETRY_IN_PLACE: Sql =
    Sql::Change("SELECT umbel_retry_2($1, $2, $3)::text", sqlite::statements::RETRY_IN_PLACE);
const SET_KEEP_ANSWERS: &str = "INSERT INTO umbel_kind (kind, keep_answers) VALUES ($1, $2)
    ON CONFLICT (kind) DO UPDATE SET keep_answers = excluded.keep_answers";
const KEEP_ANSWERS: &str = "SELECT CAST(keep_answers AS TEXT) FROM umbel_kind WHERE kind = $1";

impl SqlStore {
    async fn heads(&self, read: &Read, share: Share) -> Result<Heads, StoreError> {
        if read.mail.is_empty() {
            let snapshot = match (self.postgres(), &*read.stamps) {
                (Some(postgres), &[shard]) if !names_keys(read) => {
                    let stamp = postgres.read_stamp(self.pools(), read.kind, shard).await;
                    stamp.map_err(|why| self.failure(why))?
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
        let Found { lists, paused, stops } = found.map_err(|why| self.failure(why))?;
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
        Ok(Heads { snapshot, more, paused, is_plain: false })
    }

    fn change(&self, sql: Sql, arguments: Vec<Argument>) -> Stored<'_, ()> {
        Box::pin(async move { self.call(sql, arguments).await.map(drop) })
    }
}

impl Queues for SqlStore {
    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        Box::pin(self.heads(read, share))
    }

    fn database_identity(&self) -> i64 {
        self.stored_identity()
    }

    fn join_polls(&self) -> Option<Instant> {
        self.postgres().map(|it| it.polls.join())
    }

    fn poll<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        let alone = self.read_queues(read, share);
        let Some(postgres) = self.postgres().filter(|_| !names_keys(read)) else { return alone };
        Box::pin(postgres.polls.poll(read, alone, move |kinds| async move {
            let rows = postgres.script(self.pools(), [SETTINGS, POLL].concat(), vec![kinds]).await;
            rows.map_err(|why| self.failure(why))
        }))
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.change(PAUSE, vec![kind.into(), key.into()])
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.change(RESUME, vec![kind.into(), key.into()])
    }

    fn paused<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<Arc<str>>> {
        // No key contains NUL, so this is the first text that can follow.
        let first = after.map_or_else(String::new, |it| format!("{it}\u{1}"));
        let arguments = vec![kind.into(), Argument::Text(first), limit.into()];
        self.list(Sql::Query(PAUSED, PAUSED), arguments, |row| Ok(row.value().into()))
    }

    fn with_pauses(&self, kinds: Vec<String>) -> Stored<'_, Vec<String>> {
        self.list(WITH_PAUSES, vec![Argument::list(kinds)], |row| Ok(row.value().into()))
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        let rows = self.call(Sql::Query(IS_PAUSED, IS_PAUSED), vec![kind.into(), key.into()]);
        Box::pin(async move { Ok(!rows.await?.is_empty()) })
    }

    fn mail_of<'a>(
        &'a self,
        kind: &'a str,
        key: &'a str,
        limit: usize,
    ) -> Stored<'a, Vec<Waiting>> {
        let shard = i64::from(shard_of(key));
        let arguments =
            vec![kind.into(), shard.into(), key.into(), limit.into(), LIST_BYTES.into()];
        self.list(MAIL_OF, arguments, |row| row.mail().map(|(_, it)| it))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        if let (Some(probe), Part::Events) = (self.observer(), erase.part) {
            probe.purges(erase.kind, &erase.key);
        }
        let shard = shard_of(&erase.key);
        let mut arguments = vec![erase.kind.into(), i64::from(shard).into(), (*erase.key).into()];
        arguments
            .extend([erase.stamp, erase.fresh, erase.after.0, erase.after.1].map(Argument::Number));
        arguments.extend(ids(erase.which));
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

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        self.count(PURGED, vec![kind.into(), Argument::list(ranges)])
    }

    fn reserve<'a>(&'a self, kind: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        let mut arguments = vec![kind.into(), span.into(), wait_max.into()];
        arguments.extend(self.postgres().is_none().then_some(now.into()));
        Box::pin(async move { rows::first(&self.call(RESERVE, arguments).await?) })
    }

    fn set_errors<'a>(&'a self, kind: &'a str, errors: &'a [NewError]) -> Stored<'a, ()> {
        let errors = errors.iter().map(|(at, id, why)| {
            (at.shard, at.due, at.n, id, why.as_deref(), compat::crashes(why.as_deref()))
        });
        let sql = if self.has_version(META) { SET_ERRORS_WITH_META } else { SET_ERRORS };
        let changed = self.change(sql, vec![kind.into(), Argument::list(errors)]);
        Box::pin(async move { changed.await.inspect_err(|_| self.check_additions()) })
    }

    fn retry_in_place<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let [first, last] = ids(which);
        self.count(RETRY_IN_PLACE, vec![kind.into(), first, last])
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.change(Sql::Change(SET_KEEP_ANSWERS, SET_KEEP_ANSWERS), vec![kind.into(), ms.into()])
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        let times =
            self.list(Sql::Query(KEEP_ANSWERS, KEEP_ANSWERS), vec![kind.into()], rows::Row::head);
        Box::pin(async move { Ok(times.await?.pop()) })
    }
}

fn names_keys(read: &Read) -> bool {
    read.states.len() + read.receipts.len() + read.skipped.len() > 0
}
