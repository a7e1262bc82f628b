//! The trial of the upgrade from release 0.1.2, which stops the cluster once.
//!
//! `trial` has the steps, `site` runs the processes of `post`, and `record` collects their reports. `mail` has the
//! letters and their checks. `tables` reads the database, and `hold` keeps its migration from finishing.

mod hold;
mod mail;
mod record;
mod site;
mod tables;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use self::site::{Deployment, Site};
use crate::Result;
use crate::event::now;
use crate::table::{Row, TIMELINE_MAX, print_timeline, run_each};

/// Stops nodes of release 0.1.2 with waiting work, and checks that nodes of this build continue it once
///
/// It needs Linux, but no root.
/// Status: 0 all held, 1 something did not, 2 the trial cannot run, 130 ended by a signal.
#[derive(Args)]
pub(crate) struct Arguments {
    /// The nodes and their database
    deployment: Deployment,
    /// The program that `sims/hosts/build-old` has printed
    #[arg(long, value_name = "PROGRAM")]
    old: PathBuf,
    /// An empty database, for `shared-log` and `voters`
    #[arg(long, value_name = "URL")]
    #[arg(required_if_eq_any([("deployment", "shared-log"), ("deployment", "voters")]))]
    postgres: Option<String>,
    /// Print the whole timeline, and not only the end of a failed trial's
    #[arg(long)]
    timeline: bool,
}

pub(crate) async fn run(arguments: &Arguments) -> Result<ExitCode> {
    let deployments = vec![arguments.deployment];
    run_each(deployments, ["took"], async |deployment| run_on(deployment, arguments).await).await
}

async fn run_on(deployment: Deployment, arguments: &Arguments) -> Result<Row<1>> {
    let mut site = Site::create(deployment, &arguments.old, arguments.postgres.as_deref())?;
    let began = now();
    let carried_out = trial::carry_out(&mut site).await;
    let mut record = site.end().await;
    let failure = carried_out.and_then(|()| trial::check_effects(&record.effects)).err();
    record.violations.splice(..0, failure.map(|why| why.to_string()));

    if arguments.timeline || !record.violations.is_empty() {
        record.timeline.sort_by_key(|(at, ..)| *at);
        let shown = if arguments.timeline { usize::MAX } else { TIMELINE_MAX };
        print_timeline(&record.timeline[record.timeline.len().saturating_sub(shown)..], began);
    }
    let took = format!("{} s", now().saturating_sub(began).as_secs());
    Ok(Row { cells: [took], violations: record.violations })
}

/// Fails with the text `otherwise`, unless a condition holds.
fn require(holds: bool, otherwise: &str) -> Result<()> {
    if holds { Ok(()) } else { Err(otherwise.into()) }
}
