//! The tokens of a server's prompt cache.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::Answer;

/// The entry of `Answer::opaque` for the counts. It is never stored.
const ENTRY: &str = "umbel-cached/1";

/// The parts of [`Usage::input`](crate::Usage::input) that a server's prompt cache has supplied or stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CachedTokens {
    /// Tokens that were read from the cache.
    pub read: u64,
    /// Tokens that were written to the cache.
    pub written: u64,
}

impl CachedTokens {
    /// Creates the counts.
    pub const fn new(read: u64, written: u64) -> Self {
        Self { read, written }
    }

    pub(crate) fn is_zero(&self) -> bool {
        *self == Self::default()
    }
}

impl AddAssign for CachedTokens {
    fn add_assign(&mut self, more: Self) {
        self.read = self.read.saturating_add(more.read);
        self.written = self.written.saturating_add(more.written);
    }
}

impl Answer {
    /// Returns the cached tokens, or zeros if the server reports none. Their sum is at most the input of `usage`.
    pub fn cached(&self) -> CachedTokens {
        let reported = self.opaque.get(ENTRY).and_then(|it| CachedTokens::deserialize(it).ok());
        let CachedTokens { read, written } = reported.unwrap_or_default();
        let input = self.usage.map_or(u64::MAX, |it| it.input);
        CachedTokens::new(read.min(input), written.min(input.saturating_sub(read)))
    }

    /// Sets the cached tokens, as an entry of `opaque`. Zeros remove that entry.
    #[must_use]
    pub fn with_cached(mut self, cached: CachedTokens) -> Self {
        if cached.is_zero() {
            self.opaque.remove(ENTRY);
        } else {
            self.opaque.insert(ENTRY.into(), json!(cached));
        }
        self
    }
}
