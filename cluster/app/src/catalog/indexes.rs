//! The unique indexes that a program has added to `umbel_state`. One that misses a stored name of its field admits duplicates.

use std::collections::BTreeSet;

use umbel_actors::shapes::shape::{Shape, Type, word};

/// A unique index, as far as the quoted texts of its definition show it.
pub(super) struct Index {
    pub(super) name: String,
    /// The quoted texts, and the parts of each path such as `$.address.city` or `{address,city}`. They are escaped as
    /// the names in a shape are.
    words: BTreeSet<String>,
}

impl Index {
    pub(super) fn new(name: String, definition: &str) -> Self {
        let texts = definition.split('\'').skip(1).step_by(2);
        let words = texts.flat_map(|it| it.split(['$', '.', '{', '}', ',', '"', '[']).chain([it]));
        Self { name, words: words.map(word).collect() }
    }

    pub(super) fn is_of_kind(&self, kind: &str) -> bool {
        self.words.contains(&word(kind))
    }

    /// Returns whether this index would miss values of a field of `new`, unlike with `old`.
    pub(super) fn loses_a_field(&self, old: &Type, new: &Type) -> bool {
        let (before, now) = (self.reachable_fields(old), self.reachable_fields(new));
        let is_partly_read =
            |names: &[String]| self.reads(names) && !names.iter().all(|it| self.words.contains(it));
        let count_read = |fields: &[&[String]]| fields.iter().filter(|it| self.reads(it)).count();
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

    /// Returns the name and the aliases of each field that the index may read, and of the fields beside those.
    fn reachable_fields<'a>(&self, state: &'a Type) -> Vec<&'a [String]> {
        let (mut fields, mut seen) = (Vec::new(), BTreeSet::new());
        let mut shapes = vec![&state.shape];
        while let Some(shape) = shapes.pop() {
            match shape {
                Shape::Builtin(_, parts) => shapes.extend(parts),
                Shape::Variants(variants) => shapes.extend(variants.iter().map(|it| &it.shape)),
                Shape::Fields(members) => {
                    fields.extend(members.iter().map(|it| it.names.as_slice()));
                    // A field of a tuple has no name.
                    let read =
                        members.iter().filter(|it| it.names.is_empty() || self.reads(&it.names));
                    shapes.extend(read.map(|it| &it.shape));
                }
                Shape::Named(name) if seen.insert(name) => {
                    shapes.extend(state.definitions.get(name));
                }
                Shape::Named(_) | Shape::Reply(_) => {}
            }
        }
        fields
    }

    fn reads(&self, names: &[String]) -> bool {
        names.iter().any(|it| self.words.contains(it))
    }
}
