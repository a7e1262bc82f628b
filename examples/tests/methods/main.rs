//! Actors whose methods are their messages, as a program that depends on `umbel` writes them.

mod allocations;
mod causes;
mod compiler;
mod durable_services;
mod entities;
mod expansion;
mod failures;
mod forms;
mod hosts;
mod interfaces;
mod local;
mod nodes;
mod pace;
mod processes;
mod reports;
mod services;
mod upgrades;
mod values;
mod watches;
