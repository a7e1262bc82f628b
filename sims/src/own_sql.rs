//! The statements of a program, as opposed to those of Umbel. A wrong answer here affects only reports and the choice of faults.

/// The marks of the statements by which Umbel keeps its tables and checks its connections.
const OF_UMBEL: [&str; 5] =
    ["umbel_", "SHOW transaction_read_only", "current_setting(", "set_config(", "pg_catalog."];

/// The first words of the statements that change rows.
const WRITES: [&str; 5] = ["insert", "update", "delete", "merge", "replace"];

/// Returns whether a statement is the program's own.
pub(crate) fn is_own(sql: &str) -> bool {
    !OF_UMBEL.iter().any(|it| sql.contains(it))
}

/// Returns whether a statement is the program's own, and changes rows.
pub(crate) fn is_own_write(sql: &str) -> bool {
    let is_write = |word: &str| WRITES.iter().any(|it| it.eq_ignore_ascii_case(word));
    let mut words = words(sql);
    let writes = match words.next() {
        Some(first) if first.eq_ignore_ascii_case("with") => words.any(is_write),
        first => first.is_some_and(is_write),
    };
    writes && is_own(sql)
}

/// Returns the words of a statement, after the comments at its beginning.
pub(crate) fn words(sql: &str) -> impl Iterator<Item = &str> {
    let mut rest = sql.trim_start();
    while let Some((_, end)) = [("--", "\n"), ("/*", "*/")].iter().find(|it| rest.starts_with(it.0))
    {
        rest = rest.split_once(end).map_or("", |(_, after)| after.trim_start());
    }
    rest.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::is_own_write;

    #[test]
    fn only_the_programs_statements_that_change_rows_are_writes() {
        for (sql, is_write) in [
            ("update cart SET items = ''", true),
            ("-- saves\n /* the cart */ INSERT INTO cart VALUES (1)", true),
            ("WITH old AS (DELETE FROM cart RETURNING id) TABLE old", true),
            ("WITH all_carts AS (TABLE cart) TABLE all_carts", false),
            ("SELECT id FROM cart FOR UPDATE", false),
            ("DELETE FROM umbel_mail", false),
            ("/* no end", false),
        ] {
            assert_eq!(is_own_write(sql), is_write, "{sql}");
        }
    }
}
