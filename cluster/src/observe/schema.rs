//! The JSON of requests and answers. Within version 1, fields are only added.
//!
//! Tools and nodes of different releases read each other. Every object therefore skips unknown fields,
//! and has `#[serde(default)]` for missing ones.

mod approval;
mod data;
mod durable;
mod ownership;
mod request;
mod rows;
mod time;

use serde::{Deserialize, Serialize};

pub use self::approval::OpenApproval;
pub use self::data::Data;
pub use self::durable::{
    DeadPage, DurableActor, DurableKind, DurableNode, KeyPage, Projection, StoredLetter,
};
pub use self::ownership::{Entities, HotKey, Voter};
pub use self::request::Request;
pub use self::rows::{
    Actor, Child, Event, Figures, Finding, Heard, Instance, Item, Kind, Letter, Link, Member,
    Missing, Severity, Topic,
};
pub use self::time::Time;

/// The version of the schema.
pub const VERSION: u32 = 1;

/// Maximum size of an answer, in bytes.
pub const ANSWER_BYTES_MAX: usize = 256 << 10;

/// Maximum number of nodes whose links are all listed with all details.
pub const SMALL_CLUSTER: usize = 12;

/// An answer. For a kind with one table, `data` is that table, unless the request is for the
/// [whole](Request::whole).
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Answer<D = Data> {
    /// The version of the schema.
    pub v: u32,
    /// The subject of the request.
    pub kind: String,
    /// The name of the cluster.
    pub cluster: String,
    /// The node that collected the answer.
    pub seen_by: String,
    /// The time at which the collection began.
    pub at: Time,
    /// The reason why the request was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The content.
    pub data: D,
    /// Number of rows that were cut.
    pub left_out: u64,
    /// The members that did not contribute.
    pub missing: Vec<Missing>,
}

