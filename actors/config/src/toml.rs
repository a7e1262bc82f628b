//! Parsing of TOML into a tree.

use std::ops::Range;
use std::sync::Arc;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use crate::error::ConfigError;
use crate::place::Place;
use crate::secret::{if_name, without_value};
use crate::text::cause;
use crate::tree::{Table, Tree, Value};

/// Parses a text. `file` is its name in errors.
pub(crate) fn parse(file: &Arc<str>, text: &str) -> Result<Tree, ConfigError> {
    let source =
        Source { file, text, breaks: text.match_indices('\n').map(|(at, _)| at).collect() };
    let table = DeTable::parse(text).map_err(|why| source.wrong(&why))?;
    Ok(Tree::new(source.place(&(0..0)), source.table(table.get_ref())))
}

struct Source<'a> {
    file: &'a Arc<str>,
    text: &'a str,
    /// The positions of the line breaks.
    breaks: Vec<usize>,
}

impl Source<'_> {
    fn line(&self, span: &Range<usize>) -> usize {
        1 + self.breaks.partition_point(|at| *at < span.start)
    }

    fn place(&self, span: &Range<usize>) -> Place {
        Place::Line(self.file.clone(), self.line(span))
    }

    fn table(&self, table: &DeTable<'_>) -> Value {
        let entries = table.iter().map(|(key, value)| {
            let place = self.place(&key.span());
            // A table begins at its header, where its key is.
            let at =
                if value.get_ref().is_table() { place.clone() } else { self.place(&value.span()) };
            Tree::entry(key.get_ref().to_string(), place, Tree::new(at, self.value(value)))
        });
        Value::Table(entries.collect::<Table>())
    }

    fn value(&self, value: &Spanned<DeValue<'_>>) -> Value {
        let written = || self.text.get(value.span()).unwrap_or_default().to_owned();
        match value.get_ref() {
            DeValue::String(text) => Value::Text(text.to_string()),
            DeValue::Integer(number) => {
                let parsed = i128::from_str_radix(number.as_str(), number.radix());
                parsed.map_or_else(|_| Value::Plain(written()), Value::Integer)
            }
            DeValue::Float(number) => {
                number.as_str().parse().map_or_else(|_| Value::Plain(written()), Value::Float)
            }
            DeValue::Boolean(is) => Value::Bool(*is),
            DeValue::Datetime(_) => Value::Plain(written()),
            DeValue::Array(items) => {
                let item = |item: &Spanned<DeValue<'_>>| {
                    Tree::new(self.place(&item.span()), self.value(item))
                };
                Value::List(items.iter().map(item).collect())
            }
            DeValue::Table(table) => self.table(table),
        }
    }

    fn wrong(&self, why: &toml::de::Error) -> ConfigError {
        let span = why.span().unwrap_or_default();
        let mut message = without_value(why.message()).trim().replace('\n', ", ");
        if message == "duplicate key" {
            let key = self.text.get(span.clone()).unwrap_or_default();
            message = format!("duplicate key `{}`", if_name(key));
            let (table, _) = DeTable::parse_recoverable(self.text);
            if let [first] = self.before(table.get_ref(), key, span.start)[..] {
                message += &format!(", which is already on line {first}");
            }
        }
        let line = self.line(&span);
        message += cause(self.text, line);
        ConfigError::Wrong { file: self.file.to_string(), line, why: message }
    }

    /// Returns the lines before `end` that set `key`, in any table. If there is only one, it is the
    /// first line of a duplicate pair.
    fn before(&self, table: &DeTable<'_>, key: &str, end: usize) -> Vec<usize> {
        let lines = table.iter().flat_map(|(name, value)| {
            let is_it = name.get_ref() == key && name.span().start < end;
            let below = value.get_ref().as_table().map(|table| self.before(table, key, end));
            is_it.then(|| self.line(&name.span())).into_iter().chain(below.into_iter().flatten())
        });
        lines.collect()
    }
}
