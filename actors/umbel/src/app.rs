//! A whole application, with one start, one supervision tree and one end.
//!
//! An [`App`](crate::App) starts the database, the node, the modules and the HTTP server, and ends them in order. The program lists
//! its parts in an [`AppBuilder`], as on [the front page](crate). The settings decide whether they run on a development node, in one
//! production process or on a cluster.

pub use umbel_app::{AppBuilder, AppError, Register};
#[cfg(feature = "durable")]
pub use umbel_app::{CaughtUpError, CheckedChanges, Delivery, Projection, Publish, StoredEvent};
