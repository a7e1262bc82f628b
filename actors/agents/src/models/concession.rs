//! The optional fields of a request, which a client gives up if its server does not support them.

use std::fmt;

use crate::ModelError;

/// The words by which servers refuse a field itself, and not only its value.
const UNSUPPORTED: [&str; 14] = [
    "unsupported",
    "not support",
    "unavailable",
    "unknown",
    "unrecognized",
    "not permitted",
    "not allowed",
    "not enabled",
    "not compatible",
    "extra_forbidden",
    "deprecated",
    "may only be",
    "must be one of",
    "must be '",
];

/// A change to requests for a server that has refused a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Concession {
    /// The limit is named `max_completion_tokens`.
    CompletionTokens,
    /// The request has no `stream_options`.
    NoStreamOptions,
    /// The request has no temperature.
    NoTemperature,
    /// The schema of the answer is in the instructions.
    NoSchema,
    /// The request does not even demand JSON.
    NoFormat,
    /// Earlier reasoning does not go back.
    NoReasoning,
    /// The request does not ask for encrypted reasoning.
    NoEncryption,
    /// A request that forces a call has no `thinking`.
    NoForcedThinking,
    /// The demand for a call is in the instructions.
    NoForcing,
}

/// A set of concessions, with a bit for each.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Concessions(pub(crate) u16);

impl Concessions {
    pub(crate) fn has(self, concession: Concession) -> bool {
        self.0 & (1 << concession as u8) != 0
    }

    pub(crate) fn add(&mut self, concession: Concession) {
        self.0 |= 1 << concession as u8;
    }

    /// Returns a further concession that may mend a refusal, and whether later requests will need it too.
    pub(crate) fn next(
        self,
        why: &ModelError,
        applies: impl Fn(Concession) -> bool,
    ) -> Option<(Concession, bool)> {
        let ModelError::Refused { status: 400 | 422, text } = why else { return None };
        let text = text.to_lowercase();
        let names = |words: &[&str]| words.iter().any(|it| text.contains(it));
        let refuses = |fields: &[&str]| names(&UNSUPPORTED) && names(fields);
        let format = [
            "response_format",
            "json_schema",
            "json_object",
            "output_config",
            "text.format",
            "json mode",
            "mime type",
        ];
        let is_this_schema = names(&["invalid schema", "format.schema", "schema conversion"]);
        // Another account or model has signed the reasoning, as after a change to the fallback.
        let is_foreign =
            names(&["invalid `signature`", "corrupted thought signature", "could not be verified"]);
        let forcing = ["tool_choice", "forced tool"];
        let is_pair = names(&forcing) && names(&["thinking"]);
        let rules = [
            (Concession::NoForcedThinking, is_pair),
            (Concession::CompletionTokens, refuses(&["max_completion_tokens"])),
            (Concession::NoStreamOptions, names(&["stream_options"])),
            (Concession::NoTemperature, refuses(&["temperature"])),
            (Concession::NoSchema, refuses(&format) || is_this_schema),
            (Concession::NoFormat, refuses(&format)),
            (Concession::NoEncryption, refuses(&["encrypted content"])),
            (
                Concession::NoReasoning,
                refuses(&[
                    "reasoning_content",
                    "reasoning_details",
                    "extra_content",
                    "'reasoning'",
                    "\"reasoning\"",
                ]) || is_foreign,
            ),
            (Concession::NoForcing, is_pair || refuses(&forcing)),
        ];
        let (concession, _) =
            rules.into_iter().find(|(it, fits)| *fits && !self.has(*it) && applies(*it))?;
        Some((concession, !is_this_schema && !is_foreign))
    }
}

impl fmt::Display for Concession {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (field, next) = match self {
            Self::CompletionTokens => ("`max_tokens`", "sends `max_completion_tokens`"),
            Self::NoStreamOptions => ("`stream_options`", "may get no count of tokens"),
            Self::NoTemperature => ("the temperature", "sends none"),
            Self::NoSchema => ("the answer's schema", "puts it into the instructions"),
            Self::NoFormat => ("`response_format`", "sends none"),
            Self::NoEncryption => ("encrypted reasoning", "asks for none"),
            Self::NoReasoning => ("earlier reasoning", "sends none"),
            Self::NoForcedThinking => ("thinking in a forced call", "asks for none there"),
            Self::NoForcing => ("a forced call", "demands it in the instructions"),
        };
        write!(f, "the model's server refuses {field}, so the client {next}")
    }
}
