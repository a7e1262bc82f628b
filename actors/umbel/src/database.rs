//! Your own tables in SQLite or PostgreSQL, with the same code for both.
//!
//! Pass each [`Migration`] to [`AppBuilder::migrations`](crate::app::AppBuilder::migrations). [`App::database`](crate::App::database)
//! returns the [`Database`], whose method [`run`](Database::run) gives a connection to a query of [`sqlx`].
//!
//! The guide is `docs/guides/http-and-databases.md` in the repository.
//!
//! [`advanced::database`](crate::advanced::database) has all names of this module.

pub use crate::advanced::database::sqlx;
#[doc(hidden)]
pub use crate::advanced::database::*;
#[doc(inline)]
pub use crate::advanced::database::{Database, Migration};
