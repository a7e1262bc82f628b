//! The programs of all chapters in one, which compiles much faster. `PROGRAM` names the one to run.

use std::process::{ExitCode, Termination};

/// One module for each program.
#[allow(
    clippy::duplicate_mod,
    reason = "the test finds a program by the two sources that it names"
)]
pub mod programs {
    pub mod actor;
    pub mod bug;
    pub mod cluster;
    pub mod deployed;
    pub mod durable;
    pub mod fixed;
    pub mod supervised;
    pub mod upgraded;
}

fn main() -> ExitCode {
    match std::env::var("PROGRAM").unwrap_or_default().as_str() {
        "actor" => programs::actor::run().report(),
        "bug" => programs::bug::run().report(),
        "cluster" => programs::cluster::run().report(),
        "deployed" => programs::deployed::run().report(),
        "durable" => programs::durable::run().report(),
        "fixed" => programs::fixed::run().report(),
        "supervised" => programs::supervised::run().report(),
        "upgraded" => programs::upgraded::run().report(),
        _ => {
            eprintln!("set PROGRAM to the name of a module in examples/tutorial/programs");
            ExitCode::FAILURE
        }
    }
}
