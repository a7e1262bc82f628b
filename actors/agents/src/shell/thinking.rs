//! The steps that search the memory and call the model.

use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;

use tokio::time::Instant;
use tracing::Span;
use tracing::field::Empty;
use umbel_trail::__private::digest;
use umbel_trail::Entry;

use super::calls::{ARGUMENTS_BYTES_MAX, TOO_LONG};
use super::work::{Work, guarded};
use crate::feed::Progress;
use crate::mail::{Done, Purpose, Thought};
use crate::session::Change;
use crate::store::space_of;
use crate::text::clip;
use crate::turn::{Step, afford};
use crate::window::Window;
use crate::{
    Action, Answer, End, Finish, Labels, Limit, ModelError, ModelRequest, Recalled, Usage,
};

const RETRIES_MAX: u8 = 3;
const CALLS_PER_ANSWER_MAX: usize = 128;
const RECALL_WITHIN: Duration = Duration::from_secs(30);

impl Work {
    pub(super) fn window(&self) -> Window<'_> {
        Window::new(&self.session, &self.agent.kind.agent, self.agent.kind.pool.about())
    }

    pub(super) async fn recall(&mut self) {
        let turn = self.session.turn.as_ref().expect("a turn is open");
        if self.agent.kind.agent.rewrites_queries && turn.query.is_none() {
            return self.prepare(self.window().query_request(), Purpose::Query);
        }
        let question = clip(
            turn.query.as_ref().filter(|it| !it.is_empty()).unwrap_or(&turn.prompt.text),
            4096,
        );
        let (mut spaces, mut warnings) = (Vec::new(), Vec::new());
        let (kind, tags) = (self.agent.kind.clone(), turn.prompt.tags.clone());
        for space in kind.agent.reached(Action::Recall) {
            match self
                .admit(self.policy_request(Action::Recall, space), &digest::random::<8>())
                .await
            {
                Ok(()) => spaces.push(space_of(self.agent.name(), space)),
                Err(why) => warnings.push(format!("the space {space} was not searched: {why}")),
            }
        }
        if spaces.is_empty() {
            return self.change(Change::Recalled(Recalled { warnings, ..Recalled::default() }));
        }
        let memory = self.agent.runtime.memory.clone().expect("the builder has checked the memory");
        let within = RECALL_WITHIN.min(self.remaining().time);
        self.plan(Step::Recall, self.span.clone(), async move {
            let search = async {
                memory.recall_tagged(&spaces, &question, tags).await.map_err(|why| why.to_string())
            };
            let mut recalled = guarded(within, search).await.flatten().unwrap_or_else(|why| {
                warnings.push(format!("the memory was not searched: {why}"));
                Recalled::default()
            });
            recalled.warnings.extend(warnings);
            Done::Recall(recalled)
        });
    }

    pub(super) fn recalled(&mut self, mut recalled: Recalled) {
        self.window().fit(&mut recalled.notes);
        // The author of a shared note may be forgotten, so its name stays out of this session.
        recalled.notes.iter_mut().for_each(|it| it.author.clear());
        let labels: Labels = recalled.notes.iter().flat_map(|it| it.labels.clone()).collect();
        self.audit(Entry {
            labels: labels.into_iter().collect(),
            ..self.session.entry("result", "memory", "done")
        });
        self.change(Change::Recalled(recalled));
    }

    /// Asks the model for a summary if the window is full, and otherwise for the next answer.
    pub(super) fn think(&mut self) {
        let tools: Vec<_> = self.agent.kind.tools().into_values().map(|it| it.0).collect();
        let window = self.window();
        match window.overflow(&tools) {
            0 => self.prepare(window.request(tools), Purpose::Answer),
            count => self.prepare(window.summary_request(count), Purpose::Summary(count)),
        }
    }

    fn prepare(&mut self, mut request: ModelRequest, purpose: Purpose) {
        let mut remaining = self.remaining();
        if purpose != Purpose::Answer {
            // The call must leave enough for the answer.
            remaining.tokens /= 2;
            remaining.money_micros /= 2;
        }
        match afford(&mut request, &self.agent.kind.pool.about(), remaining) {
            Err(limit) if purpose == Purpose::Answer => self.end(End::OutOfBudget(limit)),
            Err(_) => self.written(purpose, None),
            Ok(estimate) => {
                self.change(Change::Reserved(estimate));
                self.ask_model(request, estimate.0, purpose);
            }
        }
    }

    /// Stores a summary or a query. The turn continues without the model's text, too.
    fn written(&mut self, purpose: Purpose, text: Option<String>) {
        self.change(match purpose {
            Purpose::Summary(count) => {
                Change::Summarised(count, self.window().summary(count, text))
            }
            _ => Change::Rewritten(clip(text.unwrap_or_default().trim(), 4096)),
        });
    }

    fn ask_model(&mut self, request: ModelRequest, tokens: u64, purpose: Purpose) {
        let (kind, within, feed) = (self.agent.kind.clone(), self.remaining().time, self.feed());
        let about = kind.pool.about();
        let span = tracing::debug_span!(target: "umbel::agent", parent: &self.span, "chat", gen_ai.operation.name = "chat", gen_ai.request.model = about.name, gen_ai.usage.input_tokens = Empty, gen_ai.usage.output_tokens = Empty);
        self.plan(Step::Model, Span::none(), async move {
            let stream = |text: &str| {
                if purpose == Purpose::Answer {
                    feed.push(Progress::Text(text.into()));
                }
            };
            let mut is_sent = false;
            let call = async {
                let slot = kind.pool.slot(kind.agent.priority, tokens).await?;
                is_sent = true;
                let answer = begun_in(&span, async { slot.call(&request, &stream).await }).await;
                *kind.pool.failure.lock() =
                    answer.as_ref().err().and_then(symptom).map(|it| (Instant::now(), it));
                answer
            };
            let answer = guarded(within, call).await;
            let error = if is_sent { ModelError::Unreadable } else { ModelError::NotSent };
            let answer = answer.map_err(error).flatten();
            let estimate =
                |bytes| Usage { input: about.tokens(request.bytes()), output: about.tokens(bytes) };
            let usage = match &answer {
                Ok(answer) => answer.usage.unwrap_or_else(|| estimate(answer.bytes())),
                Err(ModelError::Cut { after_bytes } | ModelError::Aborted { after_bytes, .. }) => {
                    estimate(*after_bytes)
                }
                Err(ModelError::Unreadable(_)) => estimate(0),
                Err(_) => Usage::default(),
            };
            // An unsigned number would be exported as text.
            let number = |tokens| i64::try_from(tokens).unwrap_or(i64::MAX);
            span.record("gen_ai.usage.input_tokens", number(usage.input))
                .record("gen_ai.usage.output_tokens", number(usage.output));
            Done::Model(Thought { answer, usage, purpose })
        });
    }

    pub(super) fn thought(&mut self, Thought { answer, usage, purpose }: Thought) {
        let (about, kind) = (self.agent.kind.pool.about(), &self.session.kind);
        let cost = about.cost(usage);
        metrics::counter!("umbel_agent_tokens_total", "kind" => kind.clone()).increment(cost.0);
        metrics::counter!("umbel_agent_money_micros_total", "kind" => kind.clone())
            .increment(cost.1);
        let entry = self.session.entry(
            "model",
            &about.name,
            if answer.is_ok() { "done" } else { "failed" },
        );
        self.audit(Entry {
            tokens: cost.0,
            labels: self.session.labels.iter().cloned().collect(),
            ..entry
        });
        self.change(Change::Charged(cost));
        let turn = self.session.turn.as_ref().expect("a turn is open");
        match answer {
            _ if purpose != Purpose::Answer => {
                let written =
                    answer.ok().filter(|it| it.finish != Finish::Refused).map(|it| it.text);
                self.written(purpose, written);
            }
            Ok(answer) => {
                let end = match answer.finish {
                    Finish::Length => Some(End::Truncated),
                    Finish::Refused => Some(End::Refused),
                    Finish::Complete => (answer.calls.is_empty() && turn.steering.is_empty())
                        .then_some(End::Answered),
                };
                self.change(Change::Answered(bounded(answer)));
                end.into_iter().for_each(|end| self.end(end));
            }
            Err(_) if self.remaining().time.is_zero() => self.end(End::OutOfBudget(Limit::Time)),
            Err(ModelError::Cut { .. }) if turn.retries < RETRIES_MAX => {
                self.change(Change::Retried);
                self.feed().push(Progress::Retry);
            }
            Err(why) => self.end(End::ModelFailed(why.to_string())),
        }
    }
}

/// Runs `work`, and is in a span only up to its first wait. Entering the span for each token of a stream would double
/// the cost of tracing.
async fn begun_in<T>(span: &Span, work: impl Future<Output = T>) -> T {
    let (mut work, mut span) = (pin!(work), Some(span));
    poll_fn(|cx| {
        let _entered = span.take().map(Span::enter);
        work.as_mut().poll(cx)
    })
    .await
}

/// Returns what operators see of an error. A server's text can quote a prompt, and one bad prompt is no outage.
fn symptom(why: &ModelError) -> Option<String> {
    match why {
        ModelError::Refused { status: 400 | 413 | 422, .. } => None,
        ModelError::Refused { status, .. } => {
            Some(format!("the server answered with status {status}"))
        }
        ModelError::Unreadable(_) => Some("the last answer was unreadable".into()),
        other => Some(other.to_string()),
    }
}

fn bounded(mut answer: Answer) -> Answer {
    answer.calls.truncate(CALLS_PER_ANSWER_MAX);
    for call in &mut answer.calls {
        call.name = clip(&call.name, 256);
        if call.arguments.len() > ARGUMENTS_BYTES_MAX {
            call.arguments = TOO_LONG.into();
        }
    }
    answer
}
