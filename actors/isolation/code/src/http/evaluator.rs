//! The conventions of coze-loop's evaluators and of its client.
//!
//! An evaluator defines its own `return_val`, which only prints. The client reads only `output` and
//! `error`. It counts a run as a success if it has a score, or if its standard error is empty.

use std::ops::Range;

use serde_json::{Map, Value};

use crate::{Done, Ended, Language};

/// Returns whether some code replaces `return_val` with a function of its own.
pub(super) fn prints_its_value(code: &str) -> bool {
    code.contains("def return_val(") || code.contains("function return_val(")
}

/// Moves a printed value from the standard output to the return value, unless the code has set one.
pub(super) fn recover_value(done: &mut Done, language: Language) {
    let find = match language {
        Language::Python => between_markers,
        Language::JavaScript => last_object,
    };
    if done.ret_val.is_none()
        && let Some((printed, value)) = find(&done.stdout)
    {
        done.ret_val = Some(value.into());
        done.stdout.replace_range(printed, "");
    }
}

fn between_markers(stdout: &str) -> Option<(Range<usize>, &str)> {
    let (before, rest) = stdout.rsplit_once("__COZE_RETURN_VAL_START__\n")?;
    let (value, after) = rest.split_once("\n__COZE_RETURN_VAL_END__\n")?;
    Some((before.len()..stdout.len() - after.len(), value))
}

/// Finds the last line that is a JSON object, or the `null` of an evaluator that has failed.
fn last_object(stdout: &str) -> Option<(Range<usize>, &str)> {
    let mut start = stdout.len();
    let line = stdout.split_inclusive('\n').rfind(|line| {
        start -= line.len();
        serde_json::from_str::<Option<Map<String, Value>>>(line).is_ok()
    })?;
    Some((start..start + line.len(), line.trim()))
}

/// Returns `error` and `details` for a failed run, unless its output alone shows the failure.
///
/// The client drops the output of an answer with an error, so a plain exception has none.
pub(super) fn failure(done: &Done) -> Option<(String, String)> {
    let last_line = done.stderr.trim().lines().last();
    let error = match (done.ended, last_line) {
        (Ended::Finished, _) => return None,
        (Ended::Raised, Some(_)) if done.ret_val.is_none() => return None,
        (Ended::TimedOut, _) => "Execution timeout".into(),
        (Ended::OutOfMemory, _) => "Memory limit exceeded".into(),
        (Ended::OutputCut, _) => "Output limit exceeded".into(),
        (_, Some(line)) => format!("Exit status {}: {line:.300}", done.exit_code),
        (_, None) => format!("Exit status {}", done.exit_code),
    };
    Some((error, format!("the code was stopped after {} ms", done.duration.as_millis())))
}
