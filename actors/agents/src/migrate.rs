//! The facts that sessions of the versions 1 and 2 store only within texts.
//!
//! Stored journals and outcomes have these words, so they never change.

/// The beginning of the warning that names a tool.
const GIVEN_UP: &str = "the turn went on without the unavailable tool ";

/// The beginning of the result of a call whose outcome is unknown.
const UNKNOWN: &str = "outcome unknown, the call may have taken effect: ";

/// Returns the warning that a turn has given up a tool.
pub(crate) fn given_up(tool: &str) -> String {
    format!("{GIVEN_UP}{tool}")
}

/// Returns the tool that a turn has given up, if the warning names one.
pub(crate) fn given_up_in(warning: &str) -> Option<&str> {
    warning.strip_prefix(GIVEN_UP)
}

/// Returns whether the stored result of a call says that its outcome is unknown.
pub(crate) fn is_unknown(result: &str) -> bool {
    result.starts_with(UNKNOWN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ToolError;

    #[test]
    fn only_an_error_with_an_unknown_outcome_is_stored_with_its_words() {
        for (why, expected) in [
            (ToolError::Unknown("no".into()), true),
            (ToolError::Lost("no".into()), true),
            (ToolError::Failed(UNKNOWN.into()), false),
            (ToolError::unavailable(UNKNOWN), false),
        ] {
            assert_eq!(is_unknown(&why.to_string()), expected, "{why}");
        }
    }
}
