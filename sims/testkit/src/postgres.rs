//! PostgreSQL and PgBouncer as processes of a test.

mod bouncer;
mod server;

use std::io::Write;

pub use self::bouncer::{IGNORED, PgBouncer};
pub use self::server::{PASSWORD, Server, binaries};

/// Prints which tests are skipped. Writes to standard error directly, because the test harness
/// captures the output of macros.
fn notice(text: &str) {
    let _ = writeln!(std::io::stderr(), "NOTICE: {text}");
}
