//! The readers of the stored data of release 0.1. Nothing else knows those formats.
//!
//! They see only texts, JSON and files, so that every part of this crate may call them.

mod marks;
mod outcome;
mod session;

pub(crate) use self::marks::divide;
pub(crate) use self::outcome::unavailable_tools;
pub(crate) use self::session::{changes, snapshot};
