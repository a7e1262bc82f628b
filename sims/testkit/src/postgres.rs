//! PostgreSQL and PgBouncer as processes of a test.

mod bouncer;
mod server;
mod template;

pub use self::bouncer::{IGNORED, PgBouncer};
pub use self::server::{PASSWORD, Server, binaries, binaries_or_skip};
