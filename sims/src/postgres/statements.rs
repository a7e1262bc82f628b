//! The statements and the errors of one connection, as a report shows them.

use std::collections::BTreeMap;

use super::protocol::{Message, Messages, STATE, TEXT};
use crate::own_sql::{is_own, is_own_write, words};

/// The statements of one connection.
#[derive(Default)]
pub(super) struct Statements {
    requests: Messages,
    answers: Messages,
    /// The text of each prepared statement, and the types of its parameters.
    prepared: BTreeMap<String, (String, Vec<u32>)>,
    /// True if the last statement was shown. Its error, and the end of its transaction, are then shown too.
    is_shown: bool,
    /// True if the program has just sent a statement of its own that writes.
    pub(super) writes: bool,
    /// The name of a statement or a view that the program has just used, if it depends on real time.
    pub(super) unrepeatable: Option<String>,
}

impl Statements {
    /// Returns the lines for more bytes from the client.
    pub(super) fn of_request(&mut self, bytes: &[u8]) -> Vec<String> {
        self.requests.add(bytes).into_iter().filter_map(|it| self.line(it)).collect()
    }

    /// Returns the lines for more bytes from the server.
    pub(super) fn of_answer(&mut self, bytes: &[u8]) -> Vec<String> {
        let errors =
            self.answers.add(bytes).into_iter().filter(|it| it.kind == b'E' && self.is_shown);
        errors.map(|it| format!("error {}: {}", it.field(STATE), it.field(TEXT))).collect()
    }

    fn line(&mut self, mut message: Message) -> Option<String> {
        let (sql, values) = match message.kind {
            b'Q' => (message.text()?, Vec::new()),
            b'P' => {
                let (name, sql) = (message.text()?, message.text()?);
                self.prepared
                    .insert(name, (sql, message.list(|it| it.array().map(u32::from_be_bytes))?));
                return None;
            }
            b'B' => {
                let (_portal, name) = (message.text()?, message.text()?);
                let (_formats, values) =
                    (message.list(Message::array::<2>)?, message.list(Message::value)?);
                let (sql, types) = self.prepared.get(&name)?;
                let shown = |(at, value)| shown(types.get(at).copied(), value);
                (sql.clone(), values.into_iter().enumerate().map(shown).collect())
            }
            _ => return None,
        };
        let is_end = ["COMMIT", "ROLLBACK"].iter().any(|it| sql.eq_ignore_ascii_case(it));
        if !is_end {
            // Umbel's statements would fill a report.
            self.is_shown = is_own(&sql);
        }
        self.writes |= is_own_write(&sql);
        if self.is_shown && self.unrepeatable.is_none() {
            self.unrepeatable = unrepeatable(&sql);
        }
        let values =
            if values.is_empty() { String::new() } else { format!(" with {}", values.join(", ")) };
        self.is_shown.then(|| sql + &values)
    }
}

/// Returns the name in a text of SQL that involves the server's background processes, which the world does not control.
fn unrepeatable(sql: &str) -> Option<String> {
    if sql.split(';').any(|it| it.trim().eq_ignore_ascii_case("CHECKPOINT")) {
        return Some("CHECKPOINT".into());
    }
    words(sql)
        .map(str::to_lowercase)
        .find(|it| it.starts_with("pg_stat_") || it.starts_with("pg_statio_"))
}

/// Returns the text of a value. The common types are known by their numbers in the catalog.
fn shown(of_type: Option<u32>, value: Option<Vec<u8>>) -> String {
    let Some(bytes) = value else { return "NULL".into() };
    match (of_type, &*bytes) {
        (Some(16), &[flag @ (0 | 1)]) => (flag == 1).to_string(),
        (Some(20), _) if let Ok(number) = (*bytes).try_into() => {
            i64::from_be_bytes(number).to_string()
        }
        (Some(21), &[a, b]) => i16::from_be_bytes([a, b]).to_string(),
        (Some(23), &[a, b, c, d]) => i32::from_be_bytes([a, b, c, d]).to_string(),
        _ => format!("'{}'", bytes.escape_ascii()),
    }
}
