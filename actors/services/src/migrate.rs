//! The reader of a [`Failure`] of version 1, which release 0.1 has stored.
//!
//! It is JSON in the answer of a durable actor, and binary in the arguments of a spawned one. It has three fields, and
//! keeps the origin and the details as marks within the message and the code.

use serde::{Deserialize, Serialize};

use crate::failure::{Failure, Origin};

/// The beginning of the message of an unexpected failure.
const UNEXPECTED: &str = "unexpected error: ";

/// The beginning of the message of a durable actor's failed turn.
const FAILED_TURN: &str = "the turn has failed and was undone: ";

/// The ends of the messages of calls that have timed out or were lost.
const UNKNOWN: [&str; 3] =
    [" was executed is unknown", " was handled is unknown", " has taken effect is unknown"];

/// The end of the message of an error that states an unknown outcome.
const STATED_UNKNOWN: &str =
    "; according to the method, whether the request was executed is unknown";

/// The beginning of a code that holds the details, as JSON.
const DETAILS: &str = "details:";

/// The third field of the binary form. The first two variants have the bytes of the `bool` that version 1 has there.
#[derive(Serialize, Deserialize)]
pub(crate) enum Third<T> {
    False,
    True,
    Current(T),
}

impl<T> Third<T> {
    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::True)
    }
}

/// Returns the failure that these three fields stand for.
pub(crate) fn failure(message: &str, code: Option<String>, is_transient: bool) -> Failure {
    let is_unknown = UNKNOWN.iter().any(|end| message.ends_with(end));
    let origin = match message.starts_with(UNEXPECTED) {
        true if message.ends_with(STATED_UNKNOWN) => Origin::StatedUnknown,
        true if is_unknown => Origin::UnansweredAsk,
        true => Origin::Unexpected,
        false if is_transient && message.starts_with(FAILED_TURN) => Origin::FailedTurn,
        false if is_unknown => Origin::UnansweredCall,
        false => Origin::Answer,
    };
    let details = code.as_ref().and_then(|it| it.strip_prefix(DETAILS)).map(Box::from);
    Failure {
        message: message.trim_start_matches(UNEXPECTED).to_owned(),
        code: code.filter(|_| details.is_none()),
        is_transient,
        details,
        origin,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use umbel_actors::AskError;
    use umbel_actors::codec::{self, Limits};
    use umbel_actors::methods::{DurableError, Error, ErrorClass};

    use super::*;
    use crate::error::CallError;

    #[test]
    fn each_failure_that_release_0_1_has_stored_keeps_its_meaning() {
        let failed_turn = <Error>::Durable(DurableError::Failed("no".into()));
        for (message, code, is_transient, expected) in [
            ("sold out", None, false, Failure::new("sold out")),
            ("sold out", Some("gone"), false, Failure::new("sold out").code("gone")),
            ("sold out", Some("details:[3]"), false, Failure::new("sold out").with_details(&[3])),
            ("locked", None, true, Failure::new("locked").transient()),
            ("unexpected error: broken", None, false, std::io::Error::other("broken").into()),
            (
                "the turn has failed and was undone: no",
                None,
                true,
                Failure::unhandled(&failed_turn),
            ),
            (
                "the request was lost: no; whether it was executed is unknown",
                None,
                false,
                CallError::Lost { why: "no".into() }.into(),
            ),
            (
                "unexpected error: the link to node a was lost; whether the request was handled is unknown",
                None,
                false,
                AskError::LinkLost("a".into()).into(),
            ),
            (
                "unexpected error: no; according to the method, whether the request was executed is unknown",
                None,
                false,
                Error::Classified("no", ErrorClass::Unknown).into(),
            ),
        ] {
            let stored = json!({ "message": message, "code": code, "is_transient": is_transient });
            assert_eq!(serde_json::from_value::<Failure>(stored).unwrap(), expected);
            let mut bytes = Vec::new();
            codec::encode(&(message, code, is_transient), &mut bytes, 4096).unwrap();
            assert_eq!(codec::decode::<Failure>(&bytes, Limits::default()).unwrap(), expected);
        }
    }

    #[test]
    fn the_bytes_of_release_0_1_are_read_among_other_values() {
        let bytes = b"\x02no\x01\x04gone\x01\x07";
        let read = codec::decode_message::<(Failure, u8)>(bytes, Limits::default());
        assert_eq!(read.unwrap(), (Failure::new("no").code("gone").transient(), 7));
    }
}
