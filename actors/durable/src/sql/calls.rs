//! The calls of the runtime.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::time::Instant;
use umbel_actors::Traces;

use crate::sql::postgres::Access;
use crate::sql::rows::{self, Row};
use crate::sql::sqlite::{self, statements};
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::sql::{arguments, error, queues};
use crate::store::probe::FeedProbe;
use crate::store::{
    Backlog, Claimed, Commit, Committed, Crashes, Deployment, Erase, Erased, EventRows, Followed,
    Heads, KeyEvents, KeyRead, LIST_BYTES, Listing, Lookup, Numbers, Overlap, Read, SHARDS, Share,
    Snapshot, State, Stored, Sweep, Waiting, shard_of,
};
use crate::{Store, StoreError, Which};

/// Maximum number of receipts that one sweep deletes.
const SWEEP_RECEIPTS: usize = 2000;

/// Maximum number of events of each shard that one sweep deletes.
const SWEEP_EVENTS: usize = 64;

const CLAIM: Sql = Sql::Change("SELECT * FROM umbel_claim_2($1, $2, $3)", statements::CLAIM);
const EVENTS: Sql = Sql::Query("SELECT * FROM umbel_events_1($1, $2, $3, $4)", statements::EVENTS);
const STATES: Sql = Sql::Query("SELECT * FROM umbel_states_1($1, $2, $3, $4)", statements::STATES);
const MAIL: Sql = Sql::Query("SELECT * FROM umbel_mail_2($1, $2, $3, $4)", statements::MAIL);
const SWEEP: Sql = Sql::Change("SELECT umbel_sweep_1($1, $2, $3, $4, $5)::text", statements::SWEEP);
const RETRY: Sql = Sql::Change("SELECT umbel_retry_3($1, $2, $3)::text", statements::RETRY);
const DISCARD: Sql = Sql::Change("SELECT umbel_discard_1($1, $2, $3)::text", statements::DISCARD);
const SURVEY: Sql = Sql::Query("SELECT * FROM umbel_survey_1($1, $2)", statements::SURVEY);
const FOLLOWED: Sql = Sql::Query(
    "SELECT json_build_array(kind, name, error)::text, cursor FROM umbel_cursor
    WHERE followed <> 0 ORDER BY error IS NULL, kind, name LIMIT $1",
    "SELECT json_array(kind, name, error), cursor FROM umbel_cursor
    WHERE followed <> 0 ORDER BY error IS NULL, kind, name LIMIT $1",
);
/// `OFFSET` and `IS TRUE` rule out joins. PostgreSQL uses a range of the index for each shard, and a hash of the ids.
/// No index has the ids. SQLite begins with the newest mail of a shard, and stops when it has found all.
/// A lookup does not say which shard has which id, so only the last shard can end early.
const WAITING: Sql = Sql::Query(
    "SELECT m.id::text FROM json_array_elements_text($2::json) s, LATERAL (
        SELECT id FROM umbel_mail WHERE kind = $1 AND shard = s.value::int AND due = 0 ORDER BY n OFFSET 0) m
    WHERE (m.id IN (SELECT value::bigint FROM json_array_elements_text($3::json))) IS TRUE",
    "SELECT DISTINCT CAST(id AS TEXT) FROM umbel_mail INDEXED BY umbel_mail_due
    WHERE kind = $1 AND shard IN (SELECT value FROM json_each($2)) AND due = 0
        AND id IN (SELECT value FROM json_each($3))
    ORDER BY shard DESC, n DESC LIMIT json_array_length($3)",
);
const WAITING_BY_KEY: Sql =
    Sql::Query("SELECT * FROM umbel_waiting_1($1, $2, $3, $4)", statements::WAITING_BY_KEY);

impl SqlStore {
    pub(crate) fn call(
        &self,
        sql: Sql,
        arguments: Vec<Argument>,
    ) -> BoxFuture<'_, Result<Vec<Row>, StoreError>> {
        Box::pin(async move {
            let pools = self.pools();
            let rows = match (self.postgres(), sql) {
                (Some(postgres), Sql::Query(sql, _)) => {
                    postgres.call(pools, Access::Read, sql, arguments).await
                }
                (Some(postgres), Sql::Change(sql, _)) => {
                    postgres.call(pools, Access::Write, sql, arguments).await
                }
                (None, Sql::Query(_, sql)) => sqlite::query(pools.readers(), sql, arguments).await,
                (None, Sql::Change(_, sql)) => sqlite::change(self.target(), sql, arguments).await,
            };
            rows.map_err(error::without_values)
        })
    }

    fn write<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        match self.postgres() {
            Some(postgres) => Box::pin(async move {
                let committed = postgres.commit(self.pools(), commit).await;
                committed.map_err(|why| self.commit_failure(why))
            }),
            None => Box::pin(async move {
                let committed = sqlite::commit(self.target(), commit).await;
                committed.map_err(|why| self.commit_failure(why))
            }),
        }
    }

    fn change(&self, sql: Sql, arguments: Vec<Argument>) -> Stored<'_, ()> {
        Box::pin(async move { self.call(sql, arguments).await.map(drop) })
    }

    /// Makes a call, and decodes each of its rows.
    pub(crate) fn list<T: Send + 'static>(
        &self,
        sql: Sql,
        arguments: Vec<Argument>,
        decode: fn(&Row) -> Result<T, StoreError>,
    ) -> Stored<'_, Vec<T>> {
        Box::pin(async move { self.call(sql, arguments).await?.iter().map(decode).collect() })
    }

    /// Makes a call whose rows are numbers of changed rows, and returns their sum.
    pub(crate) fn count(&self, sql: Sql, arguments: Vec<Argument>) -> Stored<'_, u64> {
        Box::pin(async move { self.call(sql, arguments).await?.iter().map(Row::head::<u64>).sum() })
    }
}

