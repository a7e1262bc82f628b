//! Tests of supervisors with real actors. Most of them use tokio's paused clock, so waiting takes
//! no real time.

mod deadline;
mod drops;
mod dynamic;
mod group;
mod nested;
mod observe;
mod probe;
mod request;
mod restart;
mod start;
mod stop;
mod unfinished_tasks;

use umbel_testkit::{rerun, supervision as fixture};

#[test]
fn all_tests_also_pass_with_simple_actors_as_children() {
    rerun::modules(&[
        "deadline",
        "drops",
        "dynamic",
        "group",
        "nested",
        "observe",
        "probe",
        "request",
        "restart",
        "start",
        "stop",
        "unfinished_tasks",
    ]);
}
