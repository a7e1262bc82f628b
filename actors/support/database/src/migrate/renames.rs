//! The history of a module that has had another name.
//!
//! A name is a former one if the program has no migrations under it, and the module's migrations begin with its whole
//! history. That SQL has run on this database. While its tables exist, a second run would fail, do nothing, or change
//! the data twice.

use std::collections::BTreeSet;

use sqlx::AnyConnection;

use super::history;
use super::plan::Plan;
use crate::options::Ahead;

/// Gives a module without a history that of its former name, and returns the name. Its rows stay, for a rollback.
pub(super) async fn copy_history(
    connection: &mut AnyConnection,
    plan: &Plan<'_>,
    program: &BTreeSet<String>,
) -> Result<Option<String>, sqlx::Error> {
    let Plan { module, migrations, kind } = *plan;
    let Some(first) = migrations.first() else { return Ok(None) };
    let names = history::modules_with(connection, first, kind).await?;
    let (mut former, mut count) = (None, 0);
    for name in names.into_iter().filter(|it| !program.contains(it)) {
        let applied = history::read(connection, &name, kind).await?;
        // After several renames, the last name has the longest history.
        if applied.len() > count && plan.next(&applied, Ahead::Refuse).is_ok() {
            (former, count) = (Some(name), applied.len());
        }
    }
    for migration in migrations.iter().take(count) {
        history::add(connection, module, migration, kind).await?;
    }
    Ok(former)
}
