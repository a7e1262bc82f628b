//! Tests of the command `umbel`, as a user runs it.
#![cfg(target_os = "linux")]

mod certificates;
mod certs;
mod configuration;
mod demo;
mod node;
mod run;
mod support;
