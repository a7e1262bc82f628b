//! The record of what really happened. No crash affects it.

use std::collections::{BTreeMap, BTreeSet};

use umbel_agents::trail::Query;
use umbel_agents::{Agents, End, FileSessions, Limit, Prompt, SessionStore};
use umbel_services::RequestId;
use umbel_sims::Host;

use super::PROMPTS;

pub(super) const INVARIANTS: [&str; 10] = [
    "steps-once",
    "permits",
    "budget-kept",
    "calls-paired",
    "turns-end",
    "outages-pass",
    "tools-awaited",
    "cancel-holds",
    "limit-kept",
    "news-handled",
];

#[derive(Default)]
pub(super) struct Books {
    pub(super) accepted: BTreeSet<&'static str>,
    /// The publications for which no error was reported.
    pub(super) published: BTreeSet<&'static str>,
    pub(super) is_approved: bool,
    pub(super) is_cancelled: bool,
    pub(super) is_closed: bool,
    pub(super) executions: usize,
    pub(super) gifts: u16,
    pub(super) model_calls: u64,
    pub(super) aborts: u64,
    /// The id of each executed tool, by prompt and step.
    pub(super) ids: BTreeMap<(String, usize), RequestId>,
    /// The latest step of each prompt. Even steps are the model's.
    pub(super) reached: BTreeMap<String, usize>,
    violations: BTreeMap<&'static str, String>,
}

impl Books {
    pub(super) fn report(&mut self, invariant: &'static str, what: String) {
        self.violations.entry(invariant).or_insert(what);
    }

    pub(super) fn holds(&self, invariant: &str) -> Result<(), String> {
        self.violations.get(invariant).cloned().map_or(Ok(()), Err)
    }

    /// Notes the beginning of a step. It proves that all earlier steps of the prompt have finished.
    pub(super) fn begin(&mut self, prompt: &str, step: usize) {
        if self.reached.insert(prompt.into(), step).is_some_and(|before| before > step) {
            self.report("steps-once", format!("the finished step {step} of {prompt} runs again"));
        }
        if prompt == "cancel" && self.is_cancelled {
            self.report("cancel-holds", format!("step {step} begins after the cancellation"));
        }
    }
}

/// Checks the outcomes and the trail. Returns `None` while an agent has work; it wakes none before.
pub(super) async fn close(host: &Host, agents: &Agents) -> Option<()> {
    let (books, busy) =
        (host.oracle::<Books>(), FileSessions::new(host.storage()).await.ok()?.busy().await.ok()?);
    if busy.iter().any(|it| !it.contains('~')) {
        return None;
    }
    for (key, id) in PROMPTS {
        let outcome = agents.get("desk", key).ok()?.ask(Prompt::new("lost").id(id)).await.ok()?;
        host.note(format_args!(
            "{id} has ended as {:?} after {} tokens",
            outcome.end, outcome.spent.tokens
        ));
        let is_endless = ["loop", "delegate", "cancel"].contains(&id);
        match outcome.end {
            End::Answered if outcome.text == id => {}
            End::OutOfBudget(Limit::Tokens) if is_endless => {}
            End::Cancelled if id == "cancel" => {}
            End::ModelFailed(why) => books.lock().report("outages-pass", format!("{id}: {why}")),
            _ => books.lock().report("turns-end", format!("{id} has the outcome {outcome:?}")),
        }
    }
    let calls = agents
        .trail()
        .reader()
        .find(&Query { action: Some("call".into()), ..Query::default() })
        .await;
    let permits = calls.map(|all| {
        all.iter().filter(|it| ["allowed", "approved"].contains(&&*it.entry.decision)).count()
    });
    let mut books = books.lock();
    let executions = books.executions;
    if !permits.as_ref().is_ok_and(|it| *it >= executions) {
        books.report(
            "permits",
            format!("{executions} tools ran, but the permits in the trail are {permits:?}"),
        );
    }
    // The subscriber pays in step 1, and answers in step 2.
    if let Some(lost) =
        books.published.iter().find(|it| books.reached.get(**it) != Some(&2)).copied()
    {
        books.report("news-handled", format!("{lost} was published, but has not been handled"));
    }
    books.is_closed = true;
    Some(())
}
