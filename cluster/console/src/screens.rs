//! The operators' tools of the command `umbel`: tables, `top`, and the dashboard in the browser.
//!
//! A [`Client`] asks a node. `views` turns the answer into a `Screen`, which has the order, the
//! wording and the severities. `terminal` and `html` only draw it, and they alone escape text.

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

pub(crate) use approvals::ApprovalTool;
pub(crate) use client::{Client, Stop};
pub(crate) use dashboard::Dashboard;
pub(crate) use durable::DurableTool;
pub(crate) use ledger::{Ledger, LedgerRow, dollars};
pub(crate) use steering::{EntityTool, VoterChange, VoterList};
pub(crate) use tool::Tool;
pub(crate) use top::{has_terminal, top};
