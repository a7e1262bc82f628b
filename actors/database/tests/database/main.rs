//! Tests of the pool and of migrations, on SQLite and on PostgreSQL.

mod conformance;
mod hosts;
mod native;
mod outside;
mod pgbouncer;
mod pools;
mod prepared;
mod processes;
mod rebuild;
mod returns;
mod scripts;
mod secrets;
mod server;
mod silence;
mod sqlite;
mod suite;
mod support;
mod tls;
mod transactions;
mod urls;
