//! The steps that call the model.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use tokio::time::Instant;
use tracing::Span;
use tracing::field::Empty;

use super::work::{Work, guarded, mark_failed};
use crate::decision::retry::Prospect;
use crate::decision::turn::{Step, afford};
use crate::decision::window::Window;
use crate::model::pool::Pool;
use crate::runtime::feed::Progress;
use crate::runtime::mail::{Done, Purpose, Thought};
use crate::session::{Change, Omission, StoredAnswer};
use crate::shell::arguments::bounded;
use crate::text::clip;
use crate::trail::Entry;
use crate::{About, Answer, End, Finish, Limit, ModelError, ModelRequest, Usage};

impl Work {
    pub(super) fn window(&self) -> Window<'_> {
        self.window_of(self.agent.kind.model())
    }

    fn window_of(&self, pool: &Pool) -> Window<'_> {
        let about = pool.about();
        let window_tokens =
            about.window_tokens.min(self.setbacks.window_tokens.unwrap_or(u64::MAX));
        let mut window =
            Window::new(&self.session, &self.agent.kind.agent, About { window_tokens, ..about });
        window.omission = self.setbacks.omission;
        window
    }

    /// Asks the model for a summary if the window is full, and otherwise for the next answer.
    pub(super) fn think(&mut self) {
        let tools: Vec<_> = self.tools().into_values().map(|it| it.0).collect();
        self.prepare(|window| match window.overflow(&tools) {
            0 => (window.request(tools), Purpose::Answer),
            count => (window.summary_request(count), Purpose::Summary(count)),
        });
    }

    /// Plans the call that `ask` makes for the window of the current model.
    pub(super) fn prepare(&mut self, ask: impl FnOnce(&Window<'_>) -> (ModelRequest, Purpose)) {
        let pool = self.agent.kind.model().clone();
        let (window, mut remaining) = (self.window_of(&pool), self.remaining());
        let (mut request, purpose) = ask(&window);
        window.leave_room(&mut request);
        let about = window.about;
        // A turn that has the kind's whole budget can afford what any later turn can.
        let budget = self.agent.kind.agent.budget;
        let is_whole =
            (remaining.tokens, remaining.money_micros) == (budget.tokens, budget.money_micros);
        if purpose != Purpose::Answer {
            // The call must leave enough for the answer.
            remaining.tokens /= 2;
            remaining.money_micros /= 2;
        }
        match afford(&mut request, &about, remaining) {
            Ok(estimate) => {
                self.change(Change::Reserved(estimate));
                self.ask_model((pool, about), request, (estimate.0, purpose));
            }
            Err(_) if purpose == Purpose::Query || (purpose != Purpose::Answer && is_whole) => {
                self.written(purpose, Err("the budget does not cover it".into()));
            }
            Err(limit) => self.end(End::OutOfBudget(limit)),
        }
    }

    /// Stores a summary or a query, or a substitute for one that no later turn would get either.
    fn written(&mut self, purpose: Purpose, text: Result<String, String>) {
        let Purpose::Summary(count) = purpose else {
            return self.change(Change::Rewritten(clip(text.unwrap_or_default().trim(), 4096)));
        };
        if let Err(why) = &text {
            self.change(Change::warning(format!(
                "excerpts replace the summary of the older messages: {why}"
            )));
        }
        if self.agent.kind.agent.keeps_transcript {
            self.change(Change::Archived(count));
        }
        self.change(Change::Summarised(count, self.window().summary(count, text.ok())));
    }

    fn ask_model(
        &mut self,
        (pool, about): (Arc<Pool>, About),
        request: ModelRequest,
        (tokens, purpose): (u64, Purpose),
    ) {
        let (priority, within, feed) =
            (self.agent.kind.agent.priority, self.remaining().time, self.feed());
        let fallback = self.agent.kind.fallback.clone().filter(|it| !Arc::ptr_eq(it, &pool));
        let span = tracing::debug_span!(
            target: "umbel::agent", parent: &self.span, "chat",
            otel.name = format_args!("chat {}", about.name), otel.kind = "client", otel.status_code = Empty,
            error.type = Empty, gen_ai.operation.name = "chat", gen_ai.provider.name = Empty,
            gen_ai.request.model = about.name, gen_ai.usage.input_tokens = Empty, gen_ai.usage.output_tokens = Empty,
        );
        self.plan(Step::Model, Span::none(), async move {
            let stream = |text: &str| {
                if purpose == Purpose::Answer {
                    feed.push(Progress::Text(text.into()));
                }
            };
            let mut is_sent = false;
            let call = async {
                let since = Instant::now();
                let slot = pool.slot(priority, tokens).await?;
                is_sent = true;
                span.record("gen_ai.provider.name", slot.model.provider());
                let patience = within.saturating_sub(since.elapsed()) / 2;
                begun_in(&span, slot.call(&request, &stream, (patience, fallback.as_deref()))).await
            };
            let answer = guarded(within, call).await;
            let error = if is_sent { ModelError::Unreadable } else { ModelError::NotSent };
            let answer = answer.map_err(error).flatten();
            let input = about.tokens(request.bytes());
            let estimate = |bytes| Usage { input, output: about.tokens(bytes) };
            let usage = match &answer {
                Ok(answer) => answer.usage.unwrap_or_else(|| estimate(answer.bytes())),
                Err(why) => {
                    mark_failed(&span, why.name());
                    why.output_bytes().map(estimate).unwrap_or_default()
                }
            };
            // An unsigned number would be exported as text.
            let number = |tokens| i64::try_from(tokens).unwrap_or(i64::MAX);
            span.record("gen_ai.usage.input_tokens", number(usage.input))
                .record("gen_ai.usage.output_tokens", number(usage.output));
            let call_tokens = input.saturating_add(request.output_tokens_max);
            Done::Model(Thought { answer, usage, purpose, about, call_tokens })
        });
    }

    pub(super) fn thought(&mut self, thought: Thought) {
        let Thought { answer, usage, purpose, about, call_tokens } = thought;
        let (cost, kind) = (about.cost(usage), &self.session.kind);
        metrics::counter!("umbel_agent_tokens_total", "kind" => kind.clone()).increment(cost.0);
        metrics::counter!("umbel_agent_money_micros_total", "kind" => kind.clone())
            .increment(cost.1);
        let decision = if answer.is_ok() { "done" } else { "failed" };
        self.audit(Entry {
            tokens: cost.0,
            labels: self.session.labels.iter().cloned().collect(),
            ..self.session.entry("model", &about.name, decision)
        });
        self.change(Change::Charged(cost));
        let answer = match answer {
            Ok(answer) => Answer { usage: Some(usage), ..answer },
            Err(why) => return self.failed(why, purpose, (about.window_tokens, call_tokens)),
        };
        let cached = answer.cached();
        for (cache, tokens) in [("read", cached.read), ("written", cached.written)] {
            metrics::counter!("umbel_agent_cached_tokens_total", "kind" => self.session.kind.clone(), "cache" => cache).increment(tokens);
        }
        let is_empty = answer.calls.is_empty() && answer.text.trim().is_empty();
        if is_empty && answer.finish == Finish::Complete && self.setbacks.was_empty() {
            return;
        }
        self.setbacks.answered();
        match purpose {
            Purpose::Answer => self.answered(answer, is_empty),
            _ if answer.finish == Finish::Refused || answer.text.trim().is_empty() => {
                self.written(purpose, Err("the model has written none".into()));
            }
            _ => self.written(purpose, Ok(answer.text)),
        }
    }

    fn answered(&mut self, answer: Answer, is_empty: bool) {
        let turn = self.session.turn.as_ref().expect("a turn is open");
        let end = match answer.finish {
            Finish::Length => Some(End::Truncated),
            Finish::Refused => Some(End::Refused),
            Finish::Complete => {
                (answer.calls.is_empty() && turn.steering.is_empty()).then_some(End::Answered)
            }
        };
        if is_empty && end == Some(End::Answered) {
            self.change(Change::warning("the model has given three empty answers"));
        }
        let reasoning = Some(answer.reasoning.clone()).filter(|it| !it.is_empty());
        let mut events = Vec::from_iter(reasoning.map(Progress::Reasoning));
        events.extend(answer.usage.map(Progress::Usage));
        let mut stored = StoredAnswer::from(bounded(answer));
        stored.refused = self.session.without_files(self.setbacks.omission);
        // The session now knows the refused files, so the files of later results can reach the model.
        self.setbacks.omission = self.setbacks.omission.min(Omission::Failed);
        self.change(Change::Answered(stored));
        events
            .extend(self.session.calls().iter().map(|it| Progress::ToolCalled(it.request.clone())));
        events.into_iter().for_each(|it| self.report_event(it));
        end.into_iter().for_each(|end| self.end(end));
    }

    /// Leaves more out of the next requests, up to `most`. Returns false if there is nothing more to leave out.
    fn omit_more(&mut self, most: Omission) -> bool {
        let next = self.session.next_omission(self.setbacks.omission);
        let Some(omission) = next.filter(|it| *it <= most) else { return false };
        self.setbacks.omission = omission;
        self.change(Change::warning(omission.warning()));
        true
    }

    /// Repeats a call that has failed, or ends the turn. The conversation stays as it is.
    fn failed(
        &mut self,
        why: ModelError,
        purpose: Purpose,
        (window_tokens, call_tokens): (u64, u64),
    ) {
        let remaining = self.remaining().time;
        if remaining.is_zero() {
            return self.end(End::OutOfBudget(Limit::Time));
        }
        // Only the request for an answer has files.
        let most = if purpose == Purpose::Answer { Omission::Files } else { Omission::Failed };
        if why.blames_content() && self.omit_more(most) {
            return;
        }
        // Some servers report a broken file like an outage. Each server gets its attempt first.
        let persists =
            why.is_internal() && self.setbacks.failures as usize > self.agent.kind.servers();
        if persists {
            self.omit_more(Omission::AbandonedFiles);
        }
        let kind = &self.agent.kind;
        let (servers, is_up) = (kind.servers(), kind.model().is_up());
        let random = self.agent.runtime.system.random();
        let prospect = Prospect { servers, is_up, window_tokens, call_tokens, remaining, random };
        let Some(wait) = self.setbacks.failed(&why, &prospect) else {
            if why.names_image() && self.omit_more(most) {
                if purpose == Purpose::Answer && why.output_bytes().is_some() {
                    self.feed().push(Progress::Retry);
                }
                return;
            }
            // The prompt can stand for a query. A server that refuses the text of a summary would do so in every turn.
            if purpose == Purpose::Query || (purpose != Purpose::Answer && why.blames_content()) {
                self.setbacks.answered();
                return self.written(purpose, Err(why.to_string()));
            }
            return self.end(End::ModelFailed(why.to_string()));
        };
        if purpose == Purpose::Answer && why.output_bytes().is_some() {
            self.feed().push(Progress::Retry);
        }
        if let Some(why) = why.symptom() {
            tracing::warn!(target: "umbel::agent", kind = self.session.kind, why, ?wait, "a call of the model is repeated");
            self.feed().push(Progress::ModelUnavailable(why, wait));
        }
        if !wait.is_zero() {
            self.plan(Step::Pause, Span::none(), async move {
                tokio::time::sleep(wait).await;
                Done::Paused
            });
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
