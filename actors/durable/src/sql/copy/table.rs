//! The copy of one table, and its verification. All values travel as text.

use std::hash::{DefaultHasher, Hash, Hasher};

use futures_util::TryStreamExt;
use umbel_database::sqlx::any::AnyRow;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, Row};

use super::error::CopyError;
use crate::sql::statement::{Argument, Route};

/// The size in memory at which a batch of rows is sent.
pub(super) const BATCH_BYTES: usize = 1 << 20;

/// A table of the store.
pub(super) struct Table {
    pub(super) name: String,
    pub(super) columns: Vec<String>,
    /// The kind whose rows are not copied.
    pub(super) omitted_kind: Option<&'static str>,
}

/// The number of rows and the sum of their hashes. The order of the rows does not matter, so no database sorts them.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Checksum {
    rows: u64,
    sum: u128,
}

impl Table {
    /// Inserts all rows of the source into the target, and returns their checksum.
    pub(super) async fn copy(
        &self,
        source: &mut AnyConnection,
        target: &mut AnyConnection,
        route: Route,
    ) -> Result<Checksum, CopyError> {
        let mut checksum = Checksum::default();
        let unreadable = |why| CopyError::Source(format!("{}: {why}", self.name));
        let refused = |why| CopyError::Target(format!("{}: {why}", self.name));
        let insert = self.insert(target).await.map_err(refused)?;
        let mut rows = source.fetch(self.select());
        loop {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some(row) = rows.try_next().await.map_err(unreadable)?
            {
                let values = values(&row).map_err(unreadable)?;
                checksum.add(&values);
                bytes +=
                    size_of_val(&*values) + values.iter().flatten().map(String::len).sum::<usize>();
                batch.push(values);
            }
            let insert = route.statement(AssertSqlSafe(&*insert), vec![Argument::list(batch)]);
            target.execute(insert).await.map_err(refused)?;
            if bytes < BATCH_BYTES {
                return Ok(checksum);
            }
        }
    }

    /// Compares the rows of the target with the source's checksum, and returns their number.
    pub(super) async fn verify(
        &self,
        target: &mut AnyConnection,
        expected: Checksum,
    ) -> Result<u64, CopyError> {
        expected.verify(target, self.select(), &self.name).await
    }

    fn select(&self) -> AssertSqlSafe<String> {
        let values: Vec<_> = self.columns.iter().map(|it| format!("CAST({it} AS TEXT)")).collect();
        let filter =
            self.omitted_kind.map(|it| format!(" WHERE kind <> '{it}'")).unwrap_or_default();
        AssertSqlSafe(format!("SELECT {} FROM {}{filter}", values.join(", "), self.name))
    }

    /// Returns the statement that inserts a JSON list of rows.
    async fn insert(&self, target: &mut AnyConnection) -> Result<String, sqlx::Error> {
        let name = &self.name;
        let mut values = Vec::new();
        for (at, column) in self.columns.iter().enumerate() {
            let type_of = format!("SELECT pg_typeof((NULL::{name}).{column})::text");
            values.push(format!("(w->>{at})::{}", texts(target, &type_of).await?.concat()));
        }
        Ok(format!(
            "INSERT INTO {name} ({}) SELECT {} FROM jsonb_array_elements($1::jsonb) w",
            self.columns.join(", "),
            values.join(", ")
        ))
    }
}

impl Checksum {
    /// Compares the rows of a query with this checksum, and returns their number.
    pub(super) async fn verify(
        self,
        target: &mut AnyConnection,
        select: AssertSqlSafe<String>,
        table: &str,
    ) -> Result<u64, CopyError> {
        let mut found = Self::default();
        let mut rows = target.fetch(select);
        while let Some(row) = rows.try_next().await.map_err(CopyError::target)? {
            found.add(&values(&row).map_err(CopyError::target)?);
        }
        if found == self { Ok(found.rows) } else { Err(CopyError::Differs(table.to_owned())) }
    }

    pub(super) fn add(&mut self, values: &[Option<String>]) {
        let mut hasher = DefaultHasher::new();
        values.hash(&mut hasher);
        self.rows += 1;
        self.sum += u128::from(hasher.finish());
    }
}

pub(super) fn values(row: &AnyRow) -> Result<Vec<Option<String>>, sqlx::Error> {
    (0..row.len()).map(|at| row.try_get(at)).collect()
}

/// Returns the rows of a query with `N` columns of text.
pub(super) async fn records<const N: usize>(
    connection: &mut AnyConnection,
    query: &str,
) -> Result<Vec<[String; N]>, sqlx::Error> {
    let mut records = Vec::new();
    for row in connection.fetch_all(AssertSqlSafe(query)).await? {
        let mut record = [const { String::new() }; N];
        for (at, field) in record.iter_mut().enumerate() {
            *field = row.try_get(at)?;
        }
        records.push(record);
    }
    Ok(records)
}

/// Returns the first column of a query.
pub(super) async fn texts(
    connection: &mut AnyConnection,
    query: &str,
) -> Result<Vec<String>, sqlx::Error> {
    connection.fetch_all(AssertSqlSafe(query)).await?.iter().map(|row| row.try_get(0)).collect()
}
