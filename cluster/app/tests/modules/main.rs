//! Tests of modules and their runtime.
//!
//! One program: building one for each file takes several times as long.

mod bursts;
mod caller;
mod config;
mod database;
mod ending;
mod events;
mod flow;
mod http;
mod nodes;
mod page;
mod readiness;
mod reading;
mod reconfigure;
mod replace;
mod required;
mod restarts;
mod retire;
mod rollback;
mod runtime;
mod settings;
#[cfg(unix)]
mod signals;
mod spelling;
mod start;
mod tasks;
mod timers;
mod trouble;

use umbel_testkit::modules as support;
