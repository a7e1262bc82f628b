//! The encoding of a [`Failure`], between nodes and in stored answers.

use serde::{Deserialize, Serialize};

use super::{Failure, Origin};
use crate::migrate;

#[derive(Serialize, Deserialize)]
#[serde(rename = "Failure")]
pub(super) struct Encoded {
    message: String,
    code: Option<String>,
    is_transient: bool,
    #[serde(default)]
    details: Option<Box<str>>,
    /// Only a failure that release 0.1 has stored lacks this.
    #[serde(default)]
    origin: Option<Origin>,
}

impl From<Failure> for Encoded {
    fn from(Failure { message, code, is_transient, details, origin }: Failure) -> Self {
        Self { message, code, is_transient, details, origin: Some(origin) }
    }
}

impl From<Encoded> for Failure {
    fn from(Encoded { message, code, is_transient, details, origin }: Encoded) -> Self {
        match origin {
            Some(origin) => Self { message, code, is_transient, details, origin },
            None => migrate::failure(&message, code, is_transient),
        }
    }
}
