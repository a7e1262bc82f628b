//! Secrets in configurations. They can be read, but are never printed or repeated in an error.
//!
//! ```
//! use serde::Deserialize;
//! use umbel_secret::Secret;
//!
//! #[derive(Debug, Deserialize)]
//! struct Account { user: String, password: Secret }
//!
//! let account: Account = serde_json::from_str(r#"{ "user": "ada", "password": "open sesame" }"#)?;
//! assert_eq!(format!("{account:?}"), r#"Account { user: "ada", password: *** }"#);
//! assert_eq!(account.password.expose(), "open sesame");
//! # Ok::<(), serde_json::Error>(())
//! ```
//!
//! This is a separate crate with few dependencies, because the crates for HTTP and for databases
//! both need secrets and have nothing else in common.

mod secret;
mod value;

pub use secret::{SECRET, Secret};
pub use value::without_value;
