//! The lowest layer: the two places that store commands in one order. Neither knows their meaning.

pub(crate) mod quorum;
pub(crate) mod shared;

use umbel_actors::storage::StoragePath;

/// Returns the path of a voter's file in its storage.
pub(crate) fn voter_file() -> StoragePath {
    "ownership.journal".parse().expect("the name of the file is valid")
}
