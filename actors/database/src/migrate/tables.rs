//! The changes of a script that decide how SQLite's foreign keys are treated.

use super::script::Script;
use super::statements::Statement;
use super::tokens::{after, plain, qualified};

/// Findings in a script. Names of tables are in lower case, because SQLite ignores the case of ASCII letters.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Tables {
    /// True if the script contains `PRAGMA foreign_keys=OFF`, in any of its forms.
    switches_foreign_keys_off: bool,
    dropped: Vec<String>,
    /// Tables that are renamed.
    renamed: Vec<String>,
    /// Tables that are created, and new names of renamed tables.
    created: Vec<String>,
    /// Tables that a foreign key in the script refers to.
    referenced: Vec<String>,
}

impl Tables {
    pub(super) fn of(script: &Script<'_>) -> Self {
        let mut tables = Self::default();
        for statement in &script.statements {
            tables.scan(statement);
        }
        tables
    }

    pub(super) fn switches_foreign_keys_off(&self) -> bool {
        self.switches_foreign_keys_off
    }

    /// Returns whether the script drops any table.
    pub(super) fn drops(&self) -> bool {
        !self.dropped.is_empty()
    }

    /// Returns whether the script drops or renames this table, even if another one gets its name.
    pub(super) fn removes(&self, table: &str) -> bool {
        has(&self.dropped, table) || has(&self.renamed, table)
    }

    /// Returns whether a foreign key in the script refers to a table that it drops or renames.
    pub(super) fn refers_to_removed(&self) -> bool {
        self.referenced.iter().any(|table| self.removes(table))
    }

    /// Returns whether the table no longer exists after the script.
    pub(super) fn ends_without(&self, table: &str) -> bool {
        has(&self.dropped, table) && !has(&self.created, table)
    }

    fn scan(&mut self, statement: &Statement<'_>) {
        let tokens = &statement.tokens;
        let table = |verb, condition| {
            let rest = after(tokens, verb)?;
            Some(qualified(after(rest, condition).unwrap_or(rest))?.0)
        };
        self.dropped.extend(table("DROP TABLE", "IF EXISTS"));
        self.created.extend(table("CREATE TABLE", "IF NOT EXISTS"));
        if let Some((old, rest)) = after(tokens, "ALTER TABLE").and_then(qualified)
            && let Some([new]) = after(rest, "RENAME TO")
        {
            self.renamed.push(old);
            self.created.push(plain(new));
        }
        let references = tokens.windows(2).filter(|it| it[0].eq_ignore_ascii_case("REFERENCES"));
        self.referenced.extend(references.map(|it| plain(it[1])));
        if let Some((name, value)) = statement.setting() {
            self.switches_foreign_keys_off |= name == "foreign_keys" && is_off(&value);
        }
    }
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Returns whether SQLite treats this value as "off", as it does with any unknown value.
fn is_off(value: &str) -> bool {
    !matches!(value, "on" | "yes" | "true") && value.parse::<i64>().map_or(true, |it| it == 0)
}

#[cfg(test)]
mod tests;
