//! The header by which a client marks the repetitions of a request.

use std::fmt;

use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};

use crate::problem::Problem;

/// Maximum length of a key, which is that of a call's id.
const KEY_BYTES_MAX: usize = 256;

/// An extractor for the header `Idempotency-Key`. Pass it to `once` of a durable actor's call, so
/// that a repeated request takes effect once.
///
/// A key has 1 to 256 ASCII characters, with or without quotes around them. A request without a
/// valid key gets status 400. `Option<IdempotencyKey>` also accepts a request without the header.
///
/// Clients choose their keys. If several users call one actor, add the user's name to the id.
///
/// ```
/// use umbel::http::IdempotencyKey;
///
/// async fn pay(key: IdempotencyKey) -> String {
///     format!("payment {key}")
/// }
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IdempotencyKey(String);

impl IdempotencyKey {
    fn read(headers: &HeaderMap) -> Result<Option<Self>, Problem> {
        let mut values = headers.get_all("idempotency-key").iter();
        let Some(value) = values.next() else { return Ok(None) };
        let text = value.to_str().map_err(|_| rejection())?.trim();
        let key = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
        if key.is_empty() || key.len() > KEY_BYTES_MAX || values.any(|other| other != value) {
            return Err(rejection());
        }
        Ok(Some(Self(key.to_owned())))
    }
}

fn rejection() -> Problem {
    Problem::new(StatusCode::BAD_REQUEST).detail(format!(
        "send one header Idempotency-Key with 1 to {KEY_BYTES_MAX} ASCII characters, such as a UUID"
    ))
}

impl<S: Sync> FromRequestParts<S> for IdempotencyKey {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, Problem> {
        Self::read(&request.headers)?.ok_or_else(rejection)
    }
}

impl<S: Sync> OptionalFromRequestParts<S> for IdempotencyKey {
    type Rejection = Problem;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Option<Self>, Problem> {
        Self::read(&request.headers)
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<IdempotencyKey> for String {
    fn from(key: IdempotencyKey) -> Self {
        key.0
    }
}
