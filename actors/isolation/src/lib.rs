//! Isolation of untrusted code and programs, on Linux.
//!
//! `code` runs JavaScript, TypeScript and Python, and `sandboxes` runs any program. Each needs the feature of its
//! name. Both isolate their processes by the private module `confine`.
//!
//! On other systems than Linux this crate is empty.

#![cfg(target_os = "linux")]

#[cfg(feature = "code")]
pub mod code;
#[cfg(any(feature = "code", feature = "sandboxes"))]
// Each of the two features uses only a part of this module.
#[cfg_attr(not(all(feature = "code", feature = "sandboxes")), allow(dead_code, unused_imports))]
mod confine;
#[cfg(feature = "sandboxes")]
pub mod sandboxes;
