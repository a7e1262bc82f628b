//! The failures of models.

use std::time::Duration;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// The reason why a model gave no answer.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ModelError {
    /// The request cannot be sent. No tokens were used, and an agent ends its turn.
    #[error("the request did not reach the model: {0}")]
    NotSent(String),
    /// The server has refused. No tokens were used. An agent repeats the call after 408, 409, 429 and 5xx.
    #[error("the model's server answered with status {status}: {text}")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The beginning of the response.
        text: String,
    },
    /// The server is unreachable or overloaded. No tokens were used, and an agent repeats the call.
    #[error("the model's server is unavailable: {why}")]
    Unavailable {
        /// The cause. Operators see it, so it must not quote a prompt.
        why: String,
        /// The HTTP status, if the server has answered.
        status: Option<u16>,
        /// The wait that the server has asked for.
        retry_after: Option<Duration>,
    },
    /// The request and its answer do not fit the window. No tokens were used. An agent lowers its window,
    /// summarises, and repeats the call.
    #[error("the request does not fit the model's window: {text}")]
    WindowFull {
        /// The size of the window, if the server has named it.
        window_tokens: Option<u64>,
        /// The size of the request without its answer, if the server has named it.
        input_tokens: Option<u64>,
        /// The beginning of the response.
        text: String,
    },
    /// The server has given up its answer, or has fallen silent. An agent treats this like [`Self::Cut`].
    #[error("the model's answer was aborted after {after_bytes} bytes: {why}")]
    Aborted {
        /// Length of the text so far.
        after_bytes: usize,
        /// The cause. Operators see it, so it must not quote a prompt.
        why: String,
    },
    /// The answer broke off. Tokens may have been used. An agent repeats the call, up to eight times in a row.
    #[error("the model's answer broke off after {after_bytes} bytes")]
    Cut {
        /// Length of the text so far.
        after_bytes: usize,
    },
    /// The answer is invalid. Tokens may have been used.
    #[error("the model's answer is unreadable: {0}")]
    Unreadable(String),
}

impl ModelError {
    /// Returns whether the server refuses the content of this request, and would answer another one.
    pub(crate) fn blames_content(&self) -> bool {
        matches!(self, Self::Refused { status: 400 | 413 | 415 | 422, .. })
    }

    /// Returns whether the error is about an image, such as OpenRouter's 404 for a model that reads none.
    pub(crate) fn names_image(&self) -> bool {
        matches!(self, Self::Refused { status: 403 | 404, text } | Self::Unreadable(text) if text.to_lowercase().contains("image"))
    }

    /// Returns whether the status was 500, which stands for an outage or for a request that breaks the server.
    pub(crate) fn is_internal(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { status: Some(500), .. } | Self::Refused { status: 500, .. }
        )
    }

    /// Returns the text that operators see. A server's text can quote a prompt, and one bad prompt is no outage.
    pub(crate) fn symptom(&self) -> Option<String> {
        match self {
            _ if self.blames_content() => None,
            Self::WindowFull { .. } => None,
            Self::Refused { status, .. } => {
                Some(format!("the server answered with status {status}"))
            }
            Self::Unreadable(_) => Some("the last answer was unreadable".into()),
            other => Some(other.to_string()),
        }
    }

    /// Returns the wait that the server has asked for, or zero.
    pub(crate) fn retry_after(&self) -> Duration {
        match self {
            Self::Unavailable { retry_after: Some(wait), .. } => *wait,
            _ => Duration::ZERO,
        }
    }

    /// Returns the length of the text that has arrived, or `None` if no tokens were used.
    pub(crate) fn output_bytes(&self) -> Option<usize> {
        match self {
            Self::Cut { after_bytes } | Self::Aborted { after_bytes, .. } => Some(*after_bytes),
            Self::Unreadable(_) => Some(0),
            _ => None,
        }
    }

    /// Returns the value for the attribute `error.type` of a span.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::NotSent(_) => "not_sent",
            Self::Refused { .. } => "refused",
            Self::Unavailable { .. } => "unavailable",
            Self::WindowFull { .. } => "window_full",
            Self::Aborted { .. } => "aborted",
            Self::Cut { .. } => "cut",
            Self::Unreadable(_) => "unreadable",
        }
    }
}
