//! The program's own tables in a copy.
//!
//! The program's migrations create them in the target, so no definition is translated. The copy moves only their rows.

use std::collections::BTreeMap;

use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor};

use super::error::CopyError;
use super::own_table::{OwnTable, is_same_name};
use super::table::{records, texts};

const HAS_HISTORY: &str = "SELECT '' FROM pg_tables WHERE schemaname = current_schema() AND tablename = 'umbel_migrations'";

const HISTORY: &str = "SELECT module, CAST(version AS TEXT) AS number FROM umbel_migrations
    WHERE module NOT LIKE 'umbel-durable%' AND module <> 'umbel-members' ORDER BY version";

/// The modules of agents. Their migrations read no other table, so the target may have them alone.
const AGENTS: [&str; 3] = ["agent_notes", "agent_sessions", "agent_trails"];

/// Returns the class, name and table of each object. A shadow table is a part of its virtual table.
const SOURCE_OBJECTS: &str = "SELECT type, name, lower(tbl_name) FROM sqlite_schema
    WHERE name NOT GLOB 'sqlite_*'
    AND tbl_name NOT IN (SELECT name FROM pragma_table_list WHERE type = 'shadow')
    ORDER BY name <> tbl_name, type, name";

/// Returns the class and name of each object in the first schema, and a name for SQL.
const TARGET_OBJECTS: &str = "WITH c AS (
        SELECT c.oid, relkind, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
        WHERE nspname = current_schema() AND relkind IN ('r', 'p', 'i', 'I', 'v', 'm'))
    SELECT CASE WHEN relkind IN ('r', 'p') THEN 'table' WHEN relkind IN ('i', 'I') THEN 'index' ELSE 'view' END,
        relname::text, oid::regclass::text FROM c
    UNION ALL SELECT 'trigger', tgname::text, '' FROM pg_trigger JOIN c ON c.oid = tgrelid WHERE NOT tgisinternal";

/// Returns the name of each trigger that fires, and the statements that switch it off and on.
const TRIGGERS: &str = "SELECT tgname::text, format('ALTER TABLE %s DISABLE TRIGGER %I', tgrelid::regclass, tgname),
        format('ALTER TABLE %s ENABLE %s TRIGGER %I', tgrelid::regclass, CASE tgenabled WHEN 'A' THEN 'ALWAYS' END, tgname)
    FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname = current_schema() AND NOT tgisinternal AND tgenabled IN ('O', 'A')";

/// Returns the table of each foreign key that cannot wait for the last row, and the start of a statement that changes it.
const FOREIGN_KEYS: &str = "SELECT conrelid::regclass::text,
        format('ALTER TABLE %s ALTER CONSTRAINT %I', conrelid::regclass, conname)
    FROM pg_constraint WHERE contype = 'f' AND NOT condeferrable AND conparentid = 0";

/// Times without a zone are in UTC, as SQLite writes them. Numbers are read back with all digits.
const SETTINGS: &str = "SET LOCAL TimeZone = 'UTC'; SET LOCAL extra_float_digits = 3";

/// The objects beside the store.
#[derive(Default)]
pub(super) struct Own {
    pub(super) tables: Vec<OwnTable>,
    pub(super) left_out: Vec<String>,
    /// The triggers that both databases have, by their names in the target. The rows already show their effects.
    triggers: Vec<String>,
    replace: Vec<String>,
}

impl Own {
    /// Leaves all objects out.
    pub(super) fn none_of(objects: Vec<String>) -> Self {
        Self { left_out: objects, ..Self::default() }
    }

