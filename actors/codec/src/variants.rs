//! The variants that a type reads from one form of a value.
//!
//! serde counts a variant with `skip` when it writes an index, but not when it reads one. These lists show
//! that for a type without `Serialize`, whose copies cannot be compared.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use super::token::Identifier;

/// A hash of each variant and its enum, in the order of the input.
#[derive(Default)]
pub(super) struct Variants(RefCell<Vec<u64>>);

impl Variants {
    /// Notes the variant that an enum with these names has chosen for an identifier.
    #[cold]
    pub(super) fn note<V>(&self, names: &[&str], identifier: Identifier<'_>, variant: &V) {
        // A renamed variant is right by position, and may be serde's `other` by name.
        if matches!(identifier, Identifier::Name(name) if !names.contains(&name)) {
            return;
        }
        let mut hasher = DefaultHasher::new();
        (names, discriminant(variant)).hash(&mut hasher);
        self.0.borrow_mut().push(hasher.finish());
    }

    /// Returns whether `others` has all of these, in the same order. It may have more, because an `IpAddr`
    /// is an enum only by position.
    pub(super) fn are_among(&self, others: &Self) -> bool {
        let others = others.0.borrow();
        let mut others = others.iter();
        self.0.borrow().iter().all(|variant| others.any(|it| it == variant))
    }
}
