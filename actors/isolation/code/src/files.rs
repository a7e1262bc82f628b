//! The files that a run leaves.

use std::collections::BTreeMap;

/// Maximum number of files of one run.
pub(crate) const FILES_MAX: usize = 1_000;

/// The files of a run, by their paths in its working directory.
///
/// Each path is relative, has `/` between its parts, and has no part that is empty or begins with a dot.
/// The code chooses names and contents, so treat both as untrusted.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Returns whether a worker or a server has kept the promise about paths.
pub(crate) fn is_valid_path(path: &str) -> bool {
    !path.contains('\0') && path.split('/').all(|part| !part.is_empty() && !part.starts_with('.'))
}
