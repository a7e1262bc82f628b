//! Untrusted JavaScript, TypeScript and Python, with limits on memory, time and output. It needs Linux.
//!
//! [`Code`] executes each [`Run`] in an isolated process, within the [`Limits`] of its [`CodeOptions`].
//! [The overview](umbel_code) has a whole example.

#![cfg_attr(not(target_os = "linux"), allow(rustdoc::broken_intra_doc_links))]

#[cfg(target_os = "linux")]
pub use umbel_code::{
    CODE_BYTES_MAX, Code, CodeOptions, Done, Ended, Files, HostOptions, Isolation, IsolationError,
    IsolationLayers, Language, Limits, Output, Run, RunCode, RunError, Secret, Streams,
    SyntaxError, ValidateCode, enter,
};
#[cfg(all(feature = "http", target_os = "linux"))]
pub use umbel_code::{ServeError, ServeOptions};
