//! Summaries and working notes, when a conversation outgrows the model's window.

use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

#[tokio::test]
async fn a_long_conversation_is_summarised_by_the_model_or_else_by_excerpts() {
    let refuses =
        Script::new().then(|_| Err(ModelError::Refused { status: 400, text: "filtered".into() }));
    for (summariser, summary) in
        [(Script::new().says("all about tea"), "all about tea"), (refuses, "user: tea")]
    {
        let (place, about) =
            (Place::new().await, About { window_tokens: 1000, ..About::default() });
        let model = Script::new()
            .when("user:", summariser)
            .then(|it| Ok(Answer::text(it.bytes().to_string())))
            .limits(about);
        let (_, ada) = start(place.builder(model), desk()).await;
        for _ in 0..30 {
            assert!(say(&ada, "tea ".repeat(100)).await.parse::<usize>().unwrap() < 4000);
        }
        has(ada.messages().await.unwrap()[0].text(), summary);
    }
}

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
