//! The facts about a value's memory that the types of its parts reveal while it is decoded.

use std::any::type_name;
use std::cell::{Cell, RefCell};

/// Parts of the names of the types that a shared reference can change. No stable trait covers all of them.
const CELLS: [&str; 6] = ["Cell<", "Mutex<", "Lock<", "::Atomic", "dashmap::", "arc_swap::"];

/// The observations of one decoding.
#[derive(Default)]
pub(super) struct Layout {
    /// True if serde has buffered a part.
    pub(super) is_buffered: Cell<bool>,
    /// True if a struct may have a field that has not come from the text.
    pub(super) hides_fields: Cell<bool>,
    /// The sizes of all parts. A part within a part counts twice, which allows for the spare room of collections.
    pub(super) bytes: Cell<usize>,
    /// The sizes of the fields of the innermost struct so far.
    pub(super) field_bytes: Cell<usize>,
    /// True if the names of the types are collected, which only a state needs.
    pub(super) names_types: bool,
    types: RefCell<Vec<&'static str>>,
}

impl Layout {
    /// Counts a decoded part. `before` is the value that `field_bytes` had at its start.
    #[inline]
    pub(super) fn add<T>(&self, before: usize) {
        self.field_bytes.set(before + size_of::<T>());
        self.bytes.set(self.bytes.get() + size_of::<T>());
        // Numbers have the shortest names.
        if type_name::<T>().len() > "usize".len() && self.names_types {
            self.add_type(type_name::<T>());
        }
    }

    fn add_type(&self, name: &'static str) {
        let mut types = self.types.borrow_mut();
        if !types.iter().rev().any(|it| std::ptr::eq(*it, name)) {
            types.push(name);
        }
    }

    /// Ends a struct. If it is larger than its decoded fields, it has a further one, such as one with `skip`.
    #[inline]
    pub(super) fn end_struct<T>(&self) {
        if self.field_bytes.get().next_multiple_of(align_of::<T>()) < size_of::<T>() {
            self.hides_fields.set(true);
        }
    }

    /// Returns whether the value shows no part beyond its text, and none that a shared reference can change.
    pub(super) fn is_plain(&self) -> bool {
        let is_cell = |name: &&str| CELLS.iter().any(|it| name.contains(it));
        !self.hides_fields.get() && !self.types.borrow().iter().any(is_cell)
    }
}
