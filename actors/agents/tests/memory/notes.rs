//! Agents that remember and recall notes.

use umbel_agents::memory::Memory;
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::sqlite;

#[tokio::test]
async fn the_model_rewrites_the_query_and_the_prompt_serves_when_it_fails() {
    let mut place = Place::new().await;
    let memory = Memory::open(&sqlite(&place).await).await.unwrap();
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
    let memory = Memory::open(&sqlite(&place).await).await.unwrap();
    memory.add(&[Note::new("shop", "list", "cups")]).await.unwrap();
    config.memory_keep = Some(std::time::Duration::ZERO);
    start(place.builder(obedient()).memory(memory.clone()).config(config), desk()).await;
    until(async || memory.recall(&["shop".into()], "cups").await.unwrap().notes.is_empty()).await;
}

#[tokio::test]
async fn a_turn_with_a_tag_finds_the_note_of_such_a_turn_behind_many_better_ones() {
    let place = Place::new().await;
    let memory = Memory::open(&sqlite(&place).await).await.unwrap();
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

#[tokio::test]
async fn an_agent_recalls_only_its_own_and_its_allowed_spaces_and_takes_on_their_labels() {
    let place = Place::new().await;
    let memory = Memory::open(&sqlite(&place).await).await.unwrap();
    memory
        .add(&[
            Note { labels: [PRIVATE.into()].into(), ..Note::new("open", "list", "tea") },
            Note::new("closed", "vault", "tea"),
        ])
        .await
        .unwrap();
    let builder = place
        .builder(obedient())
        .memory(memory)
        .policy(lenient().deny_named(Action::Recall, "closed"));
    let (agents, ada) = start(
        builder,
        desk().remembers(OWN_SPACE).recalls(OWN_SPACE).recalls("open").recalls("closed"),
    )
    .await;
    say(&ada, r#"remember_own {"text": "likes tea"}"#).await;
    assert_eq!(ada.ask("tea").await.unwrap().sources, ["list", "a note of desk"]);
    let other = agents.get("desk", "bob").unwrap().ask("tea").await.unwrap();
    assert!(other.sources == ["list"] && other.labels.contains(PRIVATE));
    has(&other.warnings[0], "closed was not searched");
}
