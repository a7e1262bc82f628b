//! Programs that carry a run to a server that is not Umbel's, and its outcome back.
//!
//! coze-loop's servers take only `code`, and report every JavaScript run as a success. The one for
//! Python also rewrites strings in the code, and drops line ends and braces from the output. So a
//! wrapper has its job in Base64, and prints the outcome in Base64 as its last act.

use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde_json::json;

use crate::worker::Job;
use crate::{Done, Ended, Language, SyntaxError};

/// The text before the outcome. A semicolon follows it.
const MARK: &str = "@umbel:";
/// The line that the JavaScript server prints itself, before the wrapper starts the code.
const EMPTY_ANSWER: &str = "{\"stdout\":\"\",\"stderr\":\"\",\"ret_val\":\"\"}\n";

/// The report of a wrapper that has reached its end.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Outcome {
    status: u8,
    stdout: String,
    stderr: String,
    value: Option<String>,
    syntax: Option<SyntaxError>,
    millis: u64,
}

/// Returns the program that carries out a job.
pub(super) fn wrap(language: Language, job: &Job) -> String {
    let Job { name, code, input, stdin, executes, .. } = job;
    let job =
        json!({ "name": name, "code": code, "input": input, "stdin": stdin, "executes": executes });
    let job = BASE64_STANDARD.encode(job.to_string());
    match language {
        Language::JavaScript => format!("{}(\"{job}\");\n", include_str!("wrapper.js").trim_end()),
        Language::Python => {
            // Pyodide installs the packages that a program's text imports.
            let imports = code.lines().filter(|_| *executes).filter_map(imported);
            let imports: String =
                imports.map(|name| format!("if False: import {name}\n")).collect();
            format!("{imports}{}umbel_run(\"{job}\")\n", include_str!("wrapper.py"))
        }
    }
}

/// Returns the first package that a line of Python imports at the top level.
fn imported(line: &str) -> Option<&str> {
    let mut words = line.trim_end().split(' ');
    let (first, module) = (words.next()?, words.next()?);
    let is_import = matches!((first, words.next()), ("import", None | Some("as")))
        || (first == "import" && module.ends_with(','))
        || (first == "from" && line.contains(" import "));
    let package = module.split(['.', ',']).next()?;
    let is_name = package.starts_with(char::is_alphabetic)
        && package.chars().all(|letter| letter.is_alphanumeric() || letter == '_');
    (is_import && is_name).then_some(package)
}

/// Returns the true outcome of a job and its syntax error, from the answer that took `waited`.
pub(super) fn unwrap(mut done: Done, job: &Job, waited: Duration) -> (Done, Option<SyntaxError>) {
    done.stdout = done.stdout.replacen(EMPTY_ANSWER, "", 1);
    let Some(outcome) = take_outcome(&mut done.stdout) else {
        let ended = match done.ended {
            Ended::Finished | Ended::Raised if waited >= job.time => Ended::TimedOut,
            Ended::Finished | Ended::Raised => {
                done.stderr += "the server did not run the code to its end\n";
                Ended::Crashed
            }
            limit => limit,
        };
        return (Done { ended, exit_code: ended.exit_code(), ret_val: None, ..done }, None);
    };
    done.stdout += &outcome.stdout;
    done.stderr += &outcome.stderr;
    if let Some(error) = &outcome.syntax {
        done.stderr += &error.line_for(&job.name);
    }
    let duration = Duration::from_millis(outcome.millis);
    let (ended, exit_code) = match outcome.status {
        // The Python server does not stop a run at its time limit.
        _ if duration > job.time => (Ended::TimedOut, Ended::TimedOut.exit_code()),
        0 => (Ended::Finished, 0),
        status => (Ended::Raised, status.into()),
    };
    (Done { ended, exit_code, duration, ret_val: outcome.value, ..done }, outcome.syntax)
}

fn take_outcome(stdout: &mut String) -> Option<Outcome> {
    let (before, rest) = stdout.rsplit_once(MARK)?;
    let json = BASE64_STANDARD.decode(rest.split_once(';')?.0).ok()?;
    let outcome = serde_json::from_slice(&json).ok()?;
    stdout.truncate(before.len());
    Some(outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_imports_at_the_top_level_name_a_package() {
        let code = "import a\nimport b.c as d\nimport e, f\nfrom g.h import i\nfrom . import j\n \
                    import k\nimport the data first\nfrom here on\nimport \"l\"";
        assert_eq!(Vec::from_iter(code.lines().filter_map(imported)), ["a", "b", "e", "g"]);
    }
}
