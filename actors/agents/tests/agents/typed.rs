//! Answers of a type.

use schemars::JsonSchema;
use serde::Deserialize;
use umbel_agents::*;
use umbel_testkit::agents::*;

#[derive(Debug, PartialEq, Deserialize, JsonSchema)]
struct Receipt {
    paid_cents: u64,
}

const CORRECTION: &str = "cannot be used";

#[tokio::test]
async fn the_model_can_call_its_tools_and_only_a_correction_is_constrained() {
    let pays = |it: &ModelRequest| {
        has(it.messages[0].text(), "paid_cents");
        let invented = Answer::text(r#"{"paid_cents": 999}"#);
        Ok(if it.schema.is_some() { invented } else { Answer::call("pay", r#"{"cents": 5}"#) })
    };
    let corrects = Script::new().then(|it| {
        assert!(it.schema.is_some() && it.tool_choice == ToolChoice::None);
        Ok(Answer::text(r#"{"paid_cents": 5}"#))
    });
    let model = Script::new().when(CORRECTION, corrects).then(pays).says("I have paid.");
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), desk()).await;
    for _ in 0..2 {
        let receipt = ada.ask_for::<Receipt>(Prompt::new("go").id("x".repeat(128))).await;
        assert_eq!((receipt, place.paid()), (Ok(Receipt { paid_cents: 5 }), vec![5]));
    }
    assert_eq!(ada.transcript().await.unwrap().messages.len(), 6);
}

#[tokio::test]
async fn a_correction_pays_nothing_even_if_the_model_tries() {
    let (place, model) = (Place::new().await, Script::new().calls(Pay { cents: 5 }).says("Paid."));
    let (_, ada) = start(place.builder(model), desk()).await;
    let Err(AgentError::Unfit { outcome, .. }) = ada.ask_for::<Receipt>("go").await else {
        panic!("the answer fits")
    };
    assert_eq!((place.paid(), outcome.spent.calls), (vec![5], 1));
    let answers = ada.messages().await.unwrap();
    assert_eq!(answers.iter().filter(|it| it.text() == "Paid.").count(), 3);
}

#[tokio::test]
async fn the_model_reads_why_a_check_has_failed_and_the_caller_sees_one_end() {
    let model = Script::new()
        .when("at most 10", Script::new().says(r#"{"paid_cents": 10}"#))
        .when("paid_cents: invalid type", Script::new().says(r#"{"paid_cents": 11}"#))
        .says(r#"{"paid_cents": "five"}"#);
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), desk().single_turn()).await;
    let small = |it: &Receipt| if it.paid_cents > 10 { Err("at most 10".into()) } else { Ok(()) };
    let (mut turn, mut seen) =
        (ada.begin_for("go").await.unwrap().check(small).with_details(), Vec::new());
    let mut tokens = 0;
    while let Some(event) = turn.next().await {
        match event {
            Event::Retry => seen.push("retry"),
            Event::Ended(_) => seen.push("ended"),
            Event::Usage(usage) => tokens += usage.input + usage.output,
            _ => {}
        }
    }
    let (receipt, outcome) = turn.answer().await.unwrap();
    assert_eq!((receipt.paid_cents, seen), (10, vec!["retry", "retry", "ended"]));
    assert_eq!(outcome.spent.tokens, tokens);
}

#[tokio::test]
async fn a_list_is_requested_within_an_object_and_is_read_in_both_forms() {
    let model = Script::new().when("bare", Script::new().says("[5]")).then(|it| {
        assert_eq!(it.schema.as_ref().unwrap()["properties"]["value"]["type"], "array");
        Ok(Answer::text(r#"{"value": [5]}"#))
    });
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), Agent::new("desk")).await;
    for prompt in ["wrapped", "bare"] {
        assert_eq!(ada.ask_for::<Vec<u64>>(prompt).await, Ok(vec![5]));
    }
}

#[tokio::test]
async fn a_block_of_json_between_sentences_is_the_answer() {
    let model = Script::new().says("Here it is:\n```json\n{\"cents\": 7}\n```\nAnything else?");
    let place = Place::new().await;
    let (_, ada) = start(place.builder(model), Agent::new("desk")).await;
    assert_eq!(ada.ask_for::<Pay>("go").await.unwrap().cents, 7);
}
