//! Turns `COPY ... FROM stdin` and its rows into an `INSERT`, because the driver `Any` cannot copy.
//!
//! The server reads a string without a type as `COPY` reads a field: by the input function of its column.

use super::statements::{Refusal, Statement};
use super::tokens::{Cursor, after};

/// Reads the rows that follow a `COPY`. Returns the statement to run, or `None` if there are no rows.
pub(super) fn with_rows<'a>(
    copy: Statement<'a>,
    cursor: &mut Cursor<'a>,
) -> Result<Option<Statement<'a>>, Refusal> {
    if copy.has(&["TO STDOUT", "TO STDIN", "FROM STDOUT"]) {
        return Err(copy.refusal("a migration has no STDOUT; remove this statement"));
    }
    let stdin = |at: usize| Some((&copy.tokens[1..at], after(&copy.tokens[at..], "FROM STDIN")?));
    // The server reads and writes its own files.
    let Some((target, options)) = (1..copy.tokens.len()).find_map(stdin) else {
        return Ok(Some(copy));
    };
    let rest = cursor.rest_of_line().unwrap_or_default().trim();
    if !options.is_empty() || !(rest.is_empty() || rest.starts_with("--")) {
        return Err(copy.refusal(
            "COPY FROM stdin needs the form that pg_dump writes: no options, and its rows on the next lines",
        ));
    }
    let mut rows = Vec::new();
    loop {
        let line = cursor.line;
        match cursor.rest_of_line() {
            Some(r"\.") => break,
            Some(row) => {
                let fields: Option<Vec<_>> = row.split('\t').map(literal).collect();
                let why = r"a field ends with a backslash; write `\\`, `\t` or `\n`";
                rows.push(format!("({})", fields.ok_or(Refusal { line, why })?.join(",")));
            }
            None => return Err(copy.refusal(r"the rows of this COPY do not end with a line `\.`")),
        }
    }
    // Without the list, an `INSERT` would fill a short row with defaults.
    if !rows.is_empty() && !target.contains(&"(") {
        return Err(
            copy.refusal("COPY FROM stdin needs the list of its columns, as pg_dump writes it")
        );
    }
    // Each row stays on its line.
    let sql = format!(
        "INSERT INTO {} OVERRIDING SYSTEM VALUE VALUES\n{}",
        target.join(" "),
        rows.join(",\n")
    );
    Ok((!rows.is_empty()).then(|| Statement { sql: sql.into(), ..copy }))
}

/// Returns a field as a string of the form `E'..'`, which has nearly the same escapes.
fn literal(field: &str) -> Option<String> {
    if field == r"\N" {
        return Some("NULL".into());
    }
    let mut text = String::new();
    let mut letters = field.chars();
    while let Some(letter) = letters.next() {
        if letter != '\\' {
            text.push(letter);
            continue;
        }
        match letters.next()? {
            'v' => text.push('\x0b'),
            itself @ ('\'' | 'u' | 'U') => text.push(itself),
            escape => text.extend(['\\', escape]),
        }
    }
    Some(format!("E'{}'", text.replace('\'', "''")))
}
