//! Splits a file into its statements, as `psql` and `sqlite3` do.

use std::borrow::Cow;
use std::mem::take;

use super::copy;
use super::markers::Marker;
use super::tokens::{Cursor, after, is_blank, plain, qualified};
use crate::url::DatabaseKind;

/// A statement, without its semicolon and the comments around it.
#[derive(Debug, Default)]
pub(super) struct Statement<'a> {
    /// The line on which it begins.
    pub(super) line: usize,
    pub(super) sql: Cow<'a, str>,
    /// The tokens of the script's own text, without comments and spaces.
    pub(super) tokens: Vec<&'a str>,
}

/// The reason why a script cannot run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) line: usize,
    pub(super) why: &'static str,
}

impl Statement<'_> {
    /// Returns whether the statement begins with one of these phrases.
    pub(super) fn begins(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|it| after(&self.tokens, it).is_some())
    }

    /// Returns whether the statement contains one of these phrases.
    pub(super) fn has(&self, phrases: &[&str]) -> bool {
        let has_at = |at: usize| phrases.iter().any(|it| after(&self.tokens[at..], it).is_some());
        (0..self.tokens.len()).any(has_at)
    }

    /// Returns the name and the value that a `SET` or a `PRAGMA` assigns, in lower case.
    pub(super) fn setting(&self) -> Option<(String, String)> {
        let verbs = ["SET LOCAL", "SET SESSION", "SET", "PRAGMA"];
        let (name, rest) = qualified(verbs.iter().find_map(|it| after(&self.tokens, it))?)?;
        let value = ["=", "(", "TO"].iter().find_map(|it| after(rest, it))?.first()?;
        Some((name, plain(value)))
    }

    pub(super) fn refusal(&self, why: &'static str) -> Refusal {
        Refusal { line: self.line, why }
    }
}

/// Returns the statements of a file. It leaves out the part that undoes the migration, and the commands of `psql` and
/// `sqlite3` that change no data.
pub(super) fn split(script: &str, kind: DatabaseKind) -> Result<Vec<Statement<'_>>, Refusal> {
    let mut splitter = Splitter {
        script,
        kind,
        cursor: Cursor::new(script, kind),
        statements: Vec::new(),
        open: Open::default(),
        marker: None,
        doubt: None,
    };
    while !splitter.cursor.is_at_end() {
        splitter.step()?;
    }
    splitter.finish()?;
    // A file that is only a "down" part was chosen on purpose.
    splitter.doubt.take_if(|it| it.statements_before == 0);
    splitter.check_doubt()?;
    Ok(splitter.statements)
}

struct Splitter<'a> {
    script: &'a str,
    kind: DatabaseKind,
    cursor: Cursor<'a>,
    statements: Vec<Statement<'a>>,
    open: Open<'a>,
    /// The last marker.
    marker: Option<Marker>,
    doubt: Option<Doubt>,
}

/// A comment that may be the heading of a part that undoes the migration.
struct Doubt {
    line: usize,
    statements_before: usize,
}

/// The statement that is being read. A semicolon does not end it within parentheses, or within a body.
#[derive(Default)]
struct Open<'a> {
    statement: Statement<'a>,
    offset: usize,
    parentheses: usize,
    /// True within a trigger of SQLite, and within a function with `BEGIN ATOMIC`.
    is_in_body: bool,
}

impl<'a> Splitter<'a> {
    fn step(&mut self) -> Result<(), Refusal> {
        let (line, offset) = (self.cursor.line, self.cursor.offset);
        let refusal = |why| Refusal { line, why };
        let token = self.cursor.token().ok_or(refusal("a quote or a comment has no end"))?;
        let is_first = self.open.statement.tokens.is_empty();
        match (token, self.kind) {
            _ if is_blank(token) => {}
            _ if token.starts_with("--") => self.comment(token, line)?,
            (";", _) if self.open.can_end() => self.finish()?,
            ("\\", DatabaseKind::Postgres) => {
                let harmless = if is_first { PSQL_COMMANDS } else { &[] };
                self.skip_command(harmless, "only psql can run this command; write it as SQL")?;
            }
            (".", DatabaseKind::Sqlite) if is_first => {
                self.skip_command(
                    SQLITE3_COMMANDS,
                    "only sqlite3 can run this command; write it as SQL",
                )?;
            }
            _ => {
                if is_first {
                    self.open.statement.line = line;
                    self.open.offset = offset;
                }
                self.open.statement.sql = self.script[self.open.offset..self.cursor.offset].into();
                self.open.push(token, self.kind);
            }
        }
        Ok(())
    }

