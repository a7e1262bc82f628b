//! The types with which nodes declare a kind.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Maximum length of a shape.
pub const SHAPE_BYTES_MAX: usize = 100;

/// The end of a shape of which only the beginning is known.
pub const SHAPE_CUT: &str = "..";

/// The beginning of the message's name in a revocable signature. No release compares that name, and each stores it.
const REVOCABLE: &str = "$umbel/revocable/";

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
    /// Declares that the node's shards of this kind may move before its lease has ended, because a database fences them.
    #[doc(hidden)]
    #[must_use]
    pub fn revocable(self) -> Self {
        Self { message: format!("{REVOCABLE}{}", self.message), ..self }
    }

    pub(crate) fn is_revocable(&self) -> bool {
        self.message.starts_with(REVOCABLE)
    }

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
        let message = self.message.trim_start_matches(REVOCABLE);
        write!(f, "the message `{message}` of fingerprint {:08x}", self.fingerprint)?;
        if self.shape.is_empty() { Ok(()) } else { write!(f, " for `{}`", self.shape) }
    }
}
