//! The code that only older nodes and tables of format 1 need. Nothing is added here.

mod notes;
mod status;

pub(crate) use self::notes::put_note;
pub(crate) use self::status::{StatusV1, StatusV2, Version};
