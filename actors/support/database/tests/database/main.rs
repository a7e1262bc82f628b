//! Tests of the pool and of migrations, on SQLite and on PostgreSQL.

mod conformance;
mod pgbouncer;
mod processes;
mod rebuild;
mod returns;
mod server;
mod silence;
mod sqlite;
mod suite;
mod support;
mod transactions;
