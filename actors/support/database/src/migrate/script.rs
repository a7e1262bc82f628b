//! A scanner for the SQL of a migration. It finds statements that need special treatment in a
//! SQLite transaction.

use std::iter::Peekable;
use std::str::CharIndices;

/// Findings in the SQL of a migration. Like in SQLite, names of tables are compared without regard
/// to the case of ASCII letters.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Script {
    /// True if the script contains `PRAGMA foreign_keys=OFF`, in any of its forms.
    switches_foreign_keys_off: bool,
    /// True if the script sets `PRAGMA journal_mode` to another mode than WAL.
    leaves_wal: bool,
    dropped: Vec<String>,
    /// Tables that are renamed.
    renamed: Vec<String>,
    /// Tables that are created, and new names of renamed tables.
    created: Vec<String>,
    /// Tables that a foreign key in the script refers to.
    referenced: Vec<String>,
}

impl Script {
    pub(super) fn read(sql: &str) -> Self {
        let mut script = Self::default();
        let tokens: Vec<_> = Tokens(sql.char_indices().peekable(), sql).collect();
        for statement in tokens.split(|token| *token == Token::Symbol(';')) {
            script.scan(statement);
        }
        let references = tokens.windows(2).filter(|pair| pair[0].is("REFERENCES"));
        script.referenced = references.filter_map(|pair| pair[1].name()).map(Into::into).collect();
        script
    }

    pub(super) fn switches_foreign_keys_off(&self) -> bool {
        self.switches_foreign_keys_off
    }

    pub(super) fn leaves_wal(&self) -> bool {
        self.leaves_wal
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

    fn scan(&mut self, statement: &[Token<'_>]) {
        let (verb, rest) = match statement {
            [Token::Word(verb), rest @ ..] => (verb.to_ascii_uppercase(), rest),
            _ => return,
        };
        match (&*verb, rest) {
            ("PRAGMA", pragma) => {
                let (name, value) = qualified(pragma);
                match (name.unwrap_or_default().to_ascii_lowercase().as_str(), value) {
                    ("foreign_keys", [Token::Symbol('=' | '('), value, ..]) => {
                        self.switches_foreign_keys_off |= is_off(value);
                    }
                    ("journal_mode", [Token::Symbol('=' | '('), value, ..]) => {
                        let mode = value.name().unwrap_or_default();
                        self.leaves_wal |= !mode.eq_ignore_ascii_case("wal");
                    }
                    // Without a value, the pragma only reads the setting.
                    _ => {}
                }
            }
            ("DROP", [table, rest @ ..]) if table.is("TABLE") => {
                self.dropped.extend(qualified(after(rest, &["IF", "EXISTS"])).0.map(Into::into));
            }
            ("CREATE", [table, rest @ ..]) if table.is("TABLE") => {
                let rest = after(rest, &["IF", "NOT", "EXISTS"]);
                self.created.extend(qualified(rest).0.map(Into::into));
            }
            ("ALTER", [table, rest @ ..]) if table.is("TABLE") => {
                if let (Some(old), [rename, to, new]) = qualified(rest)
                    && rename.is("RENAME")
                    && to.is("TO")
                {
                    self.renamed.push(old.into());
                    self.created.extend(new.name().map(Into::into));
                }
            }
            _ => {}
        }
    }
}

fn has(names: &[String], name: &str) -> bool {
    names.iter().any(|it| it.eq_ignore_ascii_case(name))
}

/// Returns the next name without its schema, and the tokens after it.
fn qualified<'a, 'b>(tokens: &'b [Token<'a>]) -> (Option<&'b str>, &'b [Token<'a>]) {
    match tokens {
        [_, Token::Symbol('.'), name, rest @ ..] | [name, rest @ ..] => (name.name(), rest),
        [] => (None, &[]),
    }
}

/// Skips these words if the tokens begin with them.
fn after<'a, 'b>(tokens: &'b [Token<'a>], words: &[&str]) -> &'b [Token<'a>] {
    let has_words =
        tokens.len() > words.len() && tokens.iter().zip(words).all(|(it, word)| it.is(word));
    if has_words { &tokens[words.len()..] } else { tokens }
}

/// Returns whether SQLite treats this value as "off", as it does with any unknown value.
fn is_off(value: &Token<'_>) -> bool {
    let value = value.name().unwrap_or_default().to_ascii_lowercase();
    !matches!(&*value, "on" | "yes" | "true") && value.parse::<i64>().map_or(true, |it| it == 0)
}

#[derive(Debug, PartialEq, Eq)]
enum Token<'a> {
    /// A keyword, a name or a number, unchanged.
    Word(&'a str),
    /// A quoted name or string, without its quotes.
    Quoted(String),
    Symbol(char),
}

impl Token<'_> {
    fn is(&self, word: &str) -> bool {
        matches!(self, Token::Word(it) if it.eq_ignore_ascii_case(word))
    }

    fn name(&self) -> Option<&str> {
        match self {
            Token::Word(name) => Some(name),
            Token::Quoted(name) => Some(name),
            Token::Symbol(_) => None,
        }
    }
}

/// The tokens of SQLite's SQL, without whitespace and comments. The rules are in
/// <https://www.sqlite.org/c3ref/complete.html> and `tokenize.c`.
struct Tokens<'a>(Peekable<CharIndices<'a>>, &'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        loop {
            let (start, first) = self.0.next()?;
            let next = self.0.peek().map(|(_, next)| *next);
            match first {
                _ if first.is_whitespace() => {}
                '-' if next == Some('-') => {
                    self.0.find(|(_, it)| *it == '\n');
                }
                '/' if next == Some('*') => {
                    self.0.next();
                    let mut last = ' ';
                    self.0.find(|(_, it)| std::mem::replace(&mut last, *it) == '*' && *it == '/');
                }
                '\'' | '"' | '`' => return Some(Token::Quoted(self.quoted(first))),
                '[' => {
                    let name = self.0.by_ref().map(|(_, it)| it).take_while(|it| *it != ']');
                    return Some(Token::Quoted(name.collect()));
                }
                _ if in_word(first) => {
                    while self.0.next_if(|(_, it)| in_word(*it)).is_some() {}
                    let end = self.0.peek().map_or(self.1.len(), |(end, _)| *end);
                    return Some(Token::Word(&self.1[start..end]));
                }
                _ => return Some(Token::Symbol(first)),
            }
        }
    }
}

impl Tokens<'_> {
    /// Reads the text up to the closing quote. Two quotes stand for one in the text.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some((_, it)) = self.0.next() {
            if it == quote && self.0.next_if(|(_, next)| *next == quote).is_none() {
                break;
            }
            text.push(it);
        }
        text
    }
}

fn in_word(it: char) -> bool {
    it.is_ascii_alphanumeric() || it == '_' || it == '$' || !it.is_ascii()
}

#[cfg(test)]
mod tests;