    /// Reads the line of a command, and refuses it unless it is harmless.
    fn skip_command(&mut self, harmless: &[&str], why: &'static str) -> Result<(), Refusal> {
        let line = self.cursor.line;
        let command = self.cursor.rest_of_line().unwrap_or_default();
        check_one_line(command, line)?;
        let words: Vec<_> = command.split_whitespace().collect();
        // A backslash begins a further command.
        if command.contains('\\') || !harmless.iter().any(|it| after(&words, it).is_some()) {
            return Err(Refusal { line, why });
        }
        Ok(())
    }

    fn comment(&mut self, comment: &str, line: usize) -> Result<(), Refusal> {
        let refusal = |why| Err(Refusal { line, why });
        check_one_line(comment, line)?;
        let Some(marker) = Marker::read(comment) else { return Ok(()) };
        let is_between_statements = self.open.statement.tokens.is_empty();
        match (self.marker, marker) {
            (_, Marker::Variables) => {
                return refusal("Umbel does not insert variables; write their values");
            }
            (_, Marker::Down) | (Some(Marker::Up), Marker::DownAfterUp) => {
                self.finish()?;
                while self
                    .cursor
                    .rest_of_line()
                    .is_some_and(|it| Marker::read(it) != Some(Marker::Up))
                {}
            }
            (Some(Marker::Up | Marker::MaybeUp), Marker::MaybeDown)
            | (_, Marker::DownAfterUp | Marker::LikelyDown)
                if is_between_statements =>
            {
                self.check_doubt()?;
                self.doubt = Some(Doubt { line, statements_before: self.statements.len() });
            }
            (Some(Marker::Up), Marker::MaybeUp) => {}
            (_, Marker::Up | Marker::MaybeUp) if is_between_statements => {
                self.check_doubt()?;
                self.marker = Some(marker);
            }
            _ => {}
        }
        Ok(())
    }

    /// Fails if a statement has followed the doubtful heading.
    fn check_doubt(&mut self) -> Result<(), Refusal> {
        match self.doubt.take() {
            Some(Doubt { line, statements_before })
                if statements_before < self.statements.len() =>
            {
                let why = "the following part may undo the migration; write `-- migrate:down` to leave it out, or \
                           remove this comment to run it";
                Err(Refusal { line, why })
            }
            _ => Ok(()),
        }
    }

    fn finish(&mut self) -> Result<(), Refusal> {
        let open = take(&mut self.open);
        if !open.can_end() {
            return Err(open
                .statement
                .refusal("a parenthesis or a BEGIN of this statement has no end"));
        }
        let statement = open.statement;
        if self.kind == DatabaseKind::Postgres && statement.begins(&["COPY"]) {
            self.statements.extend(copy::with_rows(statement, &mut self.cursor)?);
        } else if !statement.tokens.is_empty() {
            self.statements.push(statement);
        }
        Ok(())
    }
}

/// Fails if a comment or a command would hide the statements that an editor shows on further lines.
fn check_one_line(text: &str, line: usize) -> Result<(), Refusal> {
    if text.trim_end().contains('\r') {
        let why = "a carriage return alone does not end a line; save the file with LF or CRLF";
        return Err(Refusal { line, why });
    }
    Ok(())
}

const PSQL_COMMANDS: &[&str] =
    &["restrict", "unrestrict", "echo", "pset", "timing", "set ON_ERROR_STOP"];

const SQLITE3_COMMANDS: &[&str] =
    &["bail", "echo", "headers", "print", "timeout", "dbconfig defensive off"];

impl<'a> Open<'a> {
    fn can_end(&self) -> bool {
        self.parentheses == 0 && !self.is_in_body
    }

    fn push(&mut self, token: &'a str, kind: DatabaseKind) {
        let previous = self.statement.tokens.last().copied().unwrap_or_default();
        let is = |last: &str, word: &str| {
            previous.eq_ignore_ascii_case(last) && token.eq_ignore_ascii_case(word)
        };
        self.statement.tokens.push(token);
        match (token, kind) {
            ("(", _) => self.parentheses += 1,
            (")", _) => self.parentheses = self.parentheses.saturating_sub(1),
            // The END of a CASE follows no semicolon.
            _ if is(";", "END") || is("ATOMIC", "END") => self.is_in_body = false,
            (_, DatabaseKind::Postgres) if is("BEGIN", "ATOMIC") && self.parentheses == 0 => {
                self.is_in_body = self.statement.has(&["FUNCTION", "PROCEDURE"]);
            }
            (_, DatabaseKind::Sqlite) if token.eq_ignore_ascii_case("TRIGGER") => {
                self.is_in_body |= ["CREATE", "TEMP", "TEMPORARY"].iter().any(|it| is(it, token));
            }
            _ => {}
        }
    }
}
