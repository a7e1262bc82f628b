//! The tests of the audit trail, on real files.

mod replicas;
mod reports;
mod tampering;
