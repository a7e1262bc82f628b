//! Nodes as child processes, for `umbel-sim chaos` and Umbel's other trials.
//!
//! Only Umbel's own crates use this one. It can change in any release.
//!
//! A trial creates a `Folder`, issues certificates, and starts a `Process` for each node. A node reads orders from its
//! standard input, and writes events to its standard output, each as one line of JSON. Its standard error is its log.

#![doc(hidden)]

mod folder;
mod lines;
pub mod node;
mod process;

pub use folder::Folder;
pub use lines::{Lines, json_line};
pub use process::Process;
#[cfg(unix)]
pub use process::send_signal;
