//! SQLite in a build that does not link it.

use std::ffi::CStr;
use std::path::Path;

pub(crate) const IS_LINKED: bool = false;

pub(crate) fn add_hooks() {}

pub(crate) fn query(_: &Path, _: &CStr, _: &str, _: &str) -> Result<Option<Vec<String>>, String> {
    Err("SQLite needs the feature `app` of umbel-sims".into())
}
