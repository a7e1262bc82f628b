//! The value of a variable: a word, a text in quotes, `[a, b]` or `{a = b}`.

use toml::de::DeValue;

use crate::place::Place;
use crate::tree::{Table, Tree, Value};
use crate::yaml::DEPTH_MAX;

/// Parses a value. A text that is not a list or a table and has no quotes is taken literally.
pub(super) fn parse(text: &str, place: &Place) -> Value {
    let trimmed = text.trim();
    let mut parser = Parser { rest: trimmed, place };
    let is_written = trimmed.starts_with(['[', '{', '"']);
    let value = if is_written { parser.value(0) } else { None };
    let value = value.filter(|_| parser.rest.trim_start().is_empty());
    value.unwrap_or_else(|| Value::Plain(trimmed.to_owned()))
}

struct Parser<'a> {
    rest: &'a str,
    place: &'a Place,
}

impl Parser<'_> {
    /// Returns `None` if the text has another form.
    fn value(&mut self, depth: usize) -> Option<Value> {
        self.rest = self.rest.trim_start();
        match self.rest.chars().next() {
            _ if depth > DEPTH_MAX => None,
            Some('[') => self
                .items(']', |parser| {
                    let value = parser.value(depth + 1)?;
                    Some(Tree::new(parser.place.clone(), value))
                })
                .map(Value::List),
            Some('{') => {
                let entries = self.items('}', |parser| {
                    let (Value::Text(key) | Value::Plain(key)) = parser.word(&['='])? else {
                        return None;
                    };
                    parser.rest = parser.rest.trim_start().strip_prefix('=')?;
                    let value = Tree::new(parser.place.clone(), parser.value(depth + 1)?);
                    Some(Tree::entry(key, parser.place.clone(), value))
                });
                Some(Value::Table(entries?.into_iter().collect::<Table>()))
            }
            _ => self.word(&[',', '[', ']', '{', '}']),
        }
    }

    /// Parses a comma-separated sequence in brackets.
    fn items<T>(&mut self, end: char, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut items = Vec::new();
        self.rest = &self.rest[1..];
        loop {
            self.rest = self.rest.trim_start();
            if let Some(rest) = self.rest.strip_prefix(end) {
                self.rest = rest;
                return Some(items);
            }
            items.push(item(self)?);
            self.rest = self.rest.trim_start();
            self.rest = match self.rest.strip_prefix(',') {
                Some(rest) => rest,
                None if self.rest.starts_with(end) => self.rest,
                None => return None,
            };
        }
    }

    /// Parses a quoted text in the syntax of TOML, or a word that ends at one of `ends`.
    fn word(&mut self, ends: &[char]) -> Option<Value> {
        self.rest = self.rest.trim_start();
        let quote = self.rest.chars().next().filter(|first| ['"', '\''].contains(first));
        let Some(quote) = quote else {
            let end = self.rest.find(ends).unwrap_or(self.rest.len());
            let (word, rest) = self.rest.split_at(end);
            self.rest = rest;
            return Some(Value::Plain(word.trim().to_owned()));
        };
        let mut is_escaped = false;
        let end = self.rest[1..].find(|letter| {
            let is_end = letter == quote && !is_escaped;
            is_escaped = quote == '"' && letter == '\\' && !is_escaped;
            is_end
        })?;
        let (text, rest) = self.rest.split_at(end + 2);
        self.rest = rest;
        match DeValue::parse(text).ok()?.into_inner() {
            DeValue::String(text) => Some(Value::Text(text.into_owned())),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(value: &Value) -> String {
        let items = |items: Vec<String>| items.join("|");
        match value {
            Value::Plain(word) => word.clone(),
            Value::Text(text) => format!("<{text}>"),
            Value::List(list) => {
                format!("[{}]", items(list.iter().map(|it| shown(&it.value)).collect()))
            }
            Value::Table(table) => {
                let entry = |(key, (_, it)): (&String, &(Tree, Tree))| {
                    format!("{key}={}", shown(&it.value))
                };
                format!("{{{}}}", items(table.iter().map(entry).collect()))
            }
            _ => "?".into(),
        }
    }

    #[test]
    fn a_variable_is_parsed_as_a_word_a_text_a_list_or_a_table() {
        let place = Place::Variable("A".into());
        for (text, wanted) in [
            (" 007 ", "007"),
            ("", ""),
            ("\"a b \"", "<a b >"),
            ("\"a\\\"b\"", "<a\"b>"),
            ("'a'", "'a'"),
            ("\"a\" b", "\"a\" b"),
            ("\"a", "\"a"),
            ("[a, b c,'d,e' , \"f]\"]", "[a|b c|<d,e>|<f]>]"),
            ("[\"10.0.0.1:7401\",]", "[<10.0.0.1:7401>]"),
            ("[]", "[]"),
            ("{a=b, \"c.d\" = [1]}", "{a=b|c.d=[1]}"),
            ("[{logging={}}]", "[{logging={}}]"),
            ("[a", "[a"),
            ("[a] b", "[a] b"),
            ("{a}", "{a}"),
            ("é[", "é["),
        ] {
            assert_eq!(shown(&parse(text, &place)), wanted, "{text}");
        }
        let deep = "[".repeat(1 << 20);
        assert!(matches!(parse(&deep, &place), Value::Plain(_)));
    }
}
