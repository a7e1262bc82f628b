//! The marks that nodes of earlier releases read and write.

use crate::request::Outcome;

/// The reasons of a holder that has no room. Between nodes, they mark an [`Outcome::Later`] as `Full`.
pub(crate) const ACTOR_IS_FULL: &str = "too many requests wait for the actor";
pub(crate) const NODE_IS_FULL: &str = "too many requests wait on the actor's node";

/// Returns an outcome in the form that all nodes can decode.
pub(crate) fn write_outcome(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Full(why) => Outcome::Later(why),
        other => other,
    }
}

/// Returns the outcome that another node has meant.
pub(crate) fn read_outcome(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Later(why) if why == ACTOR_IS_FULL || why == NODE_IS_FULL => Outcome::Full(why),
        other => other,
    }
}
