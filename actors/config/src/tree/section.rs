//! The section of a configuration whose name and type the program chooses.

use serde::de::DeserializeOwned;

use super::{Tree, Value};
use crate::error::Problem;
use crate::place::Place;

/// Reads a value as if each struct had serde's `deny_unknown_fields`, and refuses an empty secret.
///
/// serde lists no fields for an enum, or for a struct with `flatten`, so those stay unchecked.
///
/// # Errors
/// Returns a [`Problem`] if the value is not a `T`, has a key that `T` lacks, or has an empty secret.
pub fn read_exactly<T: DeserializeOwned>(tree: &Tree) -> Result<T, Problem> {
    let mut tree = tree.clone();
    make_exact(&mut tree);
    tree.read()
}

/// Merges the value at `from` into that at `to`, if only variables have set it. Returns whether it was moved.
///
/// The value overrides the file, but not a variable that has the path `to`.
pub fn merge_variables(tree: &mut Tree, from: &[&str], to: &[&str]) -> bool {
    if !tree.at(from).is_some_and(|it| matches!(it.place, Place::Variable(_))) {
        return false;
    }
    let Some((key, mut value)) = tree.take(from) else { return false };
    if let Some((_, mut own)) = tree.take(to) {
        value = own.clone().overridden(value);
        remove_file(&mut own);
        value = value.overridden(own);
    }
    tree.put(to, &key.place, value);
    true
}

fn make_exact(tree: &mut Tree) {
    tree.is_exact = true;
    match &mut tree.value {
        Value::List(items) => items.iter_mut().for_each(make_exact),
        Value::Table(table) => table.values_mut().for_each(|(_, value)| make_exact(value)),
        _ => {}
    }
}

/// Replaces the values of the file by null, which overrides nothing.
fn remove_file(tree: &mut Tree) {
    if let Value::Table(table) = &mut tree.value {
        table.values_mut().for_each(|(_, value)| remove_file(value));
    } else if matches!(tree.place, Place::Line(..)) {
        tree.value = Value::Null;
    }
}
