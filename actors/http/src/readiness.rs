use std::collections::BTreeMap;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};
use serde_json::json;

use crate::problem::Problem;

/// Readiness of a process to receive requests, listed by part. The process is ready if all its
/// parts are.
///
/// ```
/// use umbel::http::Readiness;
///
/// let readiness = Readiness::new()
///     .ready("catalog")
///     .unready("ordering", "the database does not answer");
/// assert!(!readiness.is_ready());
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readiness {
    parts: BTreeMap<String, Result<(), String>>,
}

impl Readiness {
    /// Creates a readiness without parts, which counts as ready.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a part that is ready.
    #[must_use]
    pub fn ready(self, part: impl Into<String>) -> Self {
        self.part(part, Ok(()))
    }

    /// Adds a part that is not ready, with the reason.
    #[must_use]
    pub fn unready(self, part: impl Into<String>, why: impl Into<String>) -> Self {
        self.part(part, Err(why.into()))
    }

    /// Adds a part, with the reason if it is not ready. Replaces an earlier entry of the same name.
    #[must_use]
    pub fn part(mut self, part: impl Into<String>, is: Result<(), String>) -> Self {
        self.parts.insert(part.into(), is);
        self
    }

    /// Returns whether all parts are ready.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.parts.values().all(Result::is_ok)
    }

    /// Returns the parts that are not ready, each with the reason, sorted by name.
    pub fn why(&self) -> impl Iterator<Item = (&str, &str)> {
        self.parts.iter().filter_map(|(part, is)| Some((&**part, &**is.as_ref().err()?)))
    }
}

impl FromIterator<(String, Result<(), String>)> for Readiness {
    fn from_iter<I: IntoIterator<Item = (String, Result<(), String>)>>(parts: I) -> Self {
        Self { parts: parts.into_iter().collect() }
    }
}

impl Serialize for Readiness {
    /// Serializes each part as `"ready"`, or as the reason why it is not.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.parts.len()))?;
        for (part, is) in &self.parts {
            map.serialize_entry(part, is.as_ref().map_or_else(|why| &**why, |()| "ready"))?;
        }
        map.end()
    }
}

impl IntoResponse for Readiness {
    /// Responds with status 200, or with a problem of status 503. Both list the parts.
    fn into_response(self) -> Response {
        if self.is_ready() {
            return Json(json!({ "status": "ready", "parts": self })).into_response();
        }
        let names: Vec<_> = self.why().map(|(part, _)| part).collect();
        let detail = format!("not ready: {}", names.join(", "));
        Problem::new(StatusCode::SERVICE_UNAVAILABLE)
            .detail(detail)
            .with("parts", json!(self))
            .into_response()
    }
}
