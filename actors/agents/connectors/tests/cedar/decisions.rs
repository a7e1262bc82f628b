//! The decisions of Cedar policies, alone and for running agents.

use serde_json::{Value, json};
use umbel_agents::*;
use umbel_connectors::cedar::Cedar;
use umbel_testkit::agents::*;

const SMALL: &str = r#"pay {"cents": 1}"#;
const LARGE: &str = r#"pay {"amount": 4000}"#;

#[tokio::test]
async fn policies_are_parsed_when_they_are_loaded_and_never_for_a_decision() {
    let place = Place::new().await;
    let write = |text| std::fs::write(place.path("shop.cedar"), text).unwrap();
    write("permit (principal, action, resource);");
    let (agents, ada) =
        start(place.builder(obedient()).policy(Cedar::from_dir(place.path(""))), desk()).await;
    write("broken");
    assert_eq!(say(&ada, SMALL).await, "paid 1");
    has(agents.reload_policy(Cedar::from_dir(place.path(""))).unwrap_err(), "shop.cedar");
    has(&place.system.views()[0].1.troubles()[0].evidence, "shop.cedar");
    assert_eq!(say(&ada, SMALL).await, "paid 1");
    write(
        "permit (principal, action, resource); forbid (principal, action, resource) when { context.arguments.cents > 9 };",
    );
    agents.reload_policy(Cedar::from_dir(place.path(""))).unwrap();
    has(say(&ada, LARGE).await, "forbids it");
    assert!(!agents.health().problems.contains_key("policy"));
}

#[test]
fn cedar_applies_the_conditions_of_all_permits_and_denies_on_an_error() {
    let text = r#"permit (principal == Agent::"desk", action == Action::"call", resource);
        @approval("boss") permit (principal, action, resource == Tool::"pay") when { context.arguments.cents > 9 };
        forbid (principal, action, resource == Tool::"tip") when { context.arguments.rate.greaterThan(decimal("0.5")) };"#;
    let (cedar, labels) = (Cedar::from_text(text).unwrap(), &Labels::new());
    let decide = |resource, arguments: Value| {
        cedar.decide(&PolicyRequest {
            kind: "desk",
            key: "ada",
            action: Action::Call,
            resource,
            arguments: &arguments,
            remaining: Budget::default(),
            labels,
        })
    };
    assert_eq!(decide("pay", json!({ "cents": 9, "note": null })), Ok(Decision::Allow));
    assert_eq!(
        decide("pay", json!({ "cents": 10 })),
        Ok(Decision::AllowWith(vec![Condition::approval(Some("boss"))]))
    );
    has(decide("pay", json!({ "cents": "10" })).unwrap_err(), "cannot be evaluated");
    assert_eq!(decide("tip", json!({ "rate": 0.25 })), Ok(Decision::Allow));
    assert!(matches!(decide("tip", json!({ "rate": 0.75 })), Ok(Decision::Deny { .. })));
    has(decide("tip", json!({ "rate": 0.50001 })).unwrap_err(), "`rate`");
    for (right, wrong) in [("@approval", "@aproval"), ("\"call\"", "\"cal\""), ("Tool::", "Tol::")]
    {
        has(Cedar::from_text(&text.replace(right, wrong)).err().unwrap(), wrong);
    }
}

#[tokio::test]
async fn cedar_names_topics_and_counts_all_resources_of_a_policy_together() {
    let text = r#"@at_most("1/3600s") permit (principal, action, resource);
        forbid (principal, action, resource == Topic::"news");"#;
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk().publishes("news")).await;
    let load = |text: &str| agents.reload_policy(Cedar::from_text(text));
    has(load(text).unwrap_err(), "needs an @id");
    load(&format!(r#"@id("all") {text}"#)).unwrap();
    has(say(&ada, r#"publish_news {"text": "tea"}"#).await, "forbids it");
    assert_eq!(say(&ada, r#"pay {"cents": 1}"#).await, "paid 1");
    has(say(&ada, r#"echo {"text": "a", "times": 1}"#).await, "at most 1");
}
