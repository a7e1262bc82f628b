//! A second run of a program's tests with another kind of actor, which needs no second compilation.
//!
//! To run one test in that way, set the variable yourself: `TEST_RERUN=1 cargo test NAME`.

use std::env;
use std::process::Command;

const VARIABLE: &str = "TEST_RERUN";

/// Returns `true` in the second run.
pub fn is_active() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// Runs the tests of these modules of the current program again, in a process of their own.
///
/// # Panics
/// A test fails, or a module has no tests.
pub fn modules(names: &[&str]) {
    let listed = run(&["--list"]);
    // One thread, since this run takes the place of one test of the first run.
    let mut arguments = vec!["--exact", "--test-threads=1"];
    for name in names {
        let (prefix, before) = (format!("{name}::"), arguments.len());
        let tests = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        arguments.extend(tests.filter(|test| test.starts_with(&prefix)));
        assert!(arguments.len() > before, "the module {name} has no tests");
    }
    print!("{}", run(&arguments));
}

fn run(arguments: &[&str]) -> String {
    let mut program = Command::new(env::current_exe().unwrap());
    let output = program.args(arguments).env(VARIABLE, "1").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "with {VARIABLE}=1, {}:\n{report}{errors}", output.status);
    report.into_owned()
}
