//! The read of queues on SQLite. It does the work of `umbel_queues_2` in `postgres/functions-3.sql`.
//!
//! It needs no transaction: one statement lists the start of a key's queue, and the stamps are read last.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use umbel_database::sqlx::{self, AnyConnection};

use super::list::{list, lists};
use super::pool::Pool;
use super::statements as sql;
use crate::StoreError;
use crate::sql::search::{Found, Search, Stop};
use crate::sql::statement::Argument;
use crate::sql::{error, rows};
use crate::store::queues::{Queued, start_of};
use crate::store::{ALL_KEYS, Share, shard_of};

/// A shard, and the keys of its oldest timed mail and of its oldest plain mail.
type Oldest = (u8, Vec<String>, Vec<String>);

/// The number of mail, its `due` or else its `sent`, and the length of its message.
#[derive(Deserialize)]
struct Entry(i64, i64, usize);

impl Queued for Entry {
    fn time(&self) -> i64 {
        self.1
    }

    fn bytes(&self) -> usize {
        self.2
    }
}

/// A read in progress.
struct Reader<'a> {
    connection: &'a mut AnyConnection,
    search: &'a Search<'a>,
    skipped: BTreeSet<&'a str>,
    /// The position in the result, and the number of wanted rows, of each shard and key.
    chosen: BTreeMap<(u8, String), (usize, usize)>,
    stops: Vec<Stop>,
}

pub(crate) async fn read(pool: &Pool, search: &Search<'_>) -> Result<Found, StoreError> {
    let found = pool.run(async move |connection| {
        let skipped = search.read.skipped.iter().map(|it| &**it).collect();
        let reader =
            Reader { connection, search, skipped, chosen: BTreeMap::new(), stops: Vec::new() };
        Ok(reader.read().await)
    });
    found.await.map_err(error::of_sqlite)?
}

impl Reader<'_> {
    async fn read(mut self) -> Result<Found, StoreError> {
        let Search { read, mail_max, .. } = *self.search;
        let arguments =
            [Argument::list(&read.mail), Argument::list(&self.skipped), mail_max.into()];
        let (mut paused, mut oldest): (Vec<String>, Vec<Oldest>) =
            self.query(sql::OLDEST, arguments).await?;
        if paused.iter().any(|it| it == ALL_KEYS) {
            paused = vec![ALL_KEYS.into()];
            oldest.clear();
        }
        for (shard, timed, plain) in oldest {
            for (is_timed, keys) in [(true, timed), (false, plain)] {
                let is_full = keys.len() >= mail_max;
                self.choose(shard, keys, 1);
                if is_full {
                    self.search(shard, is_timed).await?;
                }
            }
        }
        let numbers = self.numbers().await?;
        let mut mail = Vec::new();
        if !numbers.is_empty() {
            let rows = list(self.connection, sql::NUMBERED, vec![Argument::list(numbers)]);
            mail = rows.await.map_err(failure)?;
        }
        let lists = lists(self.connection, read, mail).await.map_err(failure)?;
        Ok(Found { lists, paused, stops: self.stops })
    }

    /// Lets each of some keys bring further rows.
    fn choose(&mut self, shard: u8, keys: Vec<String>, rows: usize) {
        for key in keys.into_iter().filter(|it| !self.skipped.contains(&**it)) {
            let position = self.chosen.len();
            self.chosen.entry((shard, key)).or_insert((position, 0)).1 += rows;
        }
    }

    async fn search(&mut self, shard: u8, is_timed: bool) -> Result<(), StoreError> {
        let Search { mail_max, steps_max, ref starts, .. } = *self.search;
        let start = starts.get(&(shard, is_timed)).map_or("", String::as_str);
        let skipped = Argument::list(self.skipped.iter().filter(|it| shard_of(it) == shard));
        let statement = if is_timed { sql::SEARCH_TIMED } else { sql::SEARCH_PLAIN };
        let mut keys = Vec::new();
        let mut keys_left = mail_max.div_ceil(2);
        let mut steps_left = steps_max;
        let ranges = [(start, ""), ("", start)];
        for (after, until) in ranges.into_iter().take(if start.is_empty() { 1 } else { 2 }) {
            let arguments = [
                i64::from(shard).into(),
                skipped.clone(),
                after.into(),
                until.into(),
                keys_left.into(),
                steps_left.into(),
            ];
            let (free, last, steps): (Vec<String>, String, usize) =
                self.query(statement, arguments).await?;
            keys_left = keys_left.saturating_sub(free.len());
            steps_left = steps_left.saturating_sub(steps);
            keys.extend(free);
            if keys_left == 0 || steps_left == 0 {
                self.stops.push((shard, is_timed, last));
                break;
            }
        }
        let rows = mail_max / keys.len().max(1);
        self.choose(shard, keys, rows);
        if steps_left == 0 {
            let arguments = [i64::from(shard).into(), i64::from(is_timed).into(), mail_max.into()];
            let newest = self.query(sql::NEWEST, arguments).await?;
            self.choose(shard, newest, 1);
        }
        Ok(())
    }

    /// Returns the numbers of the mail of the chosen keys, in the order of the result.
    async fn numbers(&mut self) -> Result<Vec<i64>, StoreError> {
        let share = self.search.share;
        // A `LIMIT` cannot depend on the outer row, so keys with similar limits share a statement.
        let mut groups = BTreeMap::<usize, Vec<_>>::new();
        for ((shard, key), (position, rows)) in std::mem::take(&mut self.chosen) {
            let rows = rows.min(share.rows_max);
            let limit = rows.next_power_of_two().max(4);
            groups.entry(limit).or_default().push((shard, key, position, rows));
        }
        let mut queues = BTreeMap::new();
        for (limit, keys) in groups {
            let starts: Vec<(usize, usize, Vec<Entry>, Vec<Entry>)> =
                self.query(sql::STARTS, [Argument::list(keys), limit.into()]).await?;
            for (position, rows_max, plain, timed) in starts {
                let start = start_of(Share { rows_max, ..share }, plain, timed);
                queues.insert(position, start.map(|it| it.0).collect::<Vec<_>>());
            }
        }
        Ok(queues.into_values().flatten().collect())
    }

    /// Runs a query of one value. Its first parameters are the kind, the time, and whether retries hold their keys.
    async fn query<T: DeserializeOwned, const N: usize>(
        &mut self,
        sql: &'static str,
        further: [Argument; N],
    ) -> Result<T, StoreError> {
        let Search { read, share, .. } = *self.search;
        let mut arguments =
            vec![read.kind.into(), read.now.into(), i64::from(share.in_order).into()];
        arguments.extend(further);
        rows::first(&list(self.connection, sql, arguments).await.map_err(failure)?)
    }
}

fn failure(why: sqlx::Error) -> StoreError {
    error::of_sqlite(why.into())
}
