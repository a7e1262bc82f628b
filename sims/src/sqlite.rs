//! The calls of SQLite's C interface, by which a world sees the statements of its programs and reads their files.
//!
//! sqlx gives no access to the connections of a pool, and a program may have a pool of its own.

#![allow(unsafe_code, reason = "SQLite has C's interface")]

mod hooks;
mod reading;

pub(crate) use self::hooks::add_hooks;
pub(crate) use self::reading::query;

pub(crate) const IS_LINKED: bool = true;
