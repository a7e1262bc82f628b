//! The requests that the agents of a module get from other nodes.

use serde_json::{Value, json};
use umbel_actors::codec;
use umbel_agents::{AgentError, Answer, CachedTokens, Outcome, Prompt, Script};
use umbel_testkit::agents::*;

#[tokio::test]
async fn the_relayed_requests_of_version_1_are_served_and_an_unknown_one_is_refused() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()), desk()).await;
    say(&ada, Prompt::new("hello").id("1")).await;
    let mut answers = Vec::new();
    for request in serde_json::from_str::<Vec<Value>>(include_str!("relay-1.json")).unwrap() {
        answers.push(ada.serve_relayed(request).await.unwrap());
    }
    assert_eq!(answers[1][0][0], json!({ "Text": "hello" }));
    assert_eq!(answers[2][0][0]["Ended"]["text"], "hello");
    assert_eq!(answers[3][0][0], "Retry");
    assert_eq!(ada.serve_relayed(json!({ "Steer": "x" })).await, Err(AgentError::NoTurn));
    assert!(matches!(ada.serve_relayed(json!("Later")).await, Err(AgentError::Denied(_))));
}

#[tokio::test]
async fn an_outcome_has_its_cached_tokens_in_json_and_in_a_remote_message() {
    for cached in [CachedTokens::default(), CachedTokens::new(2, 1)] {
        let place = Place::new().await;
        let model = Script::new().answers(Answer::text("Hi").with_cached(cached));
        let mut it = start(place.builder(model), desk()).await.1.ask("hello").await.unwrap();
        let mut json = json!(it);
        assert_eq!(serde_json::from_value::<Outcome>(json.clone()).unwrap().cached, cached);

        let mut bytes = Vec::new();
        codec::encode_message(&it, &mut bytes, 4096).unwrap();
        assert_eq!(codec::decode_message::<Outcome>(&bytes, codec::Limits::default()).unwrap(), it);

        it.cached = CachedTokens::default();
        json.as_object_mut().unwrap().remove("cached");
        assert_eq!(serde_json::from_value::<Outcome>(json).unwrap(), it);
    }
}
