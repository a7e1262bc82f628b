//! The copy of a store from SQLite to PostgreSQL.

mod error;
mod source;
mod table;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use umbel_database::sqlx::{AnyConnection, AssertSqlSafe, Executor};
use umbel_database::{Database, DatabaseKind, DatabaseUrl};

pub use self::error::CopyError;
use self::source::Source;
use self::table::{Table, texts};
use crate::error::OpenStoreError;
use crate::store::SqlStore;

/// A large table takes longer than a role's usual limits allow.
const LIMITS: &str =
    "SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0;
    SET LOCAL lock_timeout = '60s'";

/// The options of [`SqlStore::copy`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// Accepts a source that also has your own tables, columns, indexes or triggers. Move those yourself before
    /// the program starts, because projections continue at their cursors. Default: `false`.
    pub only_store: bool,
}

/// The result of [`SqlStore::copy`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// The number of rows in each table.
    pub rows: BTreeMap<String, u64>,
    /// Your own objects, which were not copied. An example is `table sales`.
    pub left_out: Vec<String>,
    /// True if the store has the shared log of a cluster. That log refuses the nodes of any other cluster.
    pub has_shared_log: bool,
}

impl SqlStore {
    /// Copies the store in a SQLite file to PostgreSQL, and verifies it. `umbel durable copy` calls this function.
    ///
    /// No other connection may have the source open, and its contents do not change. The store's tables in the
    /// target must be missing or empty. One transaction writes all rows, reads them back, and commits only if
    /// their checksums are those of the source. Memory use does not depend on the number of rows.
    ///
    /// ```no_run
    /// use umbel::durable::{CopyOptions, Failure, SqlStore};
    ///
    /// async fn move_shop() -> Result<(), Failure> {
    ///     let copied = SqlStore::copy("sqlite:shop.db", "postgres://shop@db/shop", CopyOptions::default()).await?;
    ///     println!("{} states", copied.rows["umbel_state"]);
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns a [`CopyError`].
    pub async fn copy(from: &str, to: &str, options: CopyOptions) -> Result<Copied, CopyError> {
        let parse =
            |url: &str| url.parse::<DatabaseUrl>().map_err(|why| OpenStoreError::Open(why.into()));
        copy(parse(from)?, parse(to)?, options).await
    }
}

fn copy(
    from: DatabaseUrl,
    to: DatabaseUrl,
    options: CopyOptions,
) -> BoxFuture<'static, Result<Copied, CopyError>> {
    Box::pin(async move {
        let (Some(path), DatabaseKind::Postgres) = (from.path(), to.kind()) else {
            return Err(CopyError::Direction);
        };
        let mut source = Source::open(path).await?;
        let copied = copy_from(&mut source, to, options).await;
        source.close().await;
        copied
    })
}

async fn copy_from(
    source: &mut Source,
    to: DatabaseUrl,
    options: CopyOptions,
) -> Result<Copied, CopyError> {
    let (tables, left_out) = source.contents().await?;
    if !left_out.is_empty() && !options.only_store {
        return Err(CopyError::OwnObjects(left_out));
    }
    let has_shared_log = source.has_shared_log().await?;
    let target = Database::open_with(to).await.map_err(OpenStoreError::Open)?;
    let rows = write(source, &tables, &target).await;
    drop(target.close().await);
    Ok(Copied { rows: rows?, left_out, has_shared_log })
}

/// Writes all tables in one transaction, and returns their numbers of rows.
async fn write(
    source: &mut Source,
    tables: &[Table],
    target: &Database,
) -> Result<BTreeMap<String, u64>, CopyError> {
    // Opening the store would upgrade the tables of another program.
    check_empty(&mut *target.acquire().await.map_err(CopyError::target)?, tables).await?;
    let route = SqlStore::new(target.clone()).await?.route();

    let mut transaction = target.begin().await.map_err(CopyError::target)?;
    let names: Vec<_> = tables.iter().map(|it| &*it.name).collect();
    let lock = format!(
        "{LIMITS}; LOCK TABLE {} IN EXCLUSIVE MODE; SELECT umbel_flush_1()",
        names.join(", ")
    );
    transaction.execute(AssertSqlSafe(lock)).await.map_err(CopyError::target)?;
    check_empty(&mut transaction, tables).await?;

    let mut checksums = Vec::new();
    for table in tables {
        checksums.push(table.copy(&mut source.connection, &mut transaction, route).await?);
    }
    let mut rows = BTreeMap::new();
    for (table, checksum) in tables.iter().zip(checksums) {
        rows.insert(table.name.clone(), table.verify(&mut transaction, checksum).await?);
    }
    // New mail must follow the copied mail.
    let sequence = "SELECT setval(pg_get_serial_sequence('umbel_mail', 'n'), greatest(max(n), $1, 1)) FROM umbel_mail";
    let sequence = route.statement(sequence, vec![source.last_mail().await?.into()]);
    transaction.execute(sequence).await.map_err(CopyError::target)?;
    transaction.commit().await.map_err(|why| CopyError::Unknown(why.to_string()))?;
    Ok(rows)
}

async fn check_empty(target: &mut AnyConnection, tables: &[Table]) -> Result<(), CopyError> {
    for Table { name, .. } in tables {
        let exists = format!("SELECT '' WHERE to_regclass('{name}') IS NOT NULL");
        let has_row = format!("SELECT '' FROM {name} LIMIT 1");
        if !texts(target, &exists).await.map_err(CopyError::target)?.is_empty()
            && !texts(target, &has_row).await.map_err(CopyError::target)?.is_empty()
        {
            return Err(CopyError::NotEmpty(name.clone()));
        }
    }
    Ok(())
}
