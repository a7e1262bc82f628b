//! Isolation of untrusted programs, on Linux.
//!
//! `sandboxes` runs any program, and needs the feature of its name. It isolates its processes by
//! the private module `confine`, and so does the crate `umbel-code`.
//!
//! On other systems than Linux this crate is empty.

#![cfg(target_os = "linux")]

// `umbel-code` uses only a part of this module.
#[cfg_attr(not(feature = "sandboxes"), allow(dead_code, unused_imports))]
mod confine;
#[cfg(feature = "sandboxes")]
pub mod sandboxes;

pub use confine::{HostOptions, Isolation, IsolationLayers, StartError as IsolationError};

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::confine::{
        Host, Inside, Process, Quota, Role, Spec, Started, Status, Task, frame, is_private,
    };
}
