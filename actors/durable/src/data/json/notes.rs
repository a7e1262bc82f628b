//! The facts that a decoder notes about one text.

use std::cell::{Cell, OnceCell, RefCell};

/// The observations of one decoding.
#[derive(Default)]
pub(super) struct Notes {
    /// True if serde has buffered a part. It may then have dropped fields that are not in `skipped`.
    pub(super) is_buffered: Cell<bool>,
    /// The addresses of the parts of the text that the decoder has skipped, in their order.
    pub(super) skipped: RefCell<Vec<usize>>,
    /// True if the outermost value is a struct or a map, with only newtypes around it.
    pub(super) is_object: OnceCell<bool>,
    /// The sizes of all parts. A part within a part counts twice, which allows for the spare room of collections.
    pub(super) bytes: Cell<usize>,
    /// The sizes of the items of the innermost collection so far.
    pub(super) item_bytes: Cell<usize>,
}

impl Notes {
    /// Counts a decoded part. `item_bytes` are those of the items before it.
    #[inline]
    pub(super) fn add(&self, bytes: usize, item_bytes: usize) {
        self.item_bytes.set(item_bytes + bytes);
        self.bytes.set(self.bytes.get() + bytes);
    }

    /// Ends a collection, and counts the spare room of its first allocation, which has `bytes_min`.
    #[inline]
    pub(super) fn end_collection(&self, bytes_min: usize) {
        let used_bytes = self.item_bytes.get();
        if used_bytes > 0 {
            self.bytes.set(self.bytes.get() + bytes_min.saturating_sub(used_bytes));
        }
    }
}
