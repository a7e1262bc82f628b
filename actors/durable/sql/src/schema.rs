//! The steps by which the tables grow, and the oldest release that may use them.
//!
//! To add a table, a column or a function, append a [`Step`] to [`STEPS`]. Earlier releases ignore it. A store also
//! opens if it cannot run a step, so the code that needs one asks `SqlStore::has_version` first.
//!
//! * A new column is nullable. Its name is not that of a variable in a function, or of a column of `json_each`.
//! * A changed function gets a new name.
//! * A script for PostgreSQL sets a short `lock_timeout`, and calls `umbel_grant_1` for each new table. The restore of an
//!   older dump can leave its tables and functions, so it must accept those.
//!
//! A step that earlier releases cannot ignore replaces the view `umbel_schema`. Release 0.1.1 does not read that view,
//! and stops only for a further migration of the module `umbel-durable`.

use umbel_database::__private::migrate_own;
use umbel_database::sqlx::{AssertSqlSafe, Executor, Row as _};
use umbel_database::{Database, DatabaseKind, MigrateError, Migration, OperationError};

use crate::error::OpenStoreError;

/// The version from which mail has the column `meta`.
pub(crate) const META: u32 = 1;

/// The version from which the table `umbel_identity` exists.
pub(crate) const IDENTITY: u32 = 2;

/// The history of all further additions.
pub(crate) const STEPS: History = History {
    module: "umbel-durable-schema",
    steps: &[
        Step {
            migration: Migration::new(
                META,
                "facts about mail",
                include_str!("sqlite/schema-1.sql"),
            )
            .on_postgres(include_str!("postgres/schema-1.sql")),
            tables: &[],
            functions: &["umbel_commit_3", "umbel_errors_2"],
        },
        Step {
            migration: Migration::new(IDENTITY, "identity", include_str!("sqlite/schema-2.sql"))
                .on_postgres(include_str!("postgres/schema-2.sql")),
            tables: &["umbel_identity"],
            functions: &[],
        },
    ],
};

/// The history of the queues of single keys, which gets no further step.
pub(crate) const QUEUES: History = History {
    module: "umbel-durable-queues",
    steps: &[Step {
        migration: Migration::new(1, "queues of keys", include_str!("sqlite/queues-1.sql"))
            .on_postgres(include_str!("postgres/queues-1.sql")),
        tables: &["umbel_pause", "umbel_rate", "umbel_kind", "umbel_gap"],
        functions: &[
            "umbel_hold_1",
            "umbel_search_1",
            "umbel_queues_1",
            "umbel_waiting_1",
            "umbel_lock_1",
            "umbel_change_1",
            "umbel_reserve_1",
            "umbel_errors_1",
            "umbel_retry_2",
        ],
    }],
};

/// These return a row if the view exists, and the role may read it.
const HAS_VIEW_ON_SQLITE: &str = "SELECT name FROM sqlite_schema WHERE name = 'umbel_schema'";
const HAS_VIEW_ON_POSTGRES: &str =
    "SELECT '' WHERE has_table_privilege(to_regclass('umbel_schema'), 'SELECT')";

/// A view that the restore of an older dump has left does not count.
const OLDEST_RELEASE: &str = "SELECT oldest_release FROM umbel_schema
    WHERE EXISTS (SELECT 1 FROM umbel_migrations WHERE module = 'umbel-durable-schema')";

/// The steps that have one name in the table `umbel_migrations`.
#[derive(Clone, Copy)]
pub(crate) struct History {
    module: &'static str,
    steps: &'static [Step],
}

/// A migration that only adds, and its objects on which a role of PostgreSQL needs rights.
struct Step {
    migration: Migration,
    tables: &'static [&'static str],
    functions: &'static [&'static str],
}

/// A part that a database lacks.
pub(crate) enum Missing {
    Migration(History),
    /// The rights on these tables and functions.
    Rights(Vec<String>),
    Indexes,
}

