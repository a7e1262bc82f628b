//! The model of the scenario. It follows a plan for each prompt, and checks each request.

use serde_json::json;
use umbel_agents::{Answer, ChatMessage, ModelRequest, Usage};
use umbel_sims::Host;

use super::books::Books;
use super::parts::AWAY;
use super::{TOKENS, TOKENS_PER_CALL};
use crate::mutant::{HasMutant, Mutant};

/// Returns the next step of the request's last prompt.
pub(super) fn answer(host: &Host, request: &ModelRequest) -> Answer {
    if request.tools.is_empty() {
        return Answer::text("summary");
    }
    let (oracle, mutant) = (host.oracle::<Books>(), host.mutant());
    let mut books = oracle.lock();
    let is_lost = |it: &ChatMessage| {
        mutant == Some(Mutant::LostResult) && it.text().starts_with("outcome unknown")
    };
    let (mut prompt, mut answers, mut open, mut is_paired) = ("", 0, Vec::new(), true);
    for message in request.messages.iter().filter(|it| !is_lost(it)) {
        match message {
            ChatMessage::Tool { id, text } => {
                is_paired &= open.pop() == Some(id) && text != "[pending]";
                if text.contains(AWAY) {
                    books.report(
                        "tools-awaited",
                        format!("{prompt} goes on without its tool: {text}"),
                    );
                }
                if text == "published" {
                    books.published.insert("news");
                }
            }
            _ if !open.is_empty() => is_paired = false,
            ChatMessage::Assistant(answer) => {
                (answers, open) =
                    (answers + 1, answer.calls.iter().rev().map(|it| &it.id).collect())
            }
            other => (prompt, answers) = (last_word(other.text()), 0),
        }
    }
    if !is_paired || !open.is_empty() {
        books
            .report("calls-paired", format!("a call of {prompt} does not have exactly one result"));
    }
    books.begin(prompt, 2 * answers);
    // The delegate shares the budget, of which its parent has used one call.
    let spent = (answers as u64 + u64::from(prompt == "task")) * TOKENS_PER_CALL;
    if spent >= TOKENS
        || (prompt == "delegate"
            && answers > 0
            && books.reached.get("task").is_some_and(|it| *it >= 13))
    {
        books
            .report("budget-kept", format!("{prompt} calls the model after its budget is used up"));
    }
    let input =
        if mutant == Some(Mutant::Spendthrift) { TOKENS_PER_CALL / 2 } else { TOKENS_PER_CALL };
    Answer { usage: Some(Usage { input, output: 0 }), ..plan(prompt, answers) }
}

fn plan(prompt: &str, answers: usize) -> Answer {
    let call = |tool| Answer::call(tool, json!({ "step": [prompt, 2 * answers + 1] }));
    match (prompt, answers) {
        ("delegate", 0) => Answer::call("ask_clerk", json!({ "task": "task" })),
        ("publish", 0) => Answer::call("publish_news", json!({ "text": "news" })),
        ("pay-1" | "pay-2" | "task", 1) | ("news" | "alert", 0) | ("cancel", _) => call("pay"),
        ("gifts-1" | "gifts-2", 0 | 2 | 4) => call("gift"),
        ("pay-1" | "pay-2", 0) | ("gifts-1" | "gifts-2", 1 | 3) | ("loop" | "task", _) => {
            call("look")
        }
        ("refund", 0) => call("steal"),
        ("refund", 1) => call("refund"),
        _ => Answer::text(prompt),
    }
}

/// Returns a prompt without its padding, and a publication without its sender and its quotes.
fn last_word(text: &str) -> &str {
    text.rsplit(' ').next().unwrap_or_default().trim_matches('"')
}
