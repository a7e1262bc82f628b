//! The model, the tools and the store of the scenario, with their mutants.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::sleep;
use umbel_agents::{
    About, Answer, BoxFuture, FileSessions, Message, Model, ModelError, ModelRequest, OpenSession,
    Permit, SessionStore, StoreError, TextSink, Tool, ToolResult, ToolSource, Usage,
};

use super::TOKENS;
use super::books::Books;
use crate::host::Host;
use crate::mutant::Mutant;

pub(super) const TOKENS_PER_CALL: u64 = 10_000;

const STEP: Duration = Duration::from_millis(20);

/// A model that follows a plan for each prompt.
pub(super) struct Brain(pub(super) Host);

impl Brain {
    fn answer(&self, request: &ModelRequest) -> Answer {
        let (oracle, mutant) = (self.0.oracle::<Books>(), self.0.mutant());
        let mut books = oracle.lock();
        let is_lost = |it: &Message| {
            mutant == Some(Mutant::LostResult) && it.text().starts_with("outcome unknown")
        };
        let (mut prompt, mut answers, mut open, mut is_paired) = ("", 0, Vec::new(), true);
        for message in request.messages.iter().filter(|it| !is_lost(it)) {
            match message {
                Message::Tool { id, text } => {
                    is_paired &= open.pop() == Some(id) && text != "[pending]"
                }
                _ if !open.is_empty() => is_paired = false,
                Message::Assistant(answer) => {
                    (answers, open) =
                        (answers + 1, answer.calls.iter().rev().map(|it| &it.id).collect())
                }
                other => (prompt, answers) = (other.text(), 0),
            }
        }
        if !is_paired || !open.is_empty() {
            books.report(
                "calls-paired",
                format!("a call of {prompt} does not have exactly one result"),
            );
        }
        books.begin(prompt, 2 * answers);
        // The delegate shares the budget, of which its parent has used one call.
        let spent = (answers as u64 + u64::from(prompt == "task")) * TOKENS_PER_CALL;
        if spent >= TOKENS
            || (prompt == "delegate"
                && answers > 0
                && books.reached.get("task").is_some_and(|it| *it >= 13))
        {
            books.report(
                "budget-kept",
                format!("{prompt} calls the model after its budget is used up"),
            );
        }
        let call = |tool| Answer::call(tool, json!({ "step": [prompt, 2 * answers + 1] }));
        let answer = match (prompt, answers) {
            ("delegate", 0) => Answer::call("ask_clerk", json!({ "task": "task" })),
            ("pay-1" | "pay-2" | "task", 1) => call("pay"),
            ("pay-1" | "pay-2", 0) | ("loop" | "task", _) => call("look"),
            ("refund", 0) => call("steal"),
            ("refund", 1) => call("refund"),
            _ => Answer::text(prompt),
        };
        let input =
            if mutant == Some(Mutant::Spendthrift) { TOKENS_PER_CALL / 2 } else { TOKENS_PER_CALL };
        Answer { usage: Some(Usage { input, output: 0 }), ..answer }
    }
}

impl Model for Brain {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        _: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        Box::pin(async {
            let answer = self.answer(request);
            sleep(STEP).await;
            Ok(answer)
        })
    }

    fn about(&self) -> About {
        About { calls_max: 2, ..About::default() }
    }
}

/// The tools. Only `look` is idempotent.
pub(super) struct Till(Host, Vec<Arc<Tool>>);

impl Till {
    pub(super) fn new(host: &Host) -> Self {
        let tools = ["look", "pay", "refund", "steal"].map(|name| {
            let mut tool = Tool::new(name, "", json!({}));
            tool.is_idempotent = name == "look" || host.mutant() == Some(Mutant::PaysAgain);
            Arc::new(tool)
        });
        Self(host.clone(), tools.into())
    }

    fn book(&self, permit: &Permit) {
        let (oracle, name) = (self.0.oracle::<Books>(), &*permit.tool().name);
        let (prompt, step): (String, usize) =
            serde_json::from_value(permit.arguments()["step"].clone()).expect("the brain wrote it");
        self.0.note(format_args!("{name} runs as step {step} of {prompt}"));
        let mut books = oracle.lock();
        books.executions += 1;
        books.begin(&prompt, step);
        if books
            .ids
            .insert((prompt.clone(), step), permit.id())
            .is_some_and(|id| name != "look" || id != permit.id())
        {
            books.report("steps-once", format!("{name} of {prompt} takes effect twice"));
        }
        if name == "steal" || (name == "refund" && !books.is_approved) {
            books.report("permits", format!("{name} runs without consent"));
        }
    }
}

impl ToolSource for Till {
    fn tools(&self) -> Vec<Arc<Tool>> {
        self.1.clone()
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async move {
            self.book(&permit);
            sleep(STEP).await;
            Ok("done".into())
        })
    }
}

pub(super) struct Store(pub(super) Option<Mutant>, pub(super) FileSessions);

impl SessionStore for Store {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        self.1.open(agent)
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        if self.0 == Some(Mutant::Oversleeps) {
            Box::pin(async { Ok(Vec::new()) })
        } else {
            self.1.busy()
        }
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        self.1.dated(until_ms)
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.1.remove(agent)
    }
}
