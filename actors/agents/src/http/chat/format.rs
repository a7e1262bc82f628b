//! The JSON that a chat request asks for, and the correction of an answer that does not fit.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::Value;

use super::answer::Failure;
use super::schema;
use crate::decision::expectation::{Expectation, Judged};
use crate::runtime::handle::of_request;
use crate::{AgentRef, End, Outcome, Prompt, Turn};

/// The expectation of a typed turn, with the caller's schema in place of a type.
pub(super) struct Format {
    agent: AgentRef,
    schema: Value,
    expectation: Expectation<Json>,
}

/// The consequence of an outcome.
pub(super) enum Next {
    /// The end, with one outcome for all turns.
    End(Box<Outcome>),
    Correction(Box<Turn>),
}

impl Format {
    /// Returns the format of a prompt, if it has a schema.
    pub(super) fn of(agent: &AgentRef, prompt: &Prompt) -> Option<Self> {
        let schema = prompt.schema.clone()?;
        let (mut expectation, _) = Expectation::new(Prompt { earlier_files: 0, ..prompt.clone() });
        let checked = schema.clone();
        expectation.checks.push(Box::new(move |it: &Json| schema::check(&it.0, &checked)));
        Some(Self { agent: agent.clone(), schema, expectation })
    }

    /// Decides on the outcome of the last turn, and begins a correction if one is due.
    pub(super) async fn judge(&mut self, outcome: Outcome) -> Result<Next, Failure> {
        match self.expectation.judge(outcome) {
            Judged::Final(Err(why), outcome) if outcome.end == End::Answered => {
                Err(Failure::unanswered(format!(
                    "the turn has ended, but its answer does not fit `response_format`: {why}"
                )))
            }
            Judged::Final(_, outcome) => Ok(Next::End(outcome)),
            Judged::Again(prompt) => {
                let prompt = Prompt { schema: Some(self.schema.clone()), ..*prompt };
                let turn = self.agent.begin(prompt).await.map_err(|why| {
                    Failure::unanswered(format!(
                        "the turn has ended, but its answer does not fit `response_format`, and was not corrected: {why}"
                    ))
                })?;
                Ok(Next::Correction(Box::new(of_request(turn))))
            }
        }
    }
}

/// Any JSON. It claims to be an object, so that the expectation does not look for it in the field `value`.
#[derive(Deserialize)]
#[serde(transparent)]
struct Json(Value);

impl JsonSchema for Json {
    fn schema_name() -> Cow<'static, str> {
        "Json".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object" })
    }
}
