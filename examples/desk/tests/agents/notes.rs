//! Working notes, and the queries for long-term notes.

use serde_json::json;
use umbel_agents::*;
use umbel_memory::Memory;

use crate::support::*;

#[tokio::test]
async fn a_working_note_outlasts_summaries_and_a_restart_but_not_its_turn() {
    let note = |text: &str| Answer::call("note", json!({ "name": "plan", "text": text }));
    let model = Script::new().when("user:", Script::new().says("user: asked")).then(move |it| {
        Ok(match it.messages.last().unwrap().text() {
            "go" => note(&"x".repeat(900)),
            text if text.contains("may have 800 bytes") => note("oolong"),
            "paid 4000" => Answer::text("done"),
            _ if format!("{:?}", it.messages).contains("noted") => {
                Answer::call("echo", json!(echo("y", 900 + it.messages.len())))
            }
            _ => Answer::call("pay", r#"{"cents": 4000}"#),
        })
    });
    let model = model.limits(About { window_tokens: 1000, ..About::default() });
    let mut place = Place::new().await;
    let (_, ada) = start(place.builder(model.clone()), desk().takes_notes()).await;
    approval(&mut ada.begin(Prompt::new("go").id("1")).await.unwrap()).await;
    place.restart().await;
    let (_, ada) = start(place.builder(model), desk().takes_notes()).await;
    assert_eq!(
        ada.messages().await.unwrap()[1].text(),
        "[Your working notes]\n{\"plan\": \"oolong\"}"
    );
    ada.cancel().await.unwrap();
    assert!(!format!("{:?}", ada.messages().await).contains("oolong"));
}

#[tokio::test]
async fn the_model_rewrites_the_query_and_the_prompt_serves_when_it_fails() {
    let mut place = Place::new().await;
    let memory = Memory::open(&place.database().await).await.unwrap();
    memory.add(&["kettle", "cups"].map(|it| Note::new("shop", it, it))).await.unwrap();
    for (writer, source) in [(Script::new().says("kettle"), "kettle"), (Script::new(), "cups")] {
        let builder = place.builder(obedient().when("user: cups", writer)).memory(memory.clone());
        let (_, ada) = start(builder, desk().recalls("shop").rewrites_queries()).await;
        let mut turn = ada.begin("cups").await.unwrap();
        assert!(matches!(turn.next().await, Some(Event::Text(text)) if text == "cups"));
        assert_eq!(turn.outcome().await.unwrap().sources, [source]);
        place.restart().await;
    }
}

#[tokio::test]
async fn notes_that_are_older_than_memory_keep_are_removed() {
    let (place, mut config) = (Place::new().await, AgentsConfig::default());
    let memory = Memory::open(&place.database().await).await.unwrap();
    memory.add(&[Note::new("shop", "list", "cups")]).await.unwrap();
    config.memory_keep = Some(std::time::Duration::ZERO);
    start(place.builder(obedient()).memory(memory.clone()).config(config), desk()).await;
    until(async || memory.recall(&["shop".into()], "cups").await.unwrap().notes.is_empty()).await;
}

#[tokio::test]
async fn a_turn_with_a_tag_finds_the_note_of_such_a_turn_behind_many_better_ones() {
    let place = Place::new().await;
    let memory = Memory::open(&place.database().await).await.unwrap();
    let others = (0..30).map(|at| Note::new("shop", &at.to_string(), "tea"));
    memory.add(&Vec::from_iter(others)).await.unwrap();
    let (_, ada) =
        start(place.builder(obedient()).memory(memory), desk().recalls("shop").remembers("shop"))
            .await;
    say(&ada, Prompt::new(r#"remember_shop {"text": "the tea was paid late"}"#).tag("billing"))
        .await;
    assert_eq!(
        ada.ask(Prompt::new("tea").tag("billing")).await.unwrap().sources,
        ["a note of desk"]
    );
}
