//! The facts that errors and warnings have in their texts.
//!
//! Programs match the variants and fields of these errors, so they cannot gain any. Warnings are in stored
//! journals, and nodes of earlier releases would drop a field beside them.

use std::fmt::Display;

use umbel_actors::methods::DurableError;
use umbel_services::Failure;

/// The end of the text of a tool's error that may pass.
const OUTAGE: &str = "; the tool is unavailable for now";

/// The beginning of the warning that names a tool.
const GIVEN_UP: &str = "the turn went on without the unavailable tool ";

pub(crate) fn outage(why: impl Display) -> String {
    format!("{why}{OUTAGE}")
}

pub(crate) fn is_outage(why: &str) -> bool {
    why.ends_with(OUTAGE)
}

pub(crate) fn given_up(tool: &str) -> String {
    format!("{GIVEN_UP}{tool}")
}

/// Returns the tool that a turn has given up, if the warning names one.
pub(crate) fn given_up_in(warning: &str) -> Option<&str> {
    warning.strip_prefix(GIVEN_UP)
}

/// Returns whether the reason of a `ModelError::Unavailable` is status 500.
pub(crate) fn is_status_500(why: &str) -> bool {
    why.ends_with("status 500")
}

/// Returns whether a service passes on the failed turn of a durable actor.
pub(crate) fn is_failed_turn(failure: &Failure) -> bool {
    failure.message.starts_with(&DurableError::Failed(String::new()).to_string())
}