impl Store for SqlStore {
    fn attach(&self, deployment: Deployment) -> Result<(), String> {
        self.lock(deployment)?;
        self.pools().attach();
        Ok(())
    }

    fn identity(&self) -> i64 {
        self.stored_identity()
    }

    fn overlap(&self) -> Overlap {
        match self.postgres() {
            _ if !self.pools().has_own() => Overlap::None,
            Some(postgres) if postgres.overlaps_commits() => Overlap::Commits,
            _ => Overlap::Reads,
        }
    }

    fn set_traces(&self, traces: &Arc<dyn Traces>) {
        self.traces().get_or_init(|| traces.clone());
    }

    fn feed_probe(&self) -> Option<Arc<dyn FeedProbe>> {
        self.observer()
    }

    fn check_writable(&self) -> Stored<'_, ()> {
        match self.postgres() {
            Some(postgres) => Box::pin(postgres.check_writable(self.pools())),
            // This takes the lock of the file, and changes no page.
            None => Box::pin(async { self.claim("", &[], 0).await.map(drop) }),
        }
    }

    fn dedicated(&self) -> Option<Box<dyn Store>> {
        Some(Box::new(self.with_own_pool()?))
    }

    fn claim<'a>(
        &'a self,
        kind: &'a str,
        shards: &'a [u8],
        stamp: i64,
    ) -> Stored<'a, Vec<Claimed>> {
        self.list(CLAIM, vec![kind.into(), Argument::list(shards), stamp.into()], |row| {
            row.head().map(|(shard, version, events)| Claimed { shard, version, events })
        })
    }

    fn read<'a>(&'a self, read: &'a Read) -> Stored<'a, Snapshot> {
        Box::pin(async move {
            let lists = match self.postgres() {
                Some(postgres) => postgres.read(self.pools(), read).await,
                None => sqlite::read(self.pools().readers(), read).await,
            };
            rows::snapshot(read, lists.map_err(error::without_values)?)
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> Stored<'a, Committed> {
        let Some(probe) = self.database_probe() else { return self.write(commit) };
        Box::pin(async move {
            probe.commits(&commit.turns).await;
            let committed = self.write(commit).await?;
            probe.feeds().stored(commit.kind, &commit.events);
            probe.committed(&commit.turns).await;
            Ok(committed)
        })
    }

    fn events<'a>(
        &'a self,
        kind: &'a str,
        after: &'a [u64; SHARDS],
        limit: usize,
    ) -> Stored<'a, EventRows> {
        let after = Argument::list(after.map(|it| i64::try_from(it).unwrap_or(i64::MAX)));
        let arguments = vec![kind.into(), after, limit.into(), LIST_BYTES.into()];
        Box::pin(async move { rows::events(&self.call(EVENTS, arguments).await?) })
    }

    fn key_events<'a>(&'a self, read: &'a KeyRead) -> Stored<'a, KeyEvents> {
        Box::pin(self.read_key_events(read))
    }

    fn sweep<'a>(&'a self, sweep: &'a Sweep) -> Stored<'a, bool> {
        if let Some(probe) = self.observer() {
            probe.sweeps(sweep);
        }
        let before = sweep.events_before.unwrap_or(0);
        let arguments = vec![
            sweep.kind.into(),
            sweep.now.into(),
            before.into(),
            SWEEP_RECEIPTS.into(),
            SWEEP_EVENTS.into(),
        ];
        Box::pin(async move { Ok(self.count(SWEEP, arguments).await? >= SWEEP_EVENTS as u64) })
    }

    fn states<'a>(
        &'a self,
        kind: &'a str,
        after: Option<&'a str>,
        limit: usize,
    ) -> Stored<'a, Vec<(Arc<str>, State)>> {
        // No key is empty.
        let arguments =
            vec![kind.into(), after.unwrap_or("").into(), limit.into(), LIST_BYTES.into()];
        self.list(STATES, arguments, |row| row.state::<String>().map(|(key, it)| (key.into(), it)))
    }

    fn mail<'a>(&'a self, listing: &'a Listing) -> Stored<'a, Vec<Waiting>> {
        self.list(MAIL, arguments::of_listing(listing), |row| row.mail().map(|(_, it)| it))
    }

    fn waiting<'a>(&'a self, lookup: &'a Lookup) -> Stored<'a, Vec<i64>> {
        let Lookup { kind, shards, keys, ids, .. } = lookup;
        if !keys.is_empty() {
            return self.list(WAITING_BY_KEY, arguments::of_lookup(lookup), Row::head);
        }
        self.list(
            WAITING,
            vec![(*kind).into(), Argument::list(shards), Argument::list(ids)],
            Row::head,
        )
    }

    fn retry<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let [first, last] = arguments::of_which(which);
        self.count(RETRY, vec![kind.into(), first, last])
    }

    fn discard<'a>(&'a self, kind: &'a str, which: Which) -> Stored<'a, u64> {
        let [first, last] = arguments::of_which(which);
        self.count(DISCARD, vec![kind.into(), first, last])
    }

    fn survey(&self, now: i64) -> Stored<'_, Vec<Backlog>> {
        self.list(SURVEY, vec![now.into(), Backlog::DEAD_MAX.into()], |row| {
            row.head().map(|(kind, dead, due_since)| Backlog { kind, dead, due_since })
        })
    }

    fn followed(&self, limit: usize) -> Stored<'_, Vec<Followed>> {
        self.list(FOLLOWED, vec![limit.into()], |row| {
            let cursor = row.value().into();
            row.head().map(|(kind, name, error)| Followed { kind, name, cursor, error })
        })
    }

    fn read_queues<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        Box::pin(self.heads(read, share))
    }

    fn poll<'a>(&'a self, read: &'a Read, share: Share) -> Stored<'a, Heads> {
        self.poll_heads(read, share)
    }

    fn join_polls(&self) -> Option<Instant> {
        self.postgres().map(|it| it.polls.join())
    }

    fn pause<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.change(queues::PAUSE, vec![kind.into(), key.into()])
    }

    fn resume<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, ()> {
        self.change(queues::RESUME, vec![kind.into(), key.into()])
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
        self.list(Sql::Query(queues::PAUSED, queues::PAUSED), arguments, |row| {
            Ok(row.value().into())
        })
    }

    fn with_pauses(&self, kinds: Vec<String>) -> Stored<'_, Vec<String>> {
        self.list(queues::WITH_PAUSES, vec![Argument::list(kinds)], |row| Ok(row.value().into()))
    }

    fn is_paused<'a>(&'a self, kind: &'a str, key: &'a str) -> Stored<'a, bool> {
        let rows = self
            .call(Sql::Query(queues::IS_PAUSED, queues::IS_PAUSED), vec![kind.into(), key.into()]);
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
        self.list(queues::MAIL_OF, arguments, |row| row.mail().map(|(_, it)| it))
    }

    fn erase<'a>(&'a self, erase: &'a Erase) -> Stored<'a, Erased> {
        self.erase_part(erase)
    }

    fn purged<'a>(&'a self, kind: &'a str, ranges: &'a [Numbers]) -> Stored<'a, u64> {
        self.count(queues::PURGED, vec![kind.into(), Argument::list(ranges)])
    }

    fn reserve<'a>(&'a self, name: &'a str, now: i64, span: i64, wait_max: i64) -> Stored<'a, i64> {
        let mut arguments = vec![name.into(), span.into(), wait_max.into()];
        arguments.extend(self.postgres().is_none().then_some(now.into()));
        Box::pin(async move { rows::first(&self.call(queues::RESERVE, arguments).await?) })
    }

    fn set_crashes<'a>(&'a self, kind: &'a str, counts: &'a [Crashes]) -> Stored<'a, ()> {
        let counts = counts.iter().map(|(at, id, crashes)| (at.shard, at.due, at.n, id, crashes));
        self.change(queues::SET_CRASHES, vec![kind.into(), Argument::list(counts)])
    }

    fn set_keep_answers<'a>(&'a self, kind: &'a str, ms: i64) -> Stored<'a, ()> {
        self.change(
            Sql::Change(queues::SET_KEEP_ANSWERS, queues::SET_KEEP_ANSWERS),
            vec![kind.into(), ms.into()],
        )
    }

    fn keep_answers<'a>(&'a self, kind: &'a str) -> Stored<'a, Option<i64>> {
        let times = self.list(
            Sql::Query(queues::KEEP_ANSWERS, queues::KEEP_ANSWERS),
            vec![kind.into()],
            Row::head,
        );
        Box::pin(async move { Ok(times.await?.pop()) })
    }
}
