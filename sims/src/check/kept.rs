//! The file of a test's failures: a line of JSON for each.

use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::plan::Plan;

const FORMAT: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Line<P> {
    format: u32,
    seed: u64,
    plan: P,
}

/// Returns the seed and the plan of each failure.
pub(super) fn read(path: &Path) -> Result<Vec<(u64, Plan)>, String> {
    parse(&text(path)?).map_err(|why| format!("{}, {why}", path.display()))
}

/// Appends a failure, unless the file has it. Returns whether it is new.
pub(super) fn add(path: &Path, seed: u64, plan: &Plan) -> Result<bool, String> {
    if read(path)?.contains(&(seed, plan.clone())) {
        return Ok(false);
    }
    let gap = if text(path)?.ends_with(|last| last != '\n') { "\n" } else { "" };
    let append = || {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let line = serde_json::to_string(&Line { format: FORMAT, seed, plan })?;
        OpenOptions::new()
            .create(true)
            .append(true)
            .open(path)?
            .write_all(format!("{gap}{line}\n").as_bytes())
    };
    append().map(|()| true).map_err(|why| format!("cannot write {}: {why}", path.display()))
}

/// Removes a failure, and leaves the other lines as they are.
pub(super) fn remove(path: &Path, failure: &(u64, Plan)) -> Result<(), String> {
    let others: String = text(path)?
        .split_inclusive('\n')
        .filter(|line| !parse(line).is_ok_and(|it| it.contains(failure)))
        .collect();
    // An interruption must not lose the other failures.
    let next = path.with_extension("tmp");
    fs::write(&next, others)
        .and_then(|()| fs::rename(&next, path))
        .map_err(|why| format!("cannot write {}: {why}", path.display()))
}

fn text(path: &Path) -> Result<String, String> {
    match fs::read_to_string(path) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(String::new()),
        text => text.map_err(|why| format!("cannot read {}: {why}", path.display())),
    }
}

fn parse(text: &str) -> Result<Vec<(u64, Plan)>, String> {
    let failure = |line| match serde_json::from_str::<Line<serde_json::Value>>(line)? {
        Line { format: FORMAT, seed, plan } => Ok((seed, serde_json::from_value(plan)?)),
        Line { format, .. } => {
            Err(serde::de::Error::custom(format_args!("format {format} needs a later release")))
        }
    };
    let lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .zip(1..)
        .filter(|(line, _)| !line.trim().is_empty());
    lines
        .map(|(line, number)| {
            failure(line).map_err(|why: serde_json::Error| {
                format!("line {number}: {why}; correct or delete that line")
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process_fault::{Interruption, Point, ProcessFault};

    const FIXTURE: &str = r#"{"format":1,"seed":13,"plan":[{"at_ms":0,"fault":{"interrupt":{"at":"commit","skip":2,"by":{"kill":1}}}}]}"#;

    #[test]
    fn format_1_is_read_also_after_an_editor_has_saved_it() {
        let by = Interruption::Kill(1);
        let plan = Plan::new()
            .at(0, ProcessFault::Interrupt { at: Point::Commit, method: None, skip: 2, by });
        assert_eq!(parse(&format!("\u{feff}{FIXTURE}\r\n\r\n{FIXTURE}")), Ok(vec![(13, plan); 2]));
    }

    #[test]
    fn a_line_that_cannot_be_read_is_named() {
        assert!(parse(&format!("{FIXTURE}\n=======")).unwrap_err().starts_with("line 2: "));
        assert!(parse(&FIXTURE.replacen('1', "2", 1)).unwrap_err().contains("later release"));
    }
}
