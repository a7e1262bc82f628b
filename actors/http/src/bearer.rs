use std::task::{Context, Poll};

use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderMap, HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::{Either, Ready, ready};
use thiserror::Error;
use tower::{Layer, Service};
use umbel_config::secret::Secret;
use umbel_derive::DebugAsDisplay;

use crate::problem::Problem;

/// A [layer](tower::Layer) that only accepts requests with a token: `Authorization: Bearer TOKEN`
/// (RFC 6750).
///
/// All other requests get status 401 with `WWW-Authenticate`. Tokens are compared in constant time,
/// which reveals only their length.
///
/// ```
/// use umbel::http::axum::{Router, routing::get};
/// use umbel::http::{Bearer, Secret};
///
/// let admin = Router::new()
///     .route("/modules", get(|| async { "catalog" }))
///     .layer(Bearer::new(Secret::from("open-sesame"))?);
/// # let _: Router = admin;
/// # Ok::<(), umbel::http::BearerError>(())
/// ```
#[derive(Clone, Debug)]
pub struct Bearer {
    token: Secret,
}

/// Error returned when a token is unusable.
#[derive(Clone, Copy, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BearerError {
    /// The token is empty.
    #[error("the token is empty: set one")]
    Empty,
    /// The token has a character that no client can send in a header.
    #[error(
        "the token has a character that is not allowed in a header: use visible ASCII, without spaces"
    )]
    Unsendable,
}

impl Bearer {
    /// Creates a layer that accepts requests with `token`.
    ///
    /// # Errors
    /// Returns an error if the token is empty or contains anything but visible ASCII characters.
    pub fn new(token: Secret) -> Result<Self, BearerError> {
        if token.is_empty() {
            return Err(BearerError::Empty);
        }
        if !token.expose().bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(BearerError::Unsendable);
        }
        Ok(Self { token })
    }

    /// Returns whether both layers accept the same token.
    #[doc(hidden)]
    #[must_use]
    pub fn has_same_token(&self, other: &Self) -> bool {
        self.token.is(other.token.expose().as_bytes())
    }

    /// Returns the response for a request without the token, or `None` if the request has it.
    fn refusal(&self, headers: &HeaderMap) -> Option<Response> {
        let mut shown = headers.get_all(AUTHORIZATION).iter();
        let (challenge, detail) = match (shown.next(), shown.next()) {
            (Some(shown), None) if token(shown).is_some_and(|shown| self.token.is(shown)) => {
                return None;
            }
            (None, _) => ("Bearer", "send the token: Authorization: Bearer TOKEN"),
            _ => ("Bearer error=\"invalid_token\"", "the token is wrong"),
        };
        let mut response = Problem::new(StatusCode::UNAUTHORIZED).detail(detail).into_response();
        response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        Some(response)
    }
}

/// Returns the token after the scheme `Bearer`, which is case-insensitive.
fn token(shown: &HeaderValue) -> Option<&[u8]> {
    let (scheme, token) = shown.as_bytes().split_at_checked(b"Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then(|| token.trim_ascii())
}

impl<S> Layer<S> for Bearer {
    type Service = Guarded<S>;

    fn layer(&self, inner: S) -> Guarded<S> {
        Guarded { inner, bearer: self.clone() }
    }
}

/// A service that only gets requests accepted by a [`Bearer`].
#[derive(Clone, Debug)]
pub struct Guarded<S> {
    inner: S,
    bearer: Bearer,
}

impl<S, B> Service<Request<B>> for Guarded<S>
where
    S: Service<Request<B>, Response = Response>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<Response, S::Error>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        match self.bearer.refusal(request.headers()) {
            None => Either::Left(self.inner.call(request)),
            Some(refusal) => Either::Right(ready(Ok(refusal))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(shown: &[&str]) -> bool {
        let bearer = Bearer::new(Secret::from("t0ken")).unwrap();
        let mut headers = HeaderMap::new();
        for value in shown {
            headers.append(AUTHORIZATION, value.parse().unwrap());
        }
        bearer.refusal(&headers).is_none()
    }

    #[test]
    fn only_requests_with_the_token_are_accepted() {
        assert!(is_accepted(&["Bearer t0ken"]));
        assert!(is_accepted(&["bearer t0ken"]));
        for other in
            ["", "t0ken", "Bearer", "Bearer ", "Bearer t0ke", "Bearer t0kenn", "Basic t0ken"]
        {
            assert!(!is_accepted(&[other]), "{other:?}");
        }
        assert!(!is_accepted(&[]));
        assert!(
            !is_accepted(&["Bearer t0ken", "Bearer other"]),
            "a request may have only one token"
        );
    }

    #[test]
    fn an_empty_or_unsendable_token_is_refused() {
        let refused = |token: &str| Bearer::new(Secret::from(token)).unwrap_err();
        assert_eq!(refused(""), BearerError::Empty);
        for token in ["a b", "line\n", "grün"] {
            assert_eq!(refused(token), BearerError::Unsendable, "{token:?}");
        }
    }
}
