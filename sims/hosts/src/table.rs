//! The output of a series of trials.

use std::process::ExitCode;

use clap::ValueEnum;

use crate::Result;
use crate::event::{Host, Time};

/// Maximum number of violations that a failed trial prints, and of lines of its timeline.
const VIOLATIONS_MAX: usize = 20;
pub(crate) const TIMELINE_MAX: usize = 200;

/// The result of one trial.
pub(crate) struct Row<const N: usize> {
    pub(crate) cells: [String; N],
    pub(crate) violations: Vec<String>,
}

/// Runs one trial after the other, and prints a table with a row for each.
pub(crate) async fn run_each<T: ValueEnum, const N: usize>(
    trials: Vec<T>,
    columns: [&str; N],
    run: impl AsyncFn(T) -> Result<Row<N>>,
) -> Result<ExitCode> {
    let mut rows =
        vec![["trial", "result"].into_iter().chain(columns).map(str::to_owned).collect()];
    let mut status = ExitCode::SUCCESS;
    for trial in trials {
        let value = trial.to_possible_value().expect("every trial has a name");
        println!("{}: {}", value.get_name(), value.get_help().expect("and a comment"));
        let Row { cells, violations } = run(trial).await?;
        for violation in violations.iter().take(VIOLATIONS_MAX) {
            println!("  VIOLATED: {violation}");
            status = ExitCode::FAILURE;
        }
        let result = if violations.is_empty() { "held" } else { "FAILED" };
        rows.push([value.get_name(), result].map(str::to_owned).into_iter().chain(cells).collect());
        println!();
    }
    print_table(&rows);
    Ok(status)
}

pub(crate) fn print_timeline(lines: &[(Time, Host, String)], began: Time) {
    for (at, host, text) in lines {
        println!("  {:7.2} {host} {text}", at.saturating_sub(began).as_secs_f64());
    }
}

fn print_table(rows: &[Vec<String>]) {
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    for row in rows {
        let cells = row.iter().enumerate().map(|(at, cell)| format!("{cell:0$}  ", width(at)));
        println!("{}", cells.collect::<String>().trim_end());
    }
}
