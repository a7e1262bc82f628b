//! Tests of the export of traces, with a real collector.

mod environment;
mod outages;
mod requests;
