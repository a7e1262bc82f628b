//! The types with which nodes declare a kind.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Maximum length of a shape.
pub const SHAPE_BYTES_MAX: usize = 100;

/// The end of a shape of which only the beginning is known.
pub const SHAPE_CUT: &str = "..";

/// The types with which a node declares a kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// The name of the type of the messages. Nodes do not compare it.
    pub message: String,
    /// The fingerprint of that type.
    pub fingerprint: u32,
    /// The encoding of the keys of entities, or of the arguments of actors, such as `u64 string`. It has
    /// no `/`, and at most [`SHAPE_BYTES_MAX`] bytes.
    pub shape: String,
}

impl Signature {
    /// Returns whether nodes with the two signatures understand each other.
    #[must_use]
    pub fn matches(&self, other: &Self) -> bool {
        let begins = |whole: &str, part: &str| {
            part.strip_suffix(SHAPE_CUT).is_some_and(|part| format!("{whole} ").starts_with(part))
        };
        let (one, two) = (&self.shape, &other.shape);
        self.fingerprint == other.fingerprint
            && (one == two || begins(one, two) || begins(two, one))
    }
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the message `{}` of fingerprint {:08x}", self.message, self.fingerprint)?;
        if self.shape.is_empty() { Ok(()) } else { write!(f, " for `{}`", self.shape) }
    }
}
