//! The facts about a value's memory that the types of its parts reveal while it is decoded.

use std::any::type_name;
use std::cell::{Cell, OnceCell, RefCell};

use serde::Deserialize;
use serde::de::Visitor;

use super::declared::{FieldType, field_type};

/// Parts of the names of the types that a shared reference can change. No stable trait covers all of them.
const CELLS: [&str; 6] = ["Cell<", "Mutex<", "Lock<", "::Atomic", "dashmap::", "arc_swap::"];

/// The observations of one decoding.
#[derive(Default)]
pub(super) struct Layout {
    /// True if serde has buffered a part. It may then have dropped fields that are not in `skipped`.
    pub(super) is_buffered: Cell<bool>,
    /// The addresses of the parts of the text that the decoder has skipped, in their order.
    pub(super) skipped: RefCell<Vec<usize>>,
    /// True if the outermost value is a struct or a map, with only newtypes around it.
    pub(super) is_object: OnceCell<bool>,
    /// True if a struct may have a field that has not come from the text.
    pub(super) hides_fields: Cell<bool>,
    /// True if the value has a part whose size cannot show such a field, as the variant of an enum.
    pub(super) is_opaque: Cell<bool>,
    /// The sizes of all parts. A part within a part counts twice, which allows for the spare room of collections.
    pub(super) bytes: Cell<usize>,
    /// The fields of the innermost struct, or the values of the innermost collection, so far.
    pub(super) fields: Cell<Fields>,
    /// True if the types are examined, which only a state needs.
    is_state: bool,
    types: RefCell<Vec<&'static str>>,
    /// The gap of the struct that has just ended.
    gap: Cell<Option<Gap>>,
    /// The sizes of all optional fields of the structs that had a gap.
    optional_bytes: RefCell<Vec<(&'static str, usize)>>,
}

/// The sizes of the decoded fields of a struct.
#[derive(Clone, Copy, Default)]
pub(super) struct Fields {
    optional_bytes: usize,
    other_bytes: usize,
}

/// A struct that is larger than its decoded fields.
#[derive(Clone, Copy)]
struct Gap {
    name: &'static str,
    visitor: &'static str,
    /// The size that its optional fields must have together, to leave only padding.
    optional_bytes_min: usize,
}

impl Layout {
    pub(super) fn of_state() -> Self {
        Self { is_state: true, ..Self::default() }
    }

    /// Counts a decoded part. `fields` are those before it.
    #[inline]
    pub(super) fn add<T>(&self, mut fields: Fields) {
        if !self.is_state {
            return;
        }
        let name = type_name::<T>();
        if is_optional(name) {
            fields.optional_bytes += size_of::<T>();
        } else {
            fields.other_bytes += size_of::<T>();
        }
        self.fields.set(fields);
        self.bytes.set(self.bytes.get() + size_of::<T>());
        // Most parts are numbers, strings and names of fields. The compiler decides this condition.
        if name.len() > "usize".len()
            && name != type_name::<String>()
            && !name.ends_with("::__Field")
        {
            self.add_type(name);
        }
    }

    fn add_type(&self, name: &'static str) {
        let mut types = self.types.borrow_mut();
        if !types.iter().rev().any(|it| std::ptr::eq(*it, name)) {
            types.push(name);
        }
    }

    /// Ends a collection, and counts the spare room of its first allocation, which has `bytes_min`.
    #[inline]
    pub(super) fn end_collection(&self, bytes_min: usize) {
        let Fields { optional_bytes, other_bytes } = self.fields.get();
        let used_bytes = optional_bytes + other_bytes;
        if used_bytes > 0 {
            self.bytes.set(self.bytes.get() + bytes_min.saturating_sub(used_bytes));
        }
    }

    /// Ends a struct. If it is larger than its decoded fields, it has one with `skip`, or the text leaves one out.
    #[inline]
    pub(super) fn end_struct<'de, V: Visitor<'de>>(&self) {
        let Fields { optional_bytes, other_bytes } = self.fields.get();
        let optional_bytes_min =
            (size_of::<V::Value>() + 1).saturating_sub(align_of::<V::Value>() + other_bytes);
        if self.is_state && optional_bytes < optional_bytes_min {
            let gap = Gap {
                name: type_name::<V::Value>(),
                visitor: type_name::<V>(),
                optional_bytes_min,
            };
            if self.gap.replace(Some(gap)).is_some() {
                self.hides_fields.set(true);
            }
        }
    }

    /// Ends a part whose decoder is known. If it is a struct with a gap, only optional fields may fill that.
    #[inline]
    pub(super) fn end_part<'de, T: Deserialize<'de>>(&self) {
        if let Some(gap) = self.gap.take() {
            self.check_gap(gap, type_name::<T>(), field_type::<T>);
        }
    }

    fn check_gap(&self, gap: Gap, part: &str, field_type: fn(u64) -> Option<FieldType>) {
        let mut known = self.optional_bytes.borrow_mut();
        let bytes = known.iter().find(|it| std::ptr::eq(it.0, gap.visitor)).map(|it| it.1);
        let bytes = bytes.unwrap_or_else(|| {
            let part = part.trim_start_matches("core::option::Option<");
            let rest = part.trim_start_matches("alloc::boxed::Box<").strip_prefix(gap.name);
            // A hand-written decoder might log the question as an error, or panic.
            let is_derived = rest.is_some_and(|it| it.bytes().all(|it| it == b'>'))
                && gap.visitor.contains("::__Visitor");
            let fields = (0..).take_while(|_| is_derived).map_while(field_type);
            let bytes =
                fields.filter(|it| is_optional(it.0) && !is_cell(it.0)).map(|it| it.1).sum();
            known.push((gap.visitor, bytes));
            bytes
        });
        if bytes < gap.optional_bytes_min {
            self.hides_fields.set(true);
        }
    }

    /// Returns whether the value shows no part beyond its text, and none that a shared reference can change.
    pub(super) fn is_plain(&self) -> bool {
        !self.hides_fields.get() && !self.types.borrow().iter().any(|it| is_cell(it))
    }
}

fn is_cell(name: &str) -> bool {
    CELLS.iter().any(|it| name.contains(it))
}

/// Returns whether the `Default` of a type has no parts. Only a custom default can hide a cell in such a field.
#[inline]
fn is_optional(name: &str) -> bool {
    name.starts_with("core::option::Option<")
        || name.starts_with("alloc::vec::Vec<")
        || name.starts_with("alloc::collections::")
        || name.starts_with("std::collections::")
        || name == type_name::<String>()
        || name == "bool"
}
