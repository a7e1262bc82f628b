//! Sandboxes at every level that the host has, and the isolation of `code` beside them.
//!
//! The tests reach only for files, ports and processes that they have created. Every bomb is finite.

#![cfg(all(target_os = "linux", feature = "before-main"))]

mod audit;
mod bandwidth;
mod contents;
mod escape;
mod files;
mod hibernation;
mod hosts;
#[cfg(feature = "http")]
mod http;
#[cfg(feature = "http")]
mod http_streams;
mod images;
mod jobs;
mod leftovers;
mod lifecycle;
mod limits;
mod network;
mod pools;
mod ports;
mod restart;
mod runtimes;
mod settings;
mod support;
mod system;
mod templates;
