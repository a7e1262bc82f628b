//! Isolation of untrusted code and programs, on Linux.
//!
//! `code` runs JavaScript, TypeScript and Python, and `sandboxes` runs any program. Each needs the feature of its
//! name. Both isolate their processes by `confine`.

#![cfg(target_os = "linux")]

#[cfg(feature = "code")]
pub mod code;
pub mod confine;
#[cfg(feature = "sandboxes")]
pub mod sandboxes;
