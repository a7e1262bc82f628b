//! Selects the next migration of a module from its list and from the migration history.

use super::error::MigrateError;
use crate::migration::Migration;
use crate::options::Ahead;
use crate::url::DatabaseKind;

/// Maximum number of migrations of a module.
pub const MIGRATIONS_MAX: usize = 10_000;

/// Maximum length of the name of a module or migration, in bytes.
pub const NAME_BYTES_MAX: usize = 200;

/// Maximum length of the SQL of a migration, in bytes: 1 MiB.
pub const SQL_BYTES_MAX: usize = 1 << 20;

/// A migration in the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Applied {
    pub(super) version: u32,
    pub(super) name: String,
    pub(super) checksum: String,
}

impl Applied {
    pub(super) fn new(version: u32, name: String, checksum: String) -> Self {
        Self { version, name, checksum }
    }

    pub(super) fn version(&self) -> u32 {
        self.version
    }
}

/// The next step for a module.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Next<'a, 'b> {
    /// The next migration to run.
    pub(super) migration: Option<&'a Migration>,
    /// Migrations that have run, with higher numbers than the module's last one.
    pub(super) ahead: &'b [Applied],
}

/// The migrations of a module, in order.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) module: &'a str,
    pub(super) migrations: &'a [Migration],
    pub(super) kind: DatabaseKind,
}

impl<'a> Plan<'a> {
    pub(super) fn new(
        module: &'a str,
        migrations: &'a [Migration],
        kind: DatabaseKind,
    ) -> Result<Self, MigrateError> {
        check(module, migrations, kind).map_err(|why| MigrateError::List {
            module: module.chars().filter(|it| !it.is_control()).take(NAME_BYTES_MAX).collect(),
            why,
        })?;
        Ok(Self { module, migrations, kind })
    }

    /// Returns the next step, given the migrations that have run, in order. If all of the module's
    /// own migrations have run unchanged, newer ones may have run after them.
    pub(super) fn next<'b>(
        &self,
        applied: &'b [Applied],
        ahead: Ahead,
    ) -> Result<Next<'a, 'b>, MigrateError> {
        let module = || self.module.to_owned();
        let own_last = self.migrations.last().map_or(0, Migration::version);
        let (own, beyond) =
            applied.split_at(applied.partition_point(|ran| ran.version <= own_last));
        let unknown = |ran: &Applied| MigrateError::Unknown {
            module: module(),
            version: ran.version,
            name: ran.name.clone(),
        };
        for ran in own {
            let found = self.migrations.binary_search_by_key(&ran.version, Migration::version);
            let index = found.map_err(|_| unknown(ran))?;
            let migration = &self.migrations[index];
            if !migration.checksums(self.kind).any(|it| it == ran.checksum) {
                return Err(MigrateError::Changed {
                    module: module(),
                    version: ran.version,
                    name: migration.name(),
                });
            }
        }
        let last = applied.last().map_or(0, Applied::version);
        let has_run =
            |it: &Migration| applied.binary_search_by_key(&it.version(), Applied::version);
        match self.migrations.iter().find(|it| has_run(it).is_err()) {
            Some(late) if late.version() < last => Err(MigrateError::Late {
                module: module(),
                version: late.version(),
                name: late.name(),
                last,
            }),
            migration => match beyond.first() {
                Some(ran) if ahead == Ahead::Refuse => Err(unknown(ran)),
                _ => Ok(Next { migration, ahead: beyond }),
            },
        }
    }
}

fn check(module: &str, migrations: &[Migration], kind: DatabaseKind) -> Result<(), String> {
    let named = |name: &str| {
        !name.is_empty() && name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control)
    };
    if !named(module) {
        return Err(format!(
            "a module's name must have 1 to {NAME_BYTES_MAX} bytes, without control characters"
        ));
    }
    if migrations.len() > MIGRATIONS_MAX {
        return Err(format!("there are more than {MIGRATIONS_MAX} of them"));
    }
    let mut last = 0;
    for migration in migrations {
        let version = migration.version();
        if version == 0 {
            return Err("numbers must begin at 1".into());
        }
        if version <= last {
            return Err(format!("numbers must ascend, but {version} follows {last}"));
        }
        if !named(migration.name()) {
            return Err(format!(
                "the name of {version} must have 1 to {NAME_BYTES_MAX} bytes, without control characters"
            ));
        }
        let sql = migration.sql(kind);
        if sql.trim().is_empty() || sql.len() > SQL_BYTES_MAX || sql.contains('\0') {
            return Err(format!(
                "the SQL of {version} must have 1 to {SQL_BYTES_MAX} bytes, without NUL"
            ));
        }
        last = version;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
