//! Durable actors on one system, with a store in memory and a paused clock.

mod bench;
mod bounds;
mod erasure;
mod errors;
mod failures;
mod fairness;
mod ids;
mod interfaces;
mod jobs;
mod kills;
mod mail;
mod methods;
mod order;
mod overlaps;
mod owners;
mod plain_values;
mod reading;
mod reminders;
mod script;
mod surveys;
mod times;
mod turns;
mod values;
mod versions;