/// The content of an answer as it is written.
#[derive(Serialize)]
#[serde(untagged)]
enum Content<'a> {
    Whole(&'a Data),
    Members(&'a Vec<Member>),
    Links(&'a Vec<Link>),
    Tree(&'a Vec<Child>),
    Registry(&'a Vec<Instance>),
    Topics(&'a Vec<Topic>),
    Letters(&'a Vec<Letter>),
    Items(&'a Vec<Item>),
    Entities(&'a Vec<Entities>),
    Durable(&'a Vec<DurableKind>),
    Dead(&'a Option<DeadPage>),
    Keys(&'a Option<KeyPage>),
    Inspected(&'a Option<DurableActor>),
    Approvals(&'a Vec<OpenApproval>),
    History(&'a Vec<Figures>),
}

impl Answer {
    /// Reads the answer to a request for the whole.
    ///
    /// # Errors
    /// Returns the reason if the line is no such answer.
    pub fn parse(line: &str) -> Result<Self, String> {
        serde_json::from_str(line).map_err(|why| format!("the node's answer is unreadable: {why}"))
    }

    /// Returns the JSON of an answer that has only an error, for a request that reached no node.
    #[must_use]
    pub fn error_line(why: &str) -> String {
        format!(r#"{{"v":{VERSION},"kind":"error","error":{}}}"#, json(&why))
    }

    /// Returns the error in an answer of any form.
    #[must_use]
    pub fn error_in(line: &str) -> Option<String> {
        // An answer with an error always has the whole form.
        Self::parse(line).ok()?.error
    }

    /// Writes the answer, and cuts rows until it fits.
    pub(crate) fn into_line(mut self, request: &Request) -> String {
        self.left_out = std::mem::take(&mut self.data.left_out);
        loop {
            let data = &self.data;
            let data = match self.kind.as_str() {
                _ if request.whole || self.error.is_some() => Content::Whole(data),
                "members" => Content::Members(&data.members),
                "links" => Content::Links(&data.links),
                "tree" => Content::Tree(&data.tree),
                "registry" => Content::Registry(&data.registry),
                "topics" => Content::Topics(&data.topics),
                "letters" => Content::Letters(&data.letters),
                "modules" | "owned" => Content::Items(&data.items),
                "entities" => Content::Entities(&data.entities),
                "durable" => Content::Durable(&data.durable),
                "dead" => Content::Dead(&data.dead),
                "keys" => Content::Keys(&data.keys),
                "inspect" => Content::Inspected(&data.inspected),
                "approvals" => Content::Approvals(&data.approvals),
                "history" => Content::History(&data.history),
                _ => Content::Whole(data),
            };
            let line = json(&Answer {
                v: VERSION,
                kind: self.kind.clone(),
                cluster: self.cluster.clone(),
                seen_by: self.seen_by.clone(),
                at: self.at,
                error: self.error.clone(),
                data,
                left_out: self.left_out,
                missing: self.missing.clone(),
            });
            if line.len() < ANSWER_BYTES_MAX {
                return line;
            }
            match self.data.shrink() {
                0 => self.missing.truncate(self.missing.len() / 2),
                cut => self.left_out = self.left_out.saturating_add(cut),
            }
        }
    }
}

pub(crate) fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("the schema has only text as keys")
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    /// Checks that `new` has every field of `old`, with the same value.
    fn assert_keeps(new: &Value, old: &Value) {
        match old {
            Value::Object(fields) => {
                fields.iter().for_each(|(key, old)| assert_keeps(&new[key], old))
            }
            Value::Array(rows) => {
                rows.iter().enumerate().for_each(|(at, old)| assert_keeps(&new[at], old))
            }
            _ => assert_eq!(new, old),
        }
    }

    #[test]
    fn every_field_of_the_first_release_is_read_and_written() {
        let golden = include_str!("schema/v1.json");
        let written = json(&Answer::parse(golden).unwrap());
        assert_keeps(&written.parse().unwrap(), &golden.parse().unwrap());
    }

    const TABLES: [&str; 16] = [
        "approvals",
        "attention",
        "members",
        "links",
        "tree",
        "actors",
        "kinds",
        "registry",
        "topics",
        "letters",
        "items",
        "voters",
        "entities",
        "durable",
        "events",
        "history",
    ];

    fn with_data(data: &str) -> Result<Answer, String> {
        Answer::parse(&format!(r#"{{"data":{data}}}"#))
    }

    #[test]
    fn in_every_object_a_missing_field_has_its_default_and_an_unknown_one_is_skipped() {
        let read = |object: &str| {
            let tables = TABLES.map(|table| format!(r#""{table}":[{object}]"#)).join(",");
            let member = format!(r#"{{"members":[{{"heard_by":[{object}],"figures":{object}}}]}}"#);
            [
                with_data(object),
                with_data(&format!("{{{tables}}}")),
                with_data(&member),
                Answer::parse(&format!(r#"{{"missing":[{object}]}}"#)),
            ]
            .map(|answer| json(&answer.unwrap()))
        };
        assert_eq!(read(r#"{"later":{"rows":[1e999,null,"x"]}}"#), read("{}"));
        assert_eq!(read("{}")[0], json(&Answer::<Data>::default()));
        let links = with_data(r#"{"links":[{}]}"#).unwrap().data.links;
        assert_eq!(json(&links), json(&[Link::default()]));
    }

    #[test]
    fn an_unknown_severity_is_read_as_normal() {
        let answer = with_data(r#"{"events":[{"severity":"later"},{"severity":"warning"}]}"#);
        let read: Vec<_> = answer.unwrap().data.events.iter().map(|it| it.severity).collect();
        assert_eq!(read, [Severity::Normal, Severity::Warning]);
    }

    #[test]
    fn null_is_read_only_for_an_optional_field() {
        let answer = with_data(r#"{"story":null,"links":[{"heard_ms":null,"error":null}]}"#);
        assert_eq!(json(&answer.unwrap().data.links), json(&[Link::default()]));
        for data in ["null", r#"{"summary":null}"#, r#"{"links":null}"#, r#"{"links":[null]}"#] {
            assert!(with_data(data).is_err(), "{data}");
        }
    }

    #[test]
    fn a_number_must_fit_the_type_of_its_field() {
        let link = |field| with_data(&format!(r#"{{"links":[{{{field}}}]}}"#));
        assert_eq!(link(r#""round_trip_ms":2"#).unwrap().data.links[0].round_trip_ms, Some(2.0));
        assert_eq!(
            link(r#""for_ms":18446744073709551615"#).unwrap().data.links[0].for_ms,
            u64::MAX
        );
        for field in [r#""for_ms":-1"#, r#""for_ms":1.0"#, r#""for_ms":"1""#] {
            assert!(link(field).is_err(), "{field}");
        }
        assert!(with_data(r#"{"tree":[{"depth":256}]}"#).is_err());
    }

    #[test]
    fn a_request_may_omit_repeat_and_add_fields() {
        let line = br#"{"v":1,"get":"links","later":[{}],"get":"status","whole":true,"at":null}"#;
        assert_eq!(Request::parse(line), Ok(Request::get("status")));
    }

    #[test]
    fn a_request_that_is_no_object_is_refused() {
        for line in [r#" [1,"status"]"#, r#""status""#, "null"] {
            let why = Request::parse(line.as_bytes()).unwrap_err();
            assert!(why.contains("expected an object"), "{why}");
        }
    }

    #[test]
    fn an_answer_over_the_limit_counts_the_rows_that_were_cut() {
        let mut answer = Answer::<Data>::default();
        answer.data.letters = vec![Letter { reason: "x".repeat(250), ..Letter::default() }; 2000];
        let line = answer.into_line(&Request::get("letters"));
        let read = Answer::parse(&line).unwrap();
        assert!(line.len() < ANSWER_BYTES_MAX && read.left_out > 0);
        assert_eq!(read.left_out + read.data.letters.len() as u64, 2000);
    }
}
