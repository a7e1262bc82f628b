//! The operators' tools of the command `umbel`: tables, `top`, and the dashboard in the browser.
//!
//! A [`Client`] asks a node. `views` turns the answer into a `Screen`, which has the order, the
//! wording and the severities. `terminal` and `html` only draw it, and they alone escape text.
//!
//! This crate is a part of the command line. Its interface can change with any release.

mod approvals;
mod client;
mod dashboard;
mod durable;
mod html;
mod ledger;
mod place;
mod screen;
mod steering;
mod terminal;
#[cfg(test)]
mod tests;
mod tool;
mod top;
mod views;

pub use approvals::ApprovalTool;
pub use client::{Client, Stop};
pub use dashboard::Dashboard;
pub use durable::DurableTool;
pub use ledger::{Ledger, LedgerRow, dollars};
pub use steering::{EntityTool, VoterChange, VoterList};
pub use tool::Tool;
pub use top::{has_terminal, top};
