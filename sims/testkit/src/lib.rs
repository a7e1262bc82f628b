//! Fixtures that several crates of Umbel share. Only tests and benchmarks
//! import this crate. A fixture that one crate uses stays beside the tests of that crate.

#![allow(missing_docs, clippy::new_without_default, reason = "fixtures are not a public interface")]

#[cfg(feature = "agents")]
pub mod agents;
#[cfg(feature = "clock")]
pub mod clock;
#[cfg(feature = "cluster")]
pub mod cluster;
#[cfg(feature = "either")]
pub mod either;
#[cfg(feature = "http")]
pub mod http;
#[cfg(feature = "log")]
pub mod log;
#[cfg(feature = "modules")]
pub mod modules;
mod polling;
#[cfg(all(feature = "postgres", unix))]
pub mod postgres;
mod process;
#[cfg(feature = "publications")]
pub mod publications;
#[cfg(feature = "receiver")]
pub mod receiver;
#[cfg(all(feature = "relay", unix))]
pub mod relay;
pub mod rerun;
mod scope;
#[cfg(feature = "services")]
pub mod services;
#[cfg(all(feature = "site", target_os = "linux"))]
pub mod site;
#[cfg(feature = "storage")]
pub mod storage;
mod store;
#[cfg(feature = "supervision")]
pub mod supervision;
#[cfg(feature = "transport")]
pub mod transport;

pub use polling::{cancel_after, holds_within, until};
pub use process::{ran_in_own_process, this_test};
pub use scope::{size, skip};
