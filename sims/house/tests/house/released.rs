//! The lists of types that were released without `#[non_exhaustive]`, and so cannot grow.

use std::collections::BTreeSet;

use syn::{Attribute, Item};

use crate::modules::{Modules, definition};

/// Returns the items that any published crate exports, with their modules.
pub(crate) fn public_items(modules: &Modules) -> impl Iterator<Item = (&str, &Item)> {
    let crates = modules.0.keys().filter(|path| !path.contains("::"));
    let public: BTreeSet<_> = crates.flat_map(|name| modules.exports(name)).collect();
    modules.items().filter(move |(module, item)| {
        definition(module, item).is_some_and(|path| public.contains(&path))
    })
}

pub(crate) fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

/// Returns the differences between the lines for today's code and those in `file`, whose text is `released`.
pub(crate) fn compare(found: Vec<String>, released: &str, file: &str) -> Vec<String> {
    let mut listed: Vec<_> = released.lines().filter(|line| !line.starts_with('#')).collect();
    let mut violations = Vec::new();
    for line in found {
        match listed.iter().position(|listed| *listed == line) {
            Some(index) => _ = listed.remove(index),
            None => violations.push(format!(
                "`{line}` is not in {file}: mark it `#[non_exhaustive]` if it is new, and leave \
                 it unchanged if it was released"
            )),
        }
    }
    violations.extend(listed.iter().map(|line| format!("`{line}` of {file} has changed")));
    violations
}
