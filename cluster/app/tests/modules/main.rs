//! Tests of modules and their runtime.
//!
//! One program: building one for each file takes several times as long.

mod bursts;
#[cfg(feature = "http")]
mod caller;
mod config;
#[cfg(feature = "database")]
mod database;
mod ending;
mod events;
#[cfg(feature = "http")]
mod http;
#[cfg(all(feature = "http", feature = "database"))]
mod page;
#[cfg(all(feature = "http", feature = "database"))]
mod readiness;
#[cfg(all(feature = "http", feature = "database"))]
mod reading;
#[cfg(feature = "http")]
mod reconfigure;
mod replace;
mod required;
mod restarts;
#[cfg(feature = "http")]
mod retire;
#[cfg(feature = "database")]
mod rollback;
mod runtime;
#[cfg(all(feature = "http", feature = "database"))]
mod settings;
#[cfg(all(feature = "http", unix))]
mod signals;
mod spelling;
#[cfg(all(feature = "http", feature = "database"))]
mod start;
mod tasks;
mod timers;
mod trouble;

use umbel_testkit::modules as support;
