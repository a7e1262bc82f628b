//! The claims that hold for every provider.

mod conversations;
mod failures;
mod images;

use std::sync::Arc;

use serde_json::json;
use umbel_agents::*;

/// Runs each claim for each provider.
macro_rules! conformance {
    ($($file:ident::$claim:ident,)*) => {
        conformance!(chat Chat $($file::$claim)*);
        conformance!(anthropic Anthropic $($file::$claim)*);
        conformance!(gemini Gemini $($file::$claim)*);
        conformance!(responses Responses $($file::$claim)*);
    };
    ($module:ident $dialect:ident $($file:ident::$claim:ident)*) => {
        mod $module {
            $(#[tokio::test]
            async fn $claim() {
                super::$file::$claim::<crate::$module::$dialect>().await;
            })*
        }
    };
}

conformance! {
    conversations::text_is_streamed_and_the_usage_has_cached_and_reasoning_tokens,
    conversations::cached_tokens_are_counted_apart_streamed_or_not_and_across_restarts,
    conversations::signed_reasoning_goes_back_after_storage_and_new_ids,
    conversations::reasoning_in_the_first_stored_format_goes_back,
    conversations::a_turn_with_a_payment_is_answered_after_a_restart,
    conversations::a_disorderly_history_of_another_provider_is_accepted,
    conversations::odd_names_and_schemas_reach_the_model_and_its_calls_come_back,
    conversations::the_choice_the_limit_and_the_temperature_reach_the_server,
    conversations::the_schema_of_an_answer_is_sent_or_else_becomes_an_instruction,
    conversations::the_files_of_prompts_and_results_reach_the_model,
    failures::each_error_has_its_class_and_is_not_repeated,
    failures::each_end_of_an_answer_is_told_apart,
    failures::an_answer_beyond_the_bounds_is_unreadable,
    failures::reasoning_that_the_server_cannot_verify_is_left_out_once,
    failures::a_call_that_the_server_cannot_force_is_demanded_and_checked,
    failures::a_key_is_renewed_and_stays_secret_and_a_header_is_sent,
    images::a_refused_image_of_a_prompt_fails_only_its_own_turn,
    images::a_refused_image_of_a_result_fails_no_turn_and_hides_no_other_image,
    images::an_image_that_looks_like_an_outage_fails_only_its_own_turn,
}

pub(crate) fn hi() -> ModelRequest {
    let messages = vec![ChatMessage::System("You help.".into()), user("Hi")];
    ModelRequest { messages, output_tokens_max: 100, ..ModelRequest::default() }
}

pub(crate) fn with_tools(names: &[&str]) -> ModelRequest {
    let tools = names.iter().map(|it| Arc::new(Tool::new(it, "", json!({ "type": "object" }))));
    ModelRequest { tools: tools.collect(), ..hi() }
}

pub(crate) async fn ask(model: &impl Model, request: &ModelRequest) -> Result<Answer, ModelError> {
    model.call(request, &|_| {}).await
}

fn user(text: &str) -> ChatMessage {
    ChatMessage::User(text.into())
}

/// Adds an answer and its results, with new ids as the agent may give them.
pub(crate) fn add_step(request: &mut ModelRequest, mut answer: Answer) {
    let mut results = Vec::new();
    for (at, call) in answer.calls.iter_mut().enumerate() {
        call.id = format!("new.{}:{at}", request.messages.len());
        results.push(ChatMessage::Tool { id: call.id.clone(), text: format!("result {at}") });
    }
    request.messages.push(ChatMessage::Assistant(answer));
    request.messages.extend(results);
}