    /// Finds each object of the source in the target. `objects` are those that `Source::contents` has returned.
    pub(super) async fn find(
        source: &mut AnyConnection,
        target: &mut AnyConnection,
        objects: Vec<String>,
        leave_out: &[String],
        replace: &[String],
    ) -> Result<Self, CopyError> {
        let mut migrated = BTreeMap::new();
        if !texts(target, HAS_HISTORY).await.map_err(CopyError::target)?.is_empty() {
            migrated = history(target).await.map_err(CopyError::target)?;
        }
        if migrated.is_empty() && leave_out.is_empty() {
            return Err(CopyError::OwnObjects(objects));
        }
        let expected = history(source).await.map_err(CopyError::unreadable)?;
        for (module, versions) in &migrated {
            if expected.get(module).map_or(!AGENTS.contains(&module.as_str()), |it| it != versions)
            {
                return Err(CopyError::Migrations(module.clone()));
            }
        }

        let mut own = Self { replace: replace.to_vec(), ..Self::default() };
        let found = records::<3>(target, TARGET_OBJECTS).await.map_err(CopyError::target)?;
        let wanted = records::<3>(source, SOURCE_OBJECTS).await.map_err(CopyError::unreadable)?;
        let mut absent_tables = Vec::new();
        for [class, name, table] in wanted {
            let object = format!("{class} {name}");
            let is_stores = table.starts_with("umbel_") && !objects.contains(&object);
            if is_stores || absent_tables.contains(&table) {
                continue;
            }
            let twin = found.iter().find(|it| it[0] == class && is_same_name(&name, &it[1]));
            match twin.filter(|_| !leave_out.contains(&name)) {
                Some([_, _, in_target]) if class == "table" => {
                    let (paired, lacking) =
                        OwnTable::pair(source, target, &name, in_target, leave_out).await?;
                    own.tables.push(paired);
                    own.left_out.extend(lacking);
                }
                Some([_, trigger, _]) if class == "trigger" => own.triggers.push(trigger.clone()),
                Some(_) => {}
                None => {
                    absent_tables.extend(name.eq_ignore_ascii_case(&table).then_some(table));
                    own.left_out.push(object);
                }
            }
        }
        own.left_out.extend(objects.into_iter().filter(|it| it.starts_with("column ")));
        let modules = expected.keys().filter(|it| !migrated.contains_key(*it));
        own.left_out.extend(modules.map(|it| format!("module {it}")));

        let mut missing = own.left_out.clone();
        missing.retain(|object| {
            object.split_once(' ').is_none_or(|(_, name)| !leave_out.iter().any(|it| it == name))
        });
        if missing.is_empty() { Ok(own) } else { Err(CopyError::OwnObjects(missing)) }
    }

    /// Locks the tables, empties those that may be replaced, and lets all take their rows in any order. Returns the
    /// statements that check the foreign keys, and undo the changes of the schema.
    pub(super) async fn prepare(&self, target: &mut AnyConnection) -> Result<String, CopyError> {
        let mut before = vec![SETTINGS.to_owned()];
        let mut after = vec!["SET CONSTRAINTS ALL IMMEDIATE".to_owned()];
        let names: Vec<String> = self.tables.iter().map(|it| it.in_target.clone()).collect();
        let mut filled = Vec::new();
        for OwnTable { name, in_target, .. } in &self.tables {
            let has_row = format!("LOCK TABLE {in_target}; SELECT '' FROM {in_target} LIMIT 1");
            if !texts(target, &has_row).await.map_err(CopyError::target)?.is_empty() {
                filled.push(name.clone());
            }
        }
        if filled.iter().any(|it| !self.replace.contains(it)) {
            return Err(CopyError::OwnRows(filled));
        }
        if !filled.is_empty() {
            // PostgreSQL truncates a table only together with those that refer to it.
            before.push(format!("TRUNCATE {}", names.join(", ")));
        }
        for [name, off, on] in records::<3>(target, TRIGGERS).await.map_err(CopyError::target)? {
            if self.triggers.contains(&name) {
                before.push(off);
                after.push(on);
            }
        }
        for [table, alter] in records::<2>(target, FOREIGN_KEYS).await.map_err(CopyError::target)? {
            if names.contains(&table) {
                before.push(format!("{alter} DEFERRABLE"));
                after.push(format!("{alter} NOT DEFERRABLE"));
            }
        }
        before.push("SET CONSTRAINTS ALL DEFERRED".to_owned());
        target.execute(AssertSqlSafe(before.join("; "))).await.map_err(CopyError::target)?;
        Ok(after.join("; "))
    }
}

/// Returns the numbers of the migrations that each module of the program has run.
async fn history(
    connection: &mut AnyConnection,
) -> Result<BTreeMap<String, Vec<String>>, sqlx::Error> {
    let mut history = BTreeMap::<String, Vec<String>>::new();
    for [module, version] in records::<2>(connection, HISTORY).await? {
        history.entry(module).or_default().push(version);
    }
    Ok(history)
}
