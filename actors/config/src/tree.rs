//! Configuration values as they were written, with their places.

mod deserialize;
mod scalar;
pub(crate) mod section;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use crate::error::Problem;
use crate::place::Place;

/// A configuration value as it was written, with all values below it.
///
/// The requested type decides how the value is read. `Debug` prints only the place, because a value
/// may be a secret.
#[derive(Clone)]
pub struct Tree {
    pub(crate) place: Place,
    /// The path in the file, if the value was moved to another path.
    pub(crate) written: Option<Arc<str>>,
    /// The original text of a variable that contains a list or a table. It is used if the key
    /// expects a text.
    pub(crate) text: Option<Box<str>>,
    /// True if a struct refuses unknown keys, even without serde's `deny_unknown_fields`, and a secret must not be empty.
    pub(crate) is_exact: bool,
    pub(crate) value: Value,
}

/// The form of a value.
#[derive(Clone)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Integer(i128),
    Float(f64),
    /// A text in quotes.
    Text(String),
    /// A word without quotes. The requested type decides whether it is a text, a number or a
    /// boolean.
    Plain(String),
    List(Vec<Tree>),
    Table(Table),
    /// A value with a YAML tag that is not one of YAML's own types. The tag is the name of a
    /// variant.
    Tagged(Box<str>, Box<Tree>),
}

/// The keys of a table, each with its own place.
pub(crate) type Table = BTreeMap<String, (Tree, Tree)>;

impl Tree {
    pub(crate) fn new(place: Place, value: Value) -> Self {
        Self { place, written: None, text: None, is_exact: false, value }
    }

    /// Creates an entry of a [`Table`].
    pub(crate) fn entry(key: String, place: Place, value: Self) -> (String, (Self, Self)) {
        (key.clone(), (Self::new(place, Value::Text(key)), value))
    }

    /// Returns the value at `key` below this one.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&Self> {
        match &self.value {
            Value::Table(table) => table.get(key).map(|(_, value)| value),
            _ => None,
        }
    }

    /// Returns the keys of this table in alphabetical order. A value of another type has none.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        let table = if let Value::Table(table) = &self.value { Some(table) } else { None };
        table.into_iter().flat_map(|table| table.keys().map(String::as_str))
    }

    /// Returns whether this value is a table.
    #[must_use]
    pub fn is_table(&self) -> bool {
        matches!(self.value, Value::Table(_))
    }

    /// Reads the value as a `T`.
    ///
    /// # Errors
    /// [`Problem`]: the value is not a `T`.
    pub fn read<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        T::deserialize(self).map_err(|fault| fault.problem(self))
    }

    /// Moves the value from the path `from` to the path `to`. Errors continue to name `from`. If
    /// there is a value at `to` already, that one is kept and the other one is dropped.
    ///
    /// Returns `false` if there is nothing at `from`.
    pub fn rename(&mut self, from: &[&str], to: &[&str]) -> bool {
        let Some((key, mut value)) = self.take(from) else { return false };
        value.written = Some(from.join(".").into());
        self.put(to, &key.place, value);
        true
    }

    /// Returns the value at `path`.
    pub(crate) fn at(&self, path: &[&str]) -> Option<&Self> {
        path.iter().try_fold(self, |tree, key| tree.get(key))
    }

    /// Returns the paths and places of all values below this one, except tables.
    pub(crate) fn leaves(&self) -> Vec<(String, Place)> {
        let Value::Table(table) = &self.value else { return Vec::new() };
        let below = |(name, (_, value)): (&String, &(Self, Self))| match &value.value {
            Value::Table(_) => {
                let leaves = value.leaves().into_iter();
                leaves.map(|(path, place)| (format!("{name}.{path}"), place)).collect()
            }
            _ => vec![(name.clone(), value.place.clone())],
        };
        table.iter().flat_map(below).collect()
    }

    /// Removes the value at `path` and returns it with its key.
    pub(crate) fn take(&mut self, path: &[&str]) -> Option<(Self, Self)> {
        let (first, rest) = path.split_first()?;
        let Value::Table(table) = &mut self.value else { return None };
        if rest.is_empty() {
            return table.remove(*first);
        }
        table.get_mut(*first)?.1.take(rest)
    }

    /// Inserts a value at `path` and creates missing tables. An existing value is kept. If both
    /// values are tables, they are merged.
    pub(crate) fn put(&mut self, path: &[&str], place: &Place, value: Self) {
        let Some((first, rest)) = path.split_first() else {
            *self = value.overridden(self.clone());
            return;
        };
        if matches!(self.value, Value::Null) {
            self.value = Value::Table(Table::new());
        }
        let Value::Table(table) = &mut self.value else { return };
        let (_, next) = table.entry((*first).to_owned()).or_insert_with(|| {
            let name = Self::new(place.clone(), Value::Text((*first).to_owned()));
            (name, Self::new(place.clone(), Value::Null))
        });
        next.put(rest, place, value);
    }

    /// Returns this value, overridden by the values in `over`. Tables are merged.
    pub(crate) fn overridden(mut self, over: Self) -> Self {
        match (&mut self.value, over.value) {
            (_, Value::Null) => self,
            (Value::Table(mine), Value::Table(theirs)) => {
                for (name, (key, value)) in theirs {
                    let merged = match mine.remove(&name) {
                        Some((key, mine)) => (key, mine.overridden(value)),
                        None => (key, value),
                    };
                    mine.insert(name, merged);
                }
                self
            }
            (_, value) => Self { value, ..over },
        }
    }
}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree").field("place", &self.place).finish_non_exhaustive()
    }
}
