//! The encodings of a [`Failure`], between nodes and in stored data.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Failure, Origin};
use crate::migrate::{self, Third};

/// A failure in a text format.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Failure")]
struct Named {
    message: String,
    code: Option<String>,
    is_transient: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    details: Option<Box<str>>,
    /// Absent if the first three fields say everything. The digest of a stored request then stays the same.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<Origin>,
}

/// A failure in a binary format, which has no optional fields.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Failure")]
struct Positional {
    message: String,
    code: Option<String>,
    facts: Third<Facts>,
}

#[derive(Serialize, Deserialize)]
struct Facts {
    is_transient: bool,
    details: Option<Box<str>>,
    origin: Origin,
}

impl Serialize for Failure {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { message, code, is_transient, details, origin } = self.clone();
        if to.is_human_readable() {
            let is_implied = migrate::failure(&message, code.clone(), is_transient) == *self;
            let origin = (!is_implied).then_some(origin);
            Named { message, code, is_transient, details, origin }.serialize(to)
        } else {
            let facts = Third::Current(Facts { is_transient, details, origin });
            Positional { message, code, facts }.serialize(to)
        }
    }
}

impl<'de> Deserialize<'de> for Failure {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            let Named { message, code, is_transient, details, origin } = Named::deserialize(from)?;
            return Ok(match origin {
                Some(origin) => Self { message, code, is_transient, details, origin },
                None => migrate::failure(&message, code, is_transient),
            });
        }
        let Positional { message, code, facts } = Positional::deserialize(from)?;
        Ok(match facts {
            Third::Current(Facts { is_transient, details, origin }) => {
                Self { message, code, is_transient, details, origin }
            }
            old => migrate::failure(&message, code, old.is_true()),
        })
    }
}
