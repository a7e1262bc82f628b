//! Migrations that have run under the name of another module. While their tables exist, a second run would fail, do
//! nothing, or change the data twice.

use std::collections::BTreeMap;

use super::Author;
use super::error::MigrateError;
use super::plan::{Applied, Plan};
use crate::migration::Migration;
use crate::options::Ahead;

/// The modules of a program that have migrations, with those. They are unknown for a module of another program.
pub type Program = BTreeMap<String, Option<Vec<Migration>>>;

/// The histories of modules, by their names.
pub(super) type Histories = BTreeMap<String, Vec<Applied>>;

/// Returns the former name of a module without a history, and the number of migrations that have run under it.
///
/// A name is a former one if the program has no migrations under it, and the module's migrations begin with its whole
/// history. After several renames, the last name has the longest history.
pub(super) fn former_name<'a>(
    plan: &Plan<'_>,
    others: &'a Histories,
    program: &Program,
) -> Option<(&'a str, usize)> {
    let former = others.iter().filter(|(name, applied)| {
        !program.contains_key(*name) && plan.next(applied, Ahead::Refuse).is_ok()
    });
    former.map(|(name, applied)| (name.as_str(), applied.len())).max_by_key(|(_, count)| *count)
}

/// Fails if a migration has run in another module, unless both modules have it.
pub(super) fn check_not_moved(
    plan: &Plan<'_>,
    migration: &Migration,
    others: &Histories,
    author: Author<'_>,
) -> Result<(), MigrateError> {
    let checksums: Vec<_> = migration.checksums(plan.kind).collect();
    for (other, applied) in others {
        let has_moved = |ran: &&Applied| match author {
            Author::Module(program) => match program.get(other) {
                Some(Some(own)) => !own.iter().any(|it| {
                    it.version() == ran.version
                        && it.checksums(plan.kind).any(|it| it == ran.checksum)
                }),
                // Another program runs the same module under another name.
                Some(None) => plan.next(applied, Ahead::Accept).is_err(),
                None => true,
            },
            // The other modules are unknown, so the name has to tell a move from a copy.
            Author::Caller => ran.name == migration.name(),
            Author::Umbel => false,
        };
        if let Some(ran) =
            applied.iter().filter(|it| checksums.contains(&it.checksum)).find(has_moved)
        {
            return Err(MigrateError::Moved {
                module: plan.module.into(),
                version: migration.version(),
                name: migration.name(),
                former_module: other.clone(),
                former_version: ran.version,
            });
        }
    }
    Ok(())
}
