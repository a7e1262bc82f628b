//! A problem as the error of a method: its class, its text and its encoding.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;

use axum::http::StatusCode;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use umbel_actors::methods::{Classify, ErrorClass};

use super::Problem;

/// The form of a problem in a stored answer and between nodes. Variants are only ever appended.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Problem")]
enum Encoded {
    #[serde(rename = "problem_1")]
    First {
        status: u16,
        kind: String,
        title: Option<String>,
        detail: Option<String>,
        /// The values are JSON texts, because the encoding between nodes cannot decode a `Value`.
        members: BTreeMap<String, String>,
        retry_after_seconds: Option<u32>,
    },
}

impl Classify for Problem {
    fn class(&self) -> ErrorClass {
        match self.status.as_u16() {
            ..500 => ErrorClass::Refused,
            504 => ErrorClass::Unknown,
            // A 503 may come from an inner call, after the method has done other work.
            _ => ErrorClass::Internal,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.detail.as_deref().or(self.title.as_deref()) {
            Some(text) => write!(f, "{}: {text}", self.status),
            None => write!(f, "{}", self.status),
        }
    }
}

impl Error for Problem {}

/// The encoding is for the answers of methods. It differs from the body of a response.
impl Serialize for Problem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let members = self.more.iter().map(|(name, value)| (name.clone(), value.to_string()));
        let encoded = Encoded::First {
            status: self.status.as_u16(),
            kind: self.kind.to_string(),
            title: self.title.as_deref().map(str::to_owned),
            detail: self.detail.clone(),
            members: members.collect(),
            retry_after_seconds: self.retry_after_seconds,
        };
        encoded.serialize(serializer)
    }
}

// The search for the shape of an answer makes up values, so an invalid one is no error.
impl<'de> Deserialize<'de> for Problem {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Encoded::First { status, kind, title, detail, members, retry_after_seconds } =
            Encoded::deserialize(from)?;
        let value = |json: String| serde_json::from_str(&json).unwrap_or(Value::String(json));
        Ok(Self {
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            kind: kind.into(),
            title: title.map(Into::into),
            detail,
            more: members.into_iter().map(|(name, json)| (name, value(json))).collect(),
            retry_after_seconds,
        })
    }
}
