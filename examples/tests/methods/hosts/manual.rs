//! The comparison of each host with the contract, or with its cell in the manual.

use std::fmt::Debug;

use super::site::{Caller, HOSTS, Site};

const PAGE: &str = include_str!("../../../../docs/reference/methods.md");

pub(super) const BOTH: &[Caller] = &[Caller::SameNode, Caller::OtherNode];

/// Asserts that a check has one result on all hosts, from both nodes.
#[track_caller]
pub(super) fn assert_everywhere<T: Debug + PartialEq>(
    expected: T,
    check: impl AsyncFn(&Site) -> T,
) {
    let faults = faults([&expected; HOSTS.len()], BOTH, check);
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Asserts that a check returns the cells of a row of the manual.
#[track_caller]
pub(super) fn assert_row(
    row: &str,
    callers: &[Caller],
    check: impl AsyncFn(&Site) -> &'static str,
) {
    let faults = faults(cells(row).each_ref(), callers, check);
    assert!(faults.is_empty(), "{row}:\n{}", faults.join("\n"));
}

/// Runs a check on each host, and describes the results that differ from the expected one of that host.
fn faults<T: Debug + PartialEq>(
    expected: [&T; HOSTS.len()],
    callers: &[Caller],
    check: impl AsyncFn(&Site) -> T,
) -> Vec<String> {
    let mut faults = Vec::new();
    for (host, expected) in HOSTS.into_iter().zip(expected) {
        for &caller in callers {
            let found = Site::run(host, caller, &check);
            if found != *expected {
                faults.push(format!("{host:?}, {caller:?}: {found:?} instead of {expected:?}"));
            }
        }
    }
    faults
}

#[track_caller]
fn cells(row: &str) -> [&'static str; HOSTS.len()] {
    let cells =
        PAGE.lines().find_map(|it| it.strip_prefix(&format!("| {row} |"))?.strip_suffix('|'));
    let cells: Vec<_> = cells.expect("the manual has the row").split('|').map(str::trim).collect();
    cells.try_into().expect("the row has a cell for each host")
}
