//! The tests of the runtime, with scripted models and real files.
#![cfg(target_os = "linux")]

mod budgets;
mod chat;
mod chat_formats;
mod crashes;
mod endings;
mod expiry;
mod labels;
mod limits;
mod models;
mod operation;
mod outages;
mod policies;
mod prompts;
mod refusals;
mod relay;
mod supervision;
mod teams;
mod tool_outages;
mod topics;
mod turns;
mod typed;
mod window;
