//! The way by which generated code finds the caller of a message.

use std::ops::Deref;

use super::Reply;
use crate::mailbox::caller::Caller;

/// A field whose type has the name `Reply`. A derive cannot know whether that is Umbel's type.
#[derive(Debug)]
pub struct ReplyField<'a, T>(pub &'a T);

/// A field of another type with that name.
#[derive(Debug)]
pub struct OtherField;

impl<T: Send + 'static> ReplyField<'_, Reply<T>> {
    /// Returns the caller that the reply answers.
    #[must_use]
    pub fn __caller(&self) -> Option<Caller> {
        self.0.caller()
    }
}

impl OtherField {
    /// Returns `None`.
    #[must_use]
    pub fn __caller(&self) -> Option<Caller> {
        None
    }
}

impl<T> Deref for ReplyField<'_, T> {
    type Target = OtherField;

    fn deref(&self) -> &OtherField {
        &OtherField
    }
}
