//! The unique indexes that a program has added to `umbel_state`. One that misses a stored name of its field admits duplicates.

use std::collections::BTreeSet;

use umbel_shapes::shape::{Member, Shape, Type};

/// A unique index, as far as the quoted texts of its definition show it.
pub(super) struct Index {
    pub(super) name: String,
    /// The quoted texts, and the parts of each path such as `$.address.city` or `{address,city}`.
    words: BTreeSet<String>,
}

impl Index {
    pub(super) fn new(name: String, definition: &str) -> Self {
        let texts = definition.split('\'').skip(1).step_by(2);
        let words = texts.flat_map(|it| it.split(['$', '.', '{', '}', ',', '"', '[']).chain([it]));
        Self { name, words: words.map(str::to_owned).collect() }
    }

    pub(super) fn is_of_kind(&self, kind: &str) -> bool {
        self.words.contains(kind)
    }

    /// Returns whether this index would miss values of a field of `new`, unlike with `old`.
    pub(super) fn loses_a_field(&self, old: &Type, new: &Type) -> bool {
        let (before, now) = (names_of_fields(old), names_of_fields(new));
        let is_read = |name: &String| self.words.contains(name);
        let is_partly_read =
            |names: &[String]| names.iter().any(is_read) && !names.iter().all(is_read);
        let count_read =
            |fields: &[&[String]]| fields.iter().filter(|it| it.iter().any(is_read)).count();
        // Several structs can have a field of one name.
        let count = |fields: &[&[String]], names: &[String]| {
            fields.iter().filter(|it| **it == names).count()
        };
        let changed = before.iter().filter(|it| count(&now, it) < count(&before, it));
        let former: BTreeSet<_> = changed.copied().flatten().collect();
        let is_renamed = |names: &[String]| names.iter().any(|it| former.contains(it));
        now.iter().any(|it| is_renamed(it) && is_partly_read(it))
            || count_read(&now) < count_read(&before)
    }
}

/// Returns the name and the aliases of each field, at any depth.
fn names_of_fields(state: &Type) -> Vec<&[String]> {
    let mut fields = Vec::new();
    for shape in state.definitions.values().chain([&state.shape]) {
        collect_fields(shape, &mut fields);
    }
    fields.into_iter().map(|it| it.names.as_slice()).collect()
}

fn collect_fields<'a>(shape: &'a Shape, fields: &mut Vec<&'a Member>) {
    match shape {
        Shape::Builtin(_, parts) => parts.iter().for_each(|it| collect_fields(it, fields)),
        Shape::Fields(members) | Shape::Variants(members) => {
            if matches!(shape, Shape::Fields(_)) {
                fields.extend(members);
            }
            members.iter().for_each(|it| collect_fields(&it.shape, fields));
        }
        Shape::Reply(_) | Shape::Named(_) => {}
    }
}