impl History {
    pub(crate) async fn migrate(self, database: &Database) -> Result<(), MigrateError> {
        let migrations: Vec<_> = self.steps.iter().map(|it| it.migration).collect();
        migrate_own(database, self.module, &migrations).await.map(drop)
    }

    /// Returns the version up to which the role can use all steps, and the part that the next one lacks.
    pub(crate) async fn usable(
        self,
        database: &Database,
    ) -> Result<(u32, Option<Missing>), OperationError> {
        let applied = self.applied(database).await?;
        let mut version = 0;
        for step in self.steps {
            if !applied.contains(&step.migration.version().to_string()) {
                return Ok((version, Some(Missing::Migration(self))));
            }
            let denied = step.denied(database).await?;
            if !denied.is_empty() {
                return Ok((version, Some(Missing::Rights(denied))));
            }
            version = step.migration.version();
        }
        Ok((version, None))
    }

    /// Returns whether the role can use one step, whatever its rights on the earlier ones are.
    pub(crate) async fn has_step(
        self,
        database: &Database,
        version: u32,
    ) -> Result<bool, OperationError> {
        let step = self.steps.iter().find(|it| it.migration.version() == version);
        let step = step.expect("a version belongs to a step");
        Ok(self.applied(database).await?.contains(&version.to_string())
            && step.denied(database).await?.is_empty())
    }

    async fn applied(self, database: &Database) -> Result<Vec<String>, OperationError> {
        let query = format!(
            "SELECT CAST(version AS TEXT) FROM umbel_migrations WHERE module = '{}'",
            self.module
        );
        texts(database, query).await
    }
}

impl Step {
    /// Returns the tables and functions that the role cannot use.
    async fn denied(&self, database: &Database) -> Result<Vec<String>, OperationError> {
        if database.kind() != DatabaseKind::Postgres {
            return Ok(Vec::new());
        }
        let tables = self.tables.join(",");
        let functions = self.functions.join(",");
        let query = format!(
            "SELECT it FROM unnest('{{{tables}}}'::text[]) it WHERE EXISTS (
                SELECT FROM unnest('{{SELECT, INSERT, UPDATE, DELETE}}'::text[]) used
                WHERE has_table_privilege('umbel_mail', used) AND has_table_privilege(to_regclass(it), used) IS NOT TRUE)
            UNION ALL
            SELECT it FROM unnest('{{{functions}}}'::text[]) it
            WHERE has_function_privilege(to_regproc(it), 'EXECUTE') IS NOT TRUE"
        );
        texts(database, query).await
    }
}

/// Checks that this release may use the tables.
pub(crate) async fn check_release(database: &Database) -> Result<(), OpenStoreError> {
    let is_postgres = database.kind() == DatabaseKind::Postgres;
    let has_view = if is_postgres { HAS_VIEW_ON_POSTGRES } else { HAS_VIEW_ON_SQLITE };
    if texts(database, has_view.into()).await?.is_empty() {
        return Ok(());
    }
    match texts(database, OLDEST_RELEASE.into()).await?.pop() {
        Some(oldest) if numbers(&oldest).gt(numbers(env!("CARGO_PKG_VERSION"))) => {
            Err(OpenStoreError::NeedsRelease(oldest))
        }
        _ => Ok(()),
    }
}

/// Returns the three numbers of a release. An unreadable one is later than all others.
fn numbers(release: &str) -> impl Iterator<Item = u64> {
    release.split(['.', '-', '+']).take(3).map(|it| it.parse().unwrap_or(u64::MAX))
}

/// Returns the first column of a query. It is not prepared, so it passes any pooler.
pub(crate) async fn texts(
    database: &Database,
    query: String,
) -> Result<Vec<String>, OperationError> {
    let texts = database.run(async move |connection| {
        let rows = connection.fetch_all(AssertSqlSafe(query)).await?;
        rows.iter().map(|row| row.try_get(0)).collect()
    });
    texts.await
}
