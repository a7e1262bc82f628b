mod calls;
mod refusal;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

/// Maximum size of a plain-text error response that becomes the detail of a problem.
const TEXT_BYTES_MAX: u64 = 4096;

/// An error response in the format `application/problem+json` (RFC 9457).
///
/// ```
/// use umbel::http::axum::http::StatusCode;
/// use umbel::http::Problem;
///
/// async fn order() -> Result<&'static str, Problem> {
///     Err(Problem::new(StatusCode::CONFLICT).detail("tea is sold out").with("item", "tea".into()))
/// }
/// ```
///
/// # Errors of calls
/// `?` converts the error of a call to an actor, a service or a database:
///
/// | the call | status |
/// |---|---|
/// | was refused by the method with a `Problem` | that of the problem |
/// | was refused by the method with another error | 409 |
/// | has violated a unique index: by SQL, or by a durable turn with `report_unique_violations` | 409 |
/// | had an invalid value, or the id of another call | 422 |
/// | was not executed | 503, with `Retry-After` |
/// | has an unknown outcome | 504 |
/// | failed in another way | 500 |
///
/// The client sees only the text of a refusal: a string, an error type of your own, or a service's
/// `Failure` with a code. A method's `anyhow::Error`, boxed error or I/O error gives status 500.
/// So does a `Failure` without a code, which may be the error of an inner call. If that call has timed
/// out or was lost, the status is 504.
///
/// An error type of your own that also holds other errors than refusals must implement
/// [`Classify`](umbel_actors::methods::Classify). Otherwise the client sees their text, too.
///
/// The error is logged. For 503 and for 504, each thread warns at most once in 10 s, and logs the
/// other errors at the level `debug`. The field `unsaid` of the next warning counts them.
///
/// The error of a feed gives 503 if it was interrupted, 422 for a false position, and 410 for a
/// position that has expired or was lost in a restore. The error of a projection gives 504 if its data is
/// not up to date yet, and otherwise 500.
///
/// The client never sees SQL or the name of an index. A `sqlx::Error::RowNotFound` gives 500: use
/// `fetch_optional`, and choose the status.
///
/// # A refusal that chooses its status
/// A method can return a problem as its error. With a status below 500 it is a refusal, and the client gets it
/// unchanged: also from another node, and from the stored answer of a call with an id.
///
/// ```
/// use umbel::http::Problem;
/// use umbel::http::axum::http::StatusCode;
///
/// struct Article { author: String, text: String }
///
/// #[umbel::actor]
/// impl Article {
///     pub fn edit(&mut self, user: String, text: String) -> Result<(), Problem> {
///         if user != self.author {
///             return Err(Problem::new(StatusCode::FORBIDDEN).detail("only the author may edit"));
///         }
///         self.text = text;
///         Ok(())
///     }
/// }
///
/// async fn edit(article: ArticleRef, user: String, text: String) -> Result<(), Problem> {
///     Ok(article.edit(user, text).await?)
/// }
/// # fn main() {}
/// ```
///
/// With a status from 500, the method has failed, and the client gets only 504 for that status, or else 500.
///
/// If the method should not know HTTP, keep its own error type `E`, and implement `From<E>` for `Problem`.
/// The handler then writes `.map_err(|why| why.map(Problem::from))?`.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    status: StatusCode,
    kind: Cow<'static, str>,
    title: Option<Cow<'static, str>>,
    detail: Option<String>,
    more: BTreeMap<String, Value>,
    retry_after_seconds: Option<u32>,
}

impl Problem {
    /// Creates a problem with a status. The title is the standard text of the status.
    #[must_use]
    pub fn new(status: StatusCode) -> Self {
        Self {
            status,
            kind: "about:blank".into(),
            title: None,
            detail: None,
            more: BTreeMap::new(),
            retry_after_seconds: None,
        }
    }

