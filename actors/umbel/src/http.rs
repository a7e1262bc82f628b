//! HTTP routes of axum, with errors, idempotency keys and live responses.
//!
//! [`AppBuilder::routes`](crate::app::AppBuilder::routes) serves an axum `Router`, as on [the front page](crate). A handler
//! returns a [`Problem`] as its error. [`sse`] and [`websocket`] send a [feed](crate::live) to a browser.
//!
//! The guides are `docs/guides/http-and-databases.md` and `docs/guides/web.md` in the repository.
//!
//! [`advanced::http`](crate::advanced::http) has all names of this module.

pub use crate::advanced::http::axum;
#[doc(hidden)]
pub use crate::advanced::http::*;
#[doc(inline)]
pub use crate::advanced::http::{IdempotencyKey, LastEventId, Problem, sse, websocket};
