//! A model for tests.

use std::sync::Arc;
use std::time::Duration;

use umbel_services::Method;

use super::{About, Answer, ChatMessage, Model, ModelError, ModelRequest, TextSink};
use crate::BoxFuture;

type Line = Arc<dyn Fn(&ModelRequest) -> Result<Answer, ModelError> + Send + Sync>;

/// A [`Model`] with prepared answers: `Script::new().calls(Refund { cents: 900 }).says("Done.")`.
///
/// A script has no state, so it survives crashes and serves many agents. It finds its line by counting
/// the answers since the last user message. The last line repeats.
#[derive(Clone, Default)]
#[must_use]
pub struct Script {
    lines: Vec<Line>,
    cases: Vec<(String, Script)>,
    delay: Duration,
    about: About,
}

impl Script {
    /// Creates a script without lines.
    pub fn new() -> Self {
        Self::default().limits(About { name: "script".into(), ..About::default() })
    }

    /// Adds a final answer.
    pub fn says(self, text: impl Into<String>) -> Self {
        self.answers(Answer::text(text))
    }

    /// Adds a call of a method.
    pub fn calls<M: Method>(self, request: M) -> Self {
        self.then(move |_| match serde_json::to_string(&request) {
            Ok(arguments) => Ok(Answer::call(M::NAME, arguments)),
            Err(why) => Err(ModelError::Unreadable(why.to_string())),
        })
    }

    /// Adds a final answer that repeats the last message, which is usually a tool's result.
    pub fn echoes(self) -> Self {
        self.then(|request| Ok(Answer::text(request.messages.last().map_or("", ChatMessage::text))))
    }

    /// Adds any answer.
    pub fn answers(self, answer: Answer) -> Self {
        self.then(move |_| Ok(answer.clone()))
    }

    /// Adds a line that is computed from the request.
    pub fn then(
        mut self,
        line: impl Fn(&ModelRequest) -> Result<Answer, ModelError> + Send + Sync + 'static,
    ) -> Self {
        self.lines.push(Arc::new(line));
        self
    }

    /// Uses the lines of another script if the last user message contains `words`.
    pub fn when(mut self, words: &str, script: Self) -> Self {
        self.cases.push((words.into(), script));
        self
    }

    /// Sets the time that each answer takes.
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Sets the limits and prices.
    pub fn limits(self, about: About) -> Self {
        Self { about, ..self }
    }

    fn answer(&self, request: &ModelRequest) -> Result<Answer, ModelError> {
        let last = request.messages.iter().rposition(|it| matches!(it, ChatMessage::User(_)));
        let turn = &request.messages[last.unwrap_or(0)..];
        let prompt = turn.first().map_or("", ChatMessage::text);
        if let Some((_, script)) = self.cases.iter().find(|(words, _)| prompt.contains(words)) {
            return script.answer(request);
        }
        let answered = turn.iter().filter(|it| matches!(it, ChatMessage::Assistant(_))).count();
        let line = self.lines.get(answered).or(self.lines.last());
        line.ok_or_else(|| ModelError::NotSent("the script has no line for this message".into()))?(
            request,
        )
    }
}

impl Model for Script {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async move {
            let answer = self.answer(request)?;
            if !self.delay.is_zero() {
                tokio::time::sleep(self.delay).await;
            }
            answer.text.split_inclusive(' ').for_each(text);
            Ok(answer)
        })
    }

    fn about(&self) -> About {
        self.about.clone()
    }
}
