//! Tests of the lane for ractor_cluster. Each runs in its own process, which can have only one lane.
#![cfg(unix)]

mod endings;
mod example;
mod hostile;
mod processes;
mod program;
mod support;
