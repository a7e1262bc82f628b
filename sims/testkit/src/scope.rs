//! The scope of a test run: which tests may be skipped, and how large the stress tests are.

use std::io::Write;

/// Reports that the running test leaves something out, because this machine lacks `need`.
///
/// `need` is one word, such as `postgres`. `advice` says how to provide it.
///
/// # Panics
///
/// Panics if `TEST_REQUIRE_ALL` is set, unless the comma-separated list `TEST_MAY_SKIP` has `need`.
#[track_caller]
pub fn skip(need: &str, advice: &str) {
    let may_skip =
        std::env::var("TEST_MAY_SKIP").is_ok_and(|list| list.split(',').any(|it| it == need));
    assert!(
        may_skip || !is_set("TEST_REQUIRE_ALL"),
        "TEST_REQUIRE_ALL is set, but this test lacks {need}: {advice}"
    );
    let thread = std::thread::current();
    let notice =
        format!("SKIPPED for lack of {need}: {}: {advice}\n", thread.name().unwrap_or("a test"));
    // The test harness hides what `eprintln!` writes in a test that passes.
    let _ = std::io::stderr().write_all(notice.as_bytes());
}

/// Returns the size of a stress test: `full` if `TEST_FULL_SIZE` is set, and otherwise `small`.
pub fn size<T>(small: T, full: T) -> T {
    if is_set("TEST_FULL_SIZE") { full } else { small }
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}
