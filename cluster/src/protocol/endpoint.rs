//! The address at which a node can be dialled.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// Maximum length of an endpoint in bytes. It has room for a port and any practical host name; RFC
/// 1035, section 2.3.4, allows host names of up to 253 bytes.
const ENDPOINT_BYTES_MAX: usize = 255;

/// The address at which a node can be dialled. The transport defines its format: for TCP it is
/// `host:port`.
///
/// An endpoint has 1 to 255 bytes and contains no whitespace and no control characters.
/// Deserializing checks this too.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Endpoint(Arc<str>);

impl Endpoint {
    /// Creates an endpoint from text.
    ///
    /// # Errors
    /// [`EndpointError`] if the text is empty, too long, or contains whitespace or a control
    /// character.
    pub fn new(endpoint: impl AsRef<str>) -> Result<Self, EndpointError> {
        let endpoint = endpoint.as_ref();
        if endpoint.is_empty() || endpoint.len() > ENDPOINT_BYTES_MAX {
            return Err(EndpointError::Length(endpoint.len()));
        }
        if endpoint.chars().any(|c| c.is_control() || c.is_whitespace()) {
            return Err(EndpointError::Character);
        }
        Ok(Self(endpoint.into()))
    }

    /// Returns the endpoint as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The error for a text that is not a valid endpoint.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
pub enum EndpointError {
    /// The text is empty or longer than 255 bytes.
    #[error("an endpoint has 1 to {ENDPOINT_BYTES_MAX} bytes, this one has {0}")]
    Length(usize),
    /// The text contains whitespace or a control character.
    #[error("an endpoint may hold neither spaces nor control characters")]
    Character,
}

impl FromStr for Endpoint {
    type Err = EndpointError;

    fn from_str(endpoint: &str) -> Result<Self, EndpointError> {
        Self::new(endpoint)
    }
}

impl TryFrom<String> for Endpoint {
    type Error = EndpointError;

    fn try_from(endpoint: String) -> Result<Self, EndpointError> {
        Self::new(endpoint)
    }
}

impl From<Endpoint> for String {
    fn from(endpoint: Endpoint) -> Self {
        endpoint.as_str().to_owned()
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use serde::de::IntoDeserializer;
    use serde::de::value::{Error as ValueError, StrDeserializer};

    use super::*;

    #[test]
    fn an_endpoint_may_have_the_maximum_length_but_no_more() {
        assert!(Endpoint::new("a".repeat(255)).is_ok());
        assert_eq!(Endpoint::new("a".repeat(256)), Err(EndpointError::Length(256)));
        assert_eq!(Endpoint::new(""), Err(EndpointError::Length(0)));
    }

    #[test]
    fn decoding_an_endpoint_validates_it() {
        let decode = |text: &str| {
            let source: StrDeserializer<'_, ValueError> = text.into_deserializer();
            Endpoint::deserialize(source)
        };
        assert!(decode("10.0.0.1:7401").is_ok());
        assert!(decode("").is_err());
        assert!(decode(&"a".repeat(256)).is_err());
    }

    #[test]
    fn an_endpoint_that_could_forge_a_log_line_is_refused() {
        for endpoint in ["a b", "a\nb", "a\u{2028}b", "\u{1b}[2J"] {
            assert_eq!(Endpoint::new(endpoint), Err(EndpointError::Character), "{endpoint:?}");
        }
    }
}
