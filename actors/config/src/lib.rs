//! Reads configurations from a file in TOML or YAML and from environment variables, which override
//! the file.
//!
//! ```
//! use serde::Deserialize;
//! use umbel_config::{ConfigFormat, ConfigReader};
//!
//! #[derive(Default, Deserialize)]
//! #[serde(deny_unknown_fields)]
//! struct Shop { name: String, most_items: u32 }
//!
//! let reader = ConfigReader::new("SHOP_");
//! let variables = [("SHOP_NAME".into(), "1234".into())];
//! let shop: Shop = reader.parse("name = 'a'\nmost_items = 7", ConfigFormat::Toml, variables)?;
//! assert_eq!((&*shop.name, shop.most_items), ("1234", 7));
//!
//! let wrong = reader.parse::<Shop>("name = 'a'\nmost_items = 'x'", ConfigFormat::Toml, []);
//! assert_eq!(
//!     wrong.err().map(|why| why.to_string()).as_deref(),
//!     Some("configuration, line 2: invalid type: string, expected u32 (key `most_items`)"),
//! );
//! # Ok::<(), umbel_config::ConfigError>(())
//! ```
//!
//! Start with [`ConfigReader`]. The module `text` decodes the bytes of a file, `toml` and `yaml`
//! parse the text into a [`Tree`], and `environment` does the same with variables. A tree keeps
//! values as they were written, and the requested type decides how they are read: `12345678` is a
//! text for a `String` and a number for a `u64`.
//!
//! [`secret`] has the types for passwords, keys and certificates.
//!
//! # Invariants
//! - No error repeats a value of the configuration, because that value may be a secret in the wrong place.

mod duration;
mod environment;
mod error;
mod place;
mod reader;
mod sage;
pub mod secret;
mod text;
mod toml;
mod tree;
mod yaml;

#[doc(hidden)]
pub mod __private {
    pub use crate::tree::section::{merge_variables, read_exactly};
}

pub use duration::{
    duration, duration_or_zero, optional_duration, optional_duration_or_zero, parse_duration,
};
pub use error::{ConfigError, Problem};
pub use reader::{ConfigFormat, ConfigReader, Source, environment};
pub use sage::translate_sage;
pub use text::{CONFIG_BYTES_MAX, read as read_text};
pub use tree::Tree;
