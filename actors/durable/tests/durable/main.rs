//! Durable actors on one system, with a store in memory and a paused clock.

mod bench;
mod bounds;
mod failures;
mod interfaces;
mod mail;
mod methods;
mod order;
mod reading;
mod reminders;
mod script;
mod turns;
mod versions;
