//! The encodings of an [`Outcome`], between nodes and in stored data.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{End, Outcome};
use crate::{CachedTokens, Labels, Limit, Spent, Usage, migrate};

/// An outcome in a text format.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Outcome")]
struct Named {
    text: String,
    end: End,
    spent: Spent,
    #[serde(default)]
    usage: Usage,
    sources: Vec<String>,
    labels: Labels,
    warnings: Vec<String>,
    #[serde(default)]
    cached: CachedTokens,
    /// Only version 1 lacks this.
    #[serde(default)]
    unavailable_tools: Option<BTreeSet<String>>,
}

/// An outcome in a binary format, which has no optional fields. So a variant of `end` has the later ones.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Outcome")]
struct Positional {
    text: String,
    end: Ending,
    spent: Spent,
    usage: Usage,
    sources: Vec<String>,
    labels: Labels,
    warnings: Vec<String>,
}

/// The end in a binary format. Only the last variant is written, and the others are the ends of version 1.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Ending {
    Answered,
    Truncated,
    Refused,
    OutOfBudget(Limit),
    Looping,
    Cancelled,
    ModelFailed(String),
    Current(End, CachedTokens, BTreeSet<String>),
}

impl Serialize for Outcome {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { text, end, spent, usage, sources, labels, warnings, cached, unavailable } =
            self.clone();
        if to.is_human_readable() {
            let unavailable_tools = Some(unavailable);
            Named { text, end, spent, usage, sources, labels, warnings, cached, unavailable_tools }
                .serialize(to)
        } else {
            let end = Ending::Current(end, cached, unavailable);
            Positional { text, end, spent, usage, sources, labels, warnings }.serialize(to)
        }
    }
}

impl<'de> Deserialize<'de> for Outcome {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let read = if from.is_human_readable() {
            Named::deserialize(from)?
        } else {
            Positional::deserialize(from)?.into_named()
        };
        let Named { text, end, spent, usage, sources, labels, warnings, cached, unavailable_tools } =
            read;
        let unavailable = unavailable_tools
            .unwrap_or_else(|| migrate::unavailable_tools(warnings.iter().map(String::as_str)));
        Ok(Self { text, end, spent, usage, sources, labels, warnings, cached, unavailable })
    }
}

impl Positional {
    fn into_named(self) -> Named {
        let Self { text, end, spent, usage, sources, labels, warnings } = self;
        let alone = |end: End| (end, CachedTokens::default(), None);
        let (end, cached, unavailable_tools) = match end {
            Ending::Current(end, cached, tools) => (end, cached, Some(tools)),
            Ending::Answered => alone(End::Answered),
            Ending::Truncated => alone(End::Truncated),
            Ending::Refused => alone(End::Refused),
            Ending::OutOfBudget(limit) => alone(End::OutOfBudget(limit)),
            Ending::Looping => alone(End::Looping),
            Ending::Cancelled => alone(End::Cancelled),
            Ending::ModelFailed(why) => alone(End::ModelFailed(why)),
        };
        Named { text, end, spent, usage, sources, labels, warnings, cached, unavailable_tools }
    }
}
