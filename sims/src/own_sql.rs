//! The statements of a program, as opposed to those of Umbel.

/// The marks of the statements by which Umbel keeps its tables and checks its connections.
const OF_UMBEL: [&str; 4] = ["umbel_", "current_setting(", "set_config(", "pg_catalog."];

/// The first words of the statements that can change rows.
const WRITES: [&str; 6] = ["INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "WITH"];

/// Returns whether a statement is the program's own. A mistake changes only reports, and the choice of faults.
pub(crate) fn is_own(sql: &str) -> bool {
    !OF_UMBEL.iter().any(|it| sql.contains(it))
}

pub(crate) fn is_own_write(sql: &str) -> bool {
    let first = sql.split_whitespace().next().unwrap_or_default();
    WRITES.iter().any(|it| it.eq_ignore_ascii_case(first)) && is_own(sql)
}
