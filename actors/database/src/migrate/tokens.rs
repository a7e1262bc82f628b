//! The tokens of SQL, by the rules of PostgreSQL or of SQLite.

use crate::migration::BYTE_ORDER_MARK;
use crate::url::DatabaseKind;

/// A position in a script.
pub(super) struct Cursor<'a> {
    rest: &'a str,
    kind: DatabaseKind,
    /// The number of bytes that have been read.
    pub(super) offset: usize,
    /// The number of the line, from 1.
    pub(super) line: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(script: &'a str, kind: DatabaseKind) -> Self {
        Self { rest: script, kind, offset: 0, line: 1 }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads a token, a comment or a space. Returns `None` if it has no end.
    pub(super) fn token(&mut self) -> Option<&'a str> {
        let bytes = match self.kind {
            _ if self.rest.starts_with(BYTE_ORDER_MARK) => BYTE_ORDER_MARK.len(),
            DatabaseKind::Postgres => postgres_bytes(self.rest)?,
            DatabaseKind::Sqlite => sqlite_bytes(self.rest)?,
        };
        Some(self.take(bytes))
    }

    /// Reads the rest of the line, and returns it without its line ending. Returns `None` at the end of the script.
    pub(super) fn rest_of_line(&mut self) -> Option<&'a str> {
        let bytes = self.rest.split_inclusive('\n').next()?.len();
        self.take(bytes).lines().next()
    }

    fn take(&mut self, bytes: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        self.offset += bytes;
        self.line += taken.matches('\n').count();
        taken
    }
}

/// Returns whether a token is a space, or a comment of the form `/* */`.
pub(super) fn is_blank(token: &str) -> bool {
    token.trim_ascii().is_empty() || token == BYTE_ORDER_MARK || token.starts_with("/*")
}

/// Returns the remaining tokens if they begin with these words.
pub(super) fn after<'a, 'b>(tokens: &'b [&'a str], words: &str) -> Option<&'b [&'a str]> {
    words.split(' ').try_fold(tokens, |tokens, word| {
        let (first, rest) = tokens.split_first()?;
        first.eq_ignore_ascii_case(word).then_some(rest)
    })
}

/// Returns a name or a string in lower case, and without its quotes.
pub(super) fn plain(token: &str) -> String {
    match token.as_bytes() {
        [b'[', .., b']'] => token[1..token.len() - 1].to_ascii_lowercase(),
        [b'\'' | b'"' | b'`', .., _] => {
            let quote = &token[..1];
            token[1..token.len() - 1].replace(&quote.repeat(2), quote).to_ascii_lowercase()
        }
        _ => token.to_ascii_lowercase(),
    }
}

/// Returns the next name in [plain] form and without its schema, and the tokens after it.
pub(super) fn qualified<'a, 'b>(tokens: &'b [&'a str]) -> Option<(String, &'b [&'a str])> {
    match tokens {
        [_, ".", name, rest @ ..] | [name, rest @ ..] => Some((plain(name), rest)),
        [] => None,
    }
}

fn postgres_bytes(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'-', b'-', ..] => Some(text.find(['\n', '\r']).unwrap_or(text.len())),
        bytes @ [b'/', b'*', ..] => nested_comment_bytes(bytes),
        bytes @ ([b'\'' | b'"', ..] | [b'e' | b'E', b'\'', ..]) => quoted_bytes(bytes),
        [b'$', ..] => match text[1..].trim_start_matches(is_in_name).strip_prefix('$') {
            Some(body) => {
                let tag = &text[..text.len() - body.len()];
                Some(body.find(tag)? + 2 * tag.len())
            }
            None => Some(1),
        },
        _ => Some(word_bytes(text)),
    }
}

fn sqlite_bytes(text: &str) -> Option<usize> {
    match text.as_bytes() {
        [b'-', b'-', ..] => Some(text.find('\n').unwrap_or(text.len())),
        [b'/', b'*', ..] => Some(text[2..].find("*/")? + "/**/".len()),
        bytes @ [b'\'' | b'"' | b'`', ..] => quoted_bytes(bytes),
        [b'[', ..] => Some(text.find(']')? + 1),
        _ => Some(word_bytes(text)),
    }
}

fn is_in_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || !letter.is_ascii()
}

/// Returns the length of a word or a number, or 1 for a symbol.
fn word_bytes(text: &str) -> usize {
    text.find(|it| !is_in_name(it) && it != '$').unwrap_or(text.len()).max(1)
}

fn nested_comment_bytes(text: &[u8]) -> Option<usize> {
    let mut depth = 1;
    let mut at = 2;
    while depth > 0 {
        (depth, at) = match text.get(at..at + 2)? {
            b"/*" => (depth + 1, at + 2),
            b"*/" => (depth - 1, at + 2),
            _ => (depth, at + 1),
        };
    }
    Some(at)
}

/// Returns the length of a string or a quoted name. A backslash escapes only in the form `E'..'`.
fn quoted_bytes(text: &[u8]) -> Option<usize> {
    let has_escapes = text[0].is_ascii_alphabetic();
    let mut at = 1 + usize::from(has_escapes);
    let quote = text[at - 1];
    loop {
        let byte = *text.get(at)?;
        if byte == quote && text.get(at + 1) != Some(&quote) {
            return Some(at + 1);
        }
        at += if byte == quote || (has_escapes && byte == b'\\') { 2 } else { 1 };
    }
}
