//! The bounds of the JSON that a model writes.

use serde_json::Value;

use crate::Answer;
use crate::text::clip;

const ARGUMENTS_BYTES_MAX: usize = 64 << 10;
const CALLS_PER_ANSWER_MAX: usize = 128;

/// Maximum depth. The journal nests values further, and must stay readable.
const DEPTH_MAX: usize = 64;

/// The stored form of arguments that are too long.
const TOO_LONG: &str = "the arguments are longer than 64 KiB";

/// Returns an answer as the journal can hold it.
pub(crate) fn bounded(mut answer: Answer) -> Answer {
    answer.calls.truncate(CALLS_PER_ANSWER_MAX);
    answer.opaque.retain(|_, it| depth(it) <= DEPTH_MAX);
    for call in &mut answer.calls {
        call.name = clip(&call.name, 256);
        if call.arguments.len() > ARGUMENTS_BYTES_MAX {
            call.arguments = TOO_LONG.into();
        }
    }
    answer
}

pub(crate) fn read(arguments: &str) -> Result<Value, String> {
    match serde_json::from_str(if arguments.trim().is_empty() { "{}" } else { arguments }) {
        Ok(value) if depth(&value) <= DEPTH_MAX => Ok(value),
        Ok(_) => Err(format!("the arguments are nested deeper than {DEPTH_MAX} levels")),
        Err(_) if arguments == TOO_LONG => Err(TOO_LONG.into()),
        Err(why) => Err(format!("the arguments are not JSON: {why}")),
    }
}

fn depth(value: &Value) -> usize {
    let elements = value.as_array().into_iter().flatten();
    let fields = value.as_object().into_iter().flat_map(|it| it.values());
    1 + elements.chain(fields).map(depth).max().unwrap_or(0)
}
