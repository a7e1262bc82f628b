//! A process for one test, which needs no test program of its own.

use std::process::{Command, Output, Stdio};
use std::{env, thread};

/// The name of the test that has this process to itself.
const VARIABLE: &str = "TEST_OWN_PROCESS";

/// Runs the calling test alone in a child process, and returns `true`. In that child, returns `false`.
///
/// A test begins with `if ran_in_own_process() { return; }` if it uses something that a whole process
/// shares, such as signals, the global subscriber or the resident memory.
///
/// # Panics
///
/// Panics if the test fails in the child, or if the child runs no test.
#[must_use = "the test must return if it has already run"]
#[track_caller]
pub fn ran_in_own_process() -> bool {
    let thread = thread::current();
    let test = thread.name().expect("the thread of a test has its name");
    if env::var_os(VARIABLE).is_some_and(|name| name == test) {
        return false;
    }
    let mut child = this_test();
    child.arg("--show-output").env(VARIABLE, test);
    // The notice of a skipped test must stay visible.
    let output = child.stderr(Stdio::inherit()).output().unwrap();
    assert_passed(&output);
    true
}

/// Returns a command that runs only the calling test.
pub fn this_test() -> Command {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", thread::current().name().expect("the thread of a test has its name")]);
    command
}

/// Prints the report of [`this_test`], and asserts that the test has run and passed.
#[track_caller]
pub(crate) fn assert_passed(output: &Output) {
    let report = String::from_utf8_lossy(&output.stdout);
    print!("{report}");
    assert!(output.status.success(), "the test failed in its own process: {}", output.status);
    assert!(report.contains("test result: ok. 1 passed;"), "the child ran no test of this name");
}
