//! The requests that the agents of a module get from other nodes.

use serde_json::{Value, json};
use umbel_actors::codec;
use umbel_agents::{
    AgentError, Answer, CachedTokens, End, Limit, Outcome, Prompt, Script, Spent, Usage,
};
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

#[test]
fn the_bytes_of_an_outcome_of_release_0_1_keep_their_meaning() {
    let (spent, usage) = (Spent { tokens: 9, ..Spent::default() }, Usage { input: 7, output: 2 });
    let warnings = vec!["the turn went on without the unavailable tool pay"];
    for end in [
        End::Answered,
        End::Truncated,
        End::Refused,
        End::OutOfBudget(Limit::Calls),
        End::Looping,
        End::Cancelled,
        End::ModelFailed("no".into()),
    ] {
        let fields = ("Hi", &end, spent, usage, vec!["tea.md"], vec!["private"], &warnings);
        let mut old = Vec::new();
        codec::encode(&fields, &mut old, 4096).unwrap();
        let it = codec::decode_message::<Outcome>(&old, codec::Limits::default()).unwrap();
        assert_eq!((&*it.text, &it.end, it.spent, it.usage), ("Hi", &end, spent, usage));
        assert!(it.sources == ["tea.md"] && it.labels.contains("private"));
        assert_eq!(it.unavailable_tools(), ["pay"].into());

        let mut new = Vec::new();
        codec::encode(&it, &mut new, 4096).unwrap();
        assert_eq!(codec::decode::<Outcome>(&new, codec::Limits::default()).unwrap(), it);
    }
}
