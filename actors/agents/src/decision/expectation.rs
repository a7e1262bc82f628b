//! The pure decision whether an outcome has the answer of a requested type, and how the model is asked again.

use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::model::description::schema_of;
use crate::text::clip;
use crate::trail::digest;
use crate::{AgentError, End, Outcome, Prompt, ToolChoice};

const CORRECTIONS_MAX: u8 = 2;

type Check<T> = Box<dyn Fn(&T) -> Result<(), String> + Send + Sync>;

/// A caller's request for an answer of a type.
///
/// The caller judges the answer, because only it has the type and the checks. Each correction is a turn of its own,
/// whose id follows from the first, so a repeated request finds all stored outcomes.
pub struct Expectation<T> {
    /// The first prompt, without its large parts.
    prompt: Prompt,
    pub(crate) checks: Vec<Check<T>>,
    /// True if the type is no object, so that the model writes it as the field `value`.
    is_wrapped: bool,
    corrections: u8,
    earlier: Option<Outcome>,
}

/// The consequence of an outcome.
pub enum Judged<T> {
    /// The result, with one outcome for all its turns.
    Final(Result<T, String>, Box<Outcome>),
    /// The prompt that asks for a correction.
    Again(Box<Prompt>),
}

// Servers want an object as the root of a schema.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "Answer")]
struct Wrapped<T> {
    value: T,
}

impl<T: JsonSchema + DeserializeOwned> Expectation<T> {
    /// Returns the expectation, and the prompt to send.
    pub fn new(mut prompt: Prompt) -> (Self, Prompt) {
        let schema = Some(schema_of::<T>()).filter(|it| it["type"] == "object");
        let is_wrapped = schema.is_none();
        prompt.schema = Some(schema.unwrap_or_else(schema_of::<Wrapped<T>>));
        let kept = Prompt { attachments: Vec::new(), history: Vec::new(), ..prompt.clone() };
        (
            Self { prompt: kept, checks: Vec::new(), is_wrapped, corrections: 0, earlier: None },
            prompt,
        )
    }

    /// Decides on the outcome of the last prompt.
    pub fn judge(&mut self, mut outcome: Outcome) -> Judged<T> {
        if let Some(earlier) = self.earlier.take() {
            outcome.spent += earlier.spent;
            outcome.usage += earlier.usage;
            outcome.cached += earlier.cached;
            outcome.sources = earlier.sources;
            outcome.unavailable.extend(earlier.unavailable);
            outcome.warnings =
                earlier.warnings.into_iter().chain(outcome.warnings).take(32).collect();
        }
        let checked = |answer| self.checks.iter().try_for_each(|it| it(&answer)).map(|()| answer);
        match self.read(&outcome.text).and_then(checked) {
            Err(why) if outcome.end == End::Answered && self.corrections < CORRECTIONS_MAX => {
                self.corrections += 1;
                let prompt = self.correction(&outcome, &why);
                self.earlier = Some(outcome);
                Judged::Again(Box::new(prompt))
            }
            result => Judged::Final(result, Box::new(outcome)),
        }
    }

    fn read(&self, text: &str) -> Result<T, String> {
        fn parse<T: DeserializeOwned>(json: &str) -> Result<T, String> {
            let mut reader = serde_json::Deserializer::from_str(json);
            let value =
                serde_path_to_error::deserialize(&mut reader).map_err(|why| why.to_string())?;
            reader.end().map(|()| value).map_err(|why| why.to_string())
        }
        let json = unfenced(text);
        if !self.is_wrapped {
            return parse(json);
        }
        parse::<Wrapped<T>>(json).map(|it| it.value).or_else(|why| parse(json).map_err(|_| why))
    }

    /// Returns a prompt that needs no session, because the kind may keep none. It can call no tool, so it pays nothing.
    fn correction(&self, outcome: &Outcome, why: &str) -> Prompt {
        let Prompt { id, text, budget, .. } = &self.prompt;
        let text = format!(
            "[Your answer cannot be used: {}]\nThe request was: {}\nYour answer was: {}\n\
             Correct the answer. Write JSON alone, and state only what has happened.",
            clip(why, 1024),
            clip(text, 2048),
            clip(&outcome.text, 16 << 10),
        );
        let id = if id.is_empty() {
            String::new()
        } else {
            format!("{}#{}", digest::plain(id), self.corrections)
        };
        let budget = budget.map(|it| it.less(outcome.spent));
        Prompt { id, text, budget, tool_choice: Some(ToolChoice::None), ..self.prompt.clone() }
    }
}

/// Returns the JSON of an answer. Models put it into a block of Markdown, also between sentences.
pub(crate) fn unfenced(text: &str) -> &str {
    let text = text.trim();
    let block = match Vec::from_iter(text.splitn(4, "```"))[..] {
        [_, block, _] if !text.starts_with(['{', '[', '"']) => block,
        _ => text.trim_matches('`'),
    };
    block.trim_start_matches("json")
}

/// Returns an answer with its outcome, or the error that holds the outcome.
///
/// # Errors
/// Returns [`AgentError::Unfit`] if the result is an error.
pub fn concluded<T>(
    result: Result<T, String>,
    outcome: Box<Outcome>,
) -> Result<(T, Outcome), AgentError> {
    match result {
        Ok(answer) => Ok((answer, *outcome)),
        Err(why) => Err(AgentError::Unfit { why, outcome }),
    }
}
