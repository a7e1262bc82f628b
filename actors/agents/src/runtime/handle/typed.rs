//! The caller's side of a turn that ends with an answer of a type.

use std::fmt;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{AgentRef, Event, Turn};
use crate::decision::expectation::{Expectation, Judged, concluded};
use crate::{AgentError, Outcome, Prompt};

/// A [`Turn`] whose answer must be a `T`.
///
/// The model calls its tools first, and then writes JSON. If that is no `T`, or fails a [check](Self::check), the
/// model reads the reason and corrects it, up to two times. A correction is a turn that cannot call tools.
///
/// ```
/// use umbel::agents::{AgentError, AgentRef};
///
/// #[derive(serde::Deserialize, schemars::JsonSchema)]
/// struct Rating {
///     stars: u8,
/// }
///
/// async fn rate(agent: &AgentRef, review: &str) -> Result<u8, AgentError> {
///     let in_range = |it: &Rating| if it.stars <= 5 { Ok(()) } else { Err("give 0 to 5 stars".into()) };
///     let (rating, outcome) = agent.begin_for(review).await?.check(in_range).answer().await?;
///     println!("{} tokens", outcome.spent.tokens);
///     Ok(rating.stars)
/// }
/// ```
#[must_use = "dropping a turn cancels it"]
pub struct TypedTurn<T> {
    agent: AgentRef,
    expectation: Expectation<T>,
    stage: Stage<T>,
    has_details: bool,
}

enum Stage<T> {
    Running(Turn),
    /// A correction that has not begun. It stays here until it has, in case the caller drops a call of `next`.
    Due(Box<Prompt>),
    Ended(Box<Result<(T, Outcome), AgentError>>),
}

impl<T: JsonSchema + DeserializeOwned> TypedTurn<T> {
    pub(super) async fn begin(agent: &AgentRef, prompt: Prompt) -> Result<Self, AgentError> {
        let (expectation, prompt) = Expectation::new(prompt);
        let stage = Stage::Running(agent.begin(prompt).await?);
        Ok(Self { agent: agent.clone(), expectation, stage, has_details: false })
    }

    /// Adds a check of the answer. The model reads the text of an `Err`.
    pub fn check(
        mut self,
        check: impl Fn(&T) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        self.expectation.checks.push(Box::new(check));
        self
    }

    /// Adds the events for a user interface, as [`Turn::with_details`] does.
    pub fn with_details(self) -> Self {
        Self { has_details: true, ..self }
    }

    /// Returns the next event. [`Event::Retry`] precedes a correction, and only the last turn has an [`Event::Ended`].
    pub async fn next(&mut self) -> Option<Event> {
        loop {
            let event = match &mut self.stage {
                Stage::Running(turn) => turn.read(self.has_details).await,
                Stage::Due(prompt) => match self.agent.begin(Prompt::clone(prompt)).await {
                    Ok(turn) => {
                        self.stage = Stage::Running(turn);
                        continue;
                    }
                    Err(why) => return self.end(Event::Interrupted(why.to_string()), Err(why)),
                },
                Stage::Ended(_) => return None,
            };
            return match event.unwrap_or_else(|| Event::Interrupted("its actor has stopped".into()))
            {
                Event::Ended(outcome) => match self.expectation.judge(outcome) {
                    Judged::Again(prompt) => {
                        self.stage = Stage::Due(prompt);
                        Some(Event::Retry)
                    }
                    Judged::Final(result, outcome) => {
                        self.end(Event::Ended(Outcome::clone(&outcome)), concluded(result, outcome))
                    }
                },
                Event::Interrupted(why) => {
                    self.end(Event::Interrupted(why.clone()), Err(AgentError::Interrupted(why)))
                }
                other => Some(other),
            };
        }
    }

    /// Waits for the answer. The outcome sums up all turns.
    ///
    /// # Errors
    /// Returns [`AgentError::Unfit`] with the outcome if the last turn has ended without a valid answer. Returns
    /// the errors of [`Turn::outcome`], and those of [`AgentRef::begin`] for a correction.
    pub async fn answer(mut self) -> Result<(T, Outcome), AgentError> {
        loop {
            if let Stage::Ended(result) = self.stage {
                return *result;
            }
            self.next().await;
        }
    }

    fn end(&mut self, event: Event, result: Result<(T, Outcome), AgentError>) -> Option<Event> {
        self.stage = Stage::Ended(Box::new(result));
        Some(event)
    }
}

impl<T> fmt::Debug for TypedTurn<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedTurn").field(&self.agent.name).finish()
    }
}
