//! Secrets in configurations. They can be read, but are never printed or repeated in an error.
//!
//! ```
//! use serde::Deserialize;
//! use umbel_config::secret::Secret;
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
//! [`Pem`] reads the files of keys and certificates, under the same rule.

mod pem;
mod redacted;
mod text;
mod value;

pub use pem::{Pem, PemError};
pub(crate) use redacted::SECRET;
pub use redacted::Secret;
pub use text::decode_text;
pub use value::{if_name, without_value};
