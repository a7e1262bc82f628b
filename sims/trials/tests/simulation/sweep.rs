//! Runs over many seeds, which are ten times as fast in an optimized build.

use std::ops::Range;

/// Returns the first `count` seeds in an optimized build, and otherwise a fifth of them.
pub(crate) fn seeds(count: u64) -> Range<u64> {
    0..if cfg!(debug_assertions) { count.div_ceil(5) } else { count }
}

/// Returns whether the build is optimized, and otherwise reports the test as skipped.
pub(crate) fn is_optimized() -> bool {
    if cfg!(debug_assertions) {
        umbel_testkit::skip("optimization", "run `cargo test --release -p umbel-trials`");
    }
    !cfg!(debug_assertions)
}
