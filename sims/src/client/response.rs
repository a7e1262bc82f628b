//! The answer to a request of a simulated client.

use hyper::HeaderMap;
use serde::de::DeserializeOwned;

/// The answer to a [`Request`](crate::Request).
#[derive(Clone, Debug)]
pub struct Response {
    /// The status of HTTP.
    pub status: u16,
    /// The body. Bytes that are not UTF-8 are replaced.
    pub text: String,
    pub(super) headers: HeaderMap,
}

impl Response {
    /// Returns the first value of a header, if that is text.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Decodes the body.
    ///
    /// # Panics
    /// Panics with the status and the body, if that is not the JSON of a `T`.
    #[must_use]
    #[track_caller]
    pub fn json<T: DeserializeOwned>(&self) -> T {
        match serde_json::from_str(&self.text) {
            Ok(value) => value,
            Err(why) => {
                panic!("cannot decode {:?} with the status {}: {why}", self.text, self.status)
            }
        }
    }
}