    /// Logs an error, and returns a problem with status 500 that does not show it.
    #[must_use]
    pub fn internal(why: impl Display) -> Self {
        tracing::error!(%why, "a request failed");
        Self::new(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// Sets the header `Retry-After`, rounded up to whole seconds.
    #[must_use]
    pub fn retry_after(mut self, wait: Duration) -> Self {
        self.retry_after_seconds = Some(wait.as_secs_f64().ceil() as u32);
        self
    }

    /// Sets the kind of problem: a URI (the member `type`), and its title.
    #[must_use]
    pub fn kind(
        mut self,
        uri: impl Into<Cow<'static, str>>,
        title: impl Into<Cow<'static, str>>,
    ) -> Self {
        self.kind = uri.into();
        self.title = Some(title.into());
        self
    }

    /// Sets the description of this occurrence of the problem, for people to read.
    #[must_use]
    pub fn detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    /// Adds a member. The members that the standard defines cannot be replaced.
    #[must_use]
    pub fn with(mut self, member: impl Into<String>, value: Value) -> Self {
        self.more.insert(member.into(), value);
        self
    }

    /// Returns the status.
    #[must_use]
    pub fn status(&self) -> StatusCode {
        self.status
    }

    fn body(self) -> Body {
        Body::from(self.into_json().to_string())
    }

    pub(crate) fn into_json(self) -> Value {
        let mut members = self.more;
        let title = self.title.as_deref().or(self.status.canonical_reason()).unwrap_or("Unknown");
        members.insert("type".into(), json!(self.kind));
        members.insert("title".into(), json!(title));
        members.insert("status".into(), json!(self.status.as_u16()));
        if let Some(detail) = self.detail {
            members.insert("detail".into(), json!(detail));
        }
        Value::from_iter(members)
    }

    /// Converts an error response to a problem if it has no body, or a short one in plain text. The
    /// extractors of axum create such responses. Returns all others unchanged.
    pub(crate) async fn of(response: Response) -> Response {
        let status = response.status();
        let is_error = status.is_client_error() || status.is_server_error();
        let size = response.body().size_hint().exact();
        let is_text = match response.headers().get(CONTENT_TYPE) {
            Some(kind) => kind.as_bytes().starts_with(b"text/plain"),
            None => size == Some(0),
        };
        let is_short = size.is_some_and(|size| size <= TEXT_BYTES_MAX);
        let is_encoded = response.headers().contains_key(CONTENT_ENCODING);
        if !(is_error && is_text && is_short) || is_encoded {
            return response;
        }
        let (mut parts, body) = response.into_parts();
        let problem = Self::new(status);
        let problem = match to_bytes(body, TEXT_BYTES_MAX as usize).await {
            Ok(text) if !text.is_empty() => problem.detail(String::from_utf8_lossy(&text)),
            _ => problem,
        };
        parts.headers.remove(CONTENT_LENGTH);
        parts.headers.insert(CONTENT_TYPE, PROBLEM);
        Response::from_parts(parts, problem.body())
    }
}

const PROBLEM: HeaderValue = HeaderValue::from_static("application/problem+json");

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = self.status;
        let retry_after = self.retry_after_seconds;
        let mut response = Response::new(self.body());
        if let Some(seconds) = retry_after {
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        *response.status_mut() = status;
        response.headers_mut().insert(CONTENT_TYPE, PROBLEM);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(response: Response) -> (StatusCode, String, Value) {
        let kind = response.headers()[CONTENT_TYPE].to_str().unwrap().to_owned();
        let status = response.status();
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        (status, kind, serde_json::from_slice(&body).unwrap_or_default())
    }

    #[tokio::test]
    async fn members_of_the_standard_cannot_be_replaced() {
        let problem = Problem::new(StatusCode::CONFLICT)
            .kind("https://example.org/sold-out", "Sold out")
            .detail("no tea")
            .with("status", json!(200))
            .with("item", json!("tea"));
        let wanted = json!({
            "type": "https://example.org/sold-out", "title": "Sold out", "status": 409,
            "detail": "no tea", "item": "tea",
        });
        let read = read(problem.into_response()).await;
        assert_eq!(read, (StatusCode::CONFLICT, "application/problem+json".into(), wanted));
    }

    #[tokio::test]
    async fn short_plain_errors_become_problems_and_other_responses_are_unchanged() {
        let of = async |response: Response| read(Problem::of(response).await).await;

        let (status, kind, body) =
            of((StatusCode::BAD_REQUEST, "no such item").into_response()).await;
        assert_eq!((status, &*kind), (StatusCode::BAD_REQUEST, "application/problem+json"));
        assert_eq!(body["detail"], "no such item");
        let (_, _, body) = of(StatusCode::METHOD_NOT_ALLOWED.into_response()).await;
        assert_eq!(body["title"], "Method Not Allowed");

        let own = (StatusCode::BAD_REQUEST, axum::Json(json!({"mine": 1}))).into_response();
        assert_eq!(of(own).await.2, json!({"mine": 1}));
        assert_eq!(of("well".into_response()).await.1, "text/plain; charset=utf-8");
        let long = "x".repeat(TEXT_BYTES_MAX as usize + 1);
        let long = (StatusCode::BAD_REQUEST, long).into_response();
        assert_eq!(of(long).await.1, "text/plain; charset=utf-8");
    }
}
