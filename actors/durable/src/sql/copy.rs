//! The copy of a store from SQLite to PostgreSQL.

mod error;
mod own;
mod own_table;
mod source;
mod table;

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use umbel_database::sqlx::{AnyConnection, AssertSqlSafe, Executor};
use umbel_database::{Database, DatabaseKind, DatabaseUrl};

pub use self::error::CopyError;
use self::own::Own;
use self::source::Source;
use self::table::{Table, texts};
use crate::sql::error::OpenStoreError;
use crate::sql::store::SqlStore;

/// A large table takes longer than a role's usual limits allow.
const LIMITS: &str =
    "SET LOCAL statement_timeout = 0; SET LOCAL idle_in_transaction_session_timeout = 0;
    SET LOCAL lock_timeout = '60s'";

/// The kind of a shared log, and the tables that have its rows.
const SHARED_LOG: &str = "$umbel/ownership";
const SHARED_LOG_TABLES: [&str; 2] = ["umbel_shard", "umbel_state"];

/// The table in which an empty store has a row. The copy replaces that, so that turns keep their ids.
const IDENTITY: &str = "umbel_identity";

/// The options of [`SqlStore::copy`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// Copies none of your own tables, columns, indexes or triggers. Move those yourself before
    /// the program starts, because projections continue at their cursors. Default: `false`.
    pub only_store: bool,
    /// The names of your own objects that are not copied, and that the target may lack. A column is `TABLE.COLUMN`, and
    /// the name of a module stands for its migration history. Default: none.
    pub leave_out: Vec<String>,
    /// Your own tables whose rows in the target are deleted first, such as rows from a migration. Default: none.
    pub replace: Vec<String>,
    /// Omits the shared log of a development cluster, which would refuse a production process. Spawned actors are
    /// in that log, so spawn them again. Default: `false`.
    pub new_cluster: bool,
}

/// The result of [`SqlStore::copy`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Copied {
    /// The number of rows in each table with data.
    pub rows: BTreeMap<String, u64>,
    /// Your own objects, which were not copied. An example is `table sales`.
    pub left_out: Vec<String>,
    /// True if the copy has the shared log of a cluster. That log refuses the nodes of any other cluster.
    pub has_shared_log: bool,
}

impl SqlStore {
    /// Copies the store in a SQLite file to PostgreSQL, and verifies it. `umbel durable copy` calls this function.
    ///
    /// No other connection may have the source open, and its contents do not change. The store's tables in the
    /// target must be missing or empty. One transaction writes all rows, reads them back, and commits only if
    /// their checksums are those of the source. Memory use does not depend on the number of rows.
    ///
    /// Your own tables are copied too, if the target has run the same migrations as the source. `AppBuilder::migrate`
    /// and `Database::migrate` run them. The tables must be empty, or be named in
    /// [`replace`](CopyOptions::replace). Their sequences continue after the copied rows.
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
    source.upgrade().await?;
    let (mut tables, objects) = source.contents().await?;
    for table in &mut tables {
        if options.new_cluster && SHARED_LOG_TABLES.contains(&table.name.as_str()) {
            table.omitted_kind = Some(SHARED_LOG);
        }
    }
    let has_shared_log = !options.new_cluster && source.has_shared_log().await?;
    let target = Database::open_with(to).await.map_err(OpenStoreError::Open)?;
    let copied = match find_own(source, objects, &target, &options).await {
        Ok(own) => {
            let rows = write(source, &tables, &own, &target).await;
            rows.map(|rows| Copied { rows, left_out: own.left_out, has_shared_log })
        }
        Err(why) => Err(why),
    };
    drop(target.close().await);
    copied
}

/// Decides which of the program's own objects are copied.
async fn find_own(
    source: &mut Source,
    objects: Vec<String>,
    target: &Database,
    options: &CopyOptions,
) -> Result<Own, CopyError> {
    if objects.is_empty() || options.only_store {
        return Ok(Own::none_of(objects));
    }
    let mut target = target.acquire().await.map_err(CopyError::target)?;
    Own::find(&mut source.connection, &mut target, objects, &options.leave_out, &options.replace)
        .await
}

/// Writes all tables in one transaction, and returns their numbers of rows.
async fn write(
    source: &mut Source,
    tables: &[Table],
    own: &Own,
    target: &Database,
) -> Result<BTreeMap<String, u64>, CopyError> {
    // Opening the store would upgrade the tables of another program.
    check_empty(&mut *target.acquire().await.map_err(CopyError::target)?, tables).await?;
    let route = SqlStore::new(target.clone()).await?.route();

    let mut transaction = target.begin().await.map_err(CopyError::target)?;
    let names: Vec<_> = tables.iter().map(|it| &*it.name).collect();
    let lock = format!(
        "{LIMITS}; LOCK TABLE {} IN EXCLUSIVE MODE; SELECT umbel_flush_1(); DELETE FROM {IDENTITY}",
        names.join(", ")
    );
    transaction.execute(AssertSqlSafe(lock)).await.map_err(CopyError::target)?;
    check_empty(&mut transaction, tables).await?;
    let finish = own.prepare(&mut transaction).await?;

    let mut checksums = Vec::new();
    for table in tables {
        checksums.push(table.copy(&mut source.connection, &mut transaction, route).await?);
    }
    let mut own_checksums = Vec::new();
    for table in &own.tables {
        own_checksums.push(table.copy(&mut source.connection, &mut transaction, route).await?);
    }
    transaction.execute(AssertSqlSafe(finish)).await.map_err(CopyError::target)?;

    let mut rows = BTreeMap::new();
    for (table, checksum) in own.tables.iter().zip(own_checksums) {
        rows.insert(table.name.clone(), table.verify(&mut transaction, checksum).await?);
        let last = source.last_number(&table.name).await?;
        table.continue_sequences(&mut transaction, last).await?;
    }
    for (table, checksum) in tables.iter().zip(checksums) {
        rows.insert(table.name.clone(), table.verify(&mut transaction, checksum).await?);
    }
    rows.remove(IDENTITY);
    // New mail must follow the copied mail.
    let sequence = "SELECT setval(pg_get_serial_sequence('umbel_mail', 'n'), greatest(max(n), $1, 1)) FROM umbel_mail";
    let sequence = route.statement(sequence, vec![source.last_number("umbel_mail").await?.into()]);
    transaction.execute(sequence).await.map_err(CopyError::target)?;
    transaction.commit().await.map_err(|why| CopyError::Unknown(why.to_string()))?;
    Ok(rows)
}

async fn check_empty(target: &mut AnyConnection, tables: &[Table]) -> Result<(), CopyError> {
    for Table { name, .. } in tables.iter().filter(|it| it.name != IDENTITY) {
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
