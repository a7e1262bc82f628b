//! The tests of the audit trail, on real files.

mod reports;
mod tampering;
