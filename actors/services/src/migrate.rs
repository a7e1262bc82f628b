//! The facts that a [`Failure`](crate::Failure) has in its texts.
//!
//! Programs build that struct from its three fields, and nodes encode them by position. So it cannot gain a
//! field, and these marks never change.

use std::fmt::Display;

/// The beginning of the message of an unexpected failure.
const UNEXPECTED: &str = "unexpected error: ";

/// The ends of the messages of calls that have timed out or were lost.
const UNKNOWN: [&str; 3] =
    [" was executed is unknown", " was handled is unknown", " has taken effect is unknown"];

/// The end of the message of an error that states an unknown outcome. It ends with one of [`UNKNOWN`], so that
/// the class stays when another service passes the text on.
const STATED_UNKNOWN: &str =
    "; according to the method, whether the request was executed is unknown";

/// The beginning of a code that holds the details of a failure, as JSON.
const DETAILS: &str = "details:";

pub(crate) fn unexpected(text: impl Display) -> String {
    format!("{UNEXPECTED}{text}")
}

pub(crate) fn is_unexpected(message: &str) -> bool {
    message.starts_with(UNEXPECTED)
}

/// Returns a message without the mark of an unexpected failure.
pub(crate) fn text(message: &str) -> &str {
    message.trim_start_matches(UNEXPECTED)
}

pub(crate) fn unknown(text: impl Display) -> String {
    format!("{text}{STATED_UNKNOWN}")
}

pub(crate) fn is_unknown(message: &str) -> bool {
    if is_unexpected(message) {
        return message.ends_with(STATED_UNKNOWN);
    }
    UNKNOWN.iter().any(|end| message.ends_with(end))
}

pub(crate) fn code_of(details: &str) -> String {
    format!("{DETAILS}{details}")
}

pub(crate) fn details_in(code: &str) -> Option<&str> {
    code.strip_prefix(DETAILS)
}
