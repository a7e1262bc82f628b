//! The values that are stored: their rows, their encoding and their bounds.

pub(crate) mod buffered;
pub(crate) mod hot;
pub(crate) mod json;
pub(crate) mod limits;
pub(crate) mod rows;
pub(crate) mod when;
