//! The tests of the runtime, with scripted models and real files.
#![cfg(target_os = "linux")]

mod budgets;
mod chat;
mod crashes;
mod endings;
mod expiry;
mod limits;
mod operation;
mod outages;
mod policies;
mod refusals;
mod teams;
mod topics;
mod turns;
mod window;
