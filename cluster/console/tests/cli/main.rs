//! Tests of the command `umbel`, as a user runs it.
#![cfg(target_os = "linux")]

mod approvals;
mod certificates;
mod certs;
mod configuration;
mod copy;
mod dashboard;
mod demo;
mod durable;
mod node;
mod ownership;
mod procedures;
mod production;
mod retire;
mod run;
mod sandboxes;
mod shop;
mod skip;
mod support;
mod tasks;
mod terminal;
mod tools;
