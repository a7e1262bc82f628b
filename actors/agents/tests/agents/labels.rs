//! Labels that the policy and the data spell differently.

use umbel_agents::*;
use umbel_testkit::agents::*;

const PAY: &str = r#"pay {"cents": 1}"#;

fn denying(label: &str) -> Result<Rules, PolicyError> {
    let deny = format!("{{ effect = 'deny', resource = 'pay', label = '{label}' }}");
    Rules::from_toml(&format!("rule = [{{ effect = 'allow', resource = '*' }}, {deny}]"))
}

fn doubtful(agents: &Agents) -> Vec<String> {
    agents.health().doubtful_labels.into_keys().collect()
}

#[tokio::test]
async fn an_unknown_label_of_a_denial_is_reported_after_the_start_and_after_a_reload() {
    for wrong in ["helth", "HEALTH", "health ", "heal*", "medical", ""] {
        let place = Place::new().await;
        let builder = place.builder(obedient()).policy(denying(wrong));
        let (agents, _) = start(builder, desk().label("echo", "health")).await;
        has(&agents.health().doubtful_labels[wrong], "which no tool has");
        agents.reload_policy(denying("health")).unwrap();
        assert!(doubtful(&agents).is_empty());
        agents.reload_policy(denying(wrong)).unwrap();
        has(&agents.health().doubtful_labels[wrong], "which no tool has");
    }
}

#[tokio::test]
async fn an_undeclared_label_of_prompts_is_no_problem_and_is_doubtful_until_a_session_has_it() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()).policy(denying("health")), desk()).await;
    assert!(agents.health().problems.is_empty() && doubtful(&agents) == ["health"]);
    has(say(&ada, Prompt::new(PAY).label("health")).await, "denies");
    assert!(doubtful(&agents).is_empty());
    agents.reload_policy(denying("health")).unwrap();
    assert!(doubtful(&agents).is_empty());
}

#[tokio::test]
async fn with_declared_labels_a_misspelt_one_is_refused_and_the_former_policy_stays() {
    let place = Place::new().await;
    let builder = |label| place.builder(obedient()).policy(denying(label));
    has(builder("helth").labels([]).agent(desk()).start().await.unwrap_err(), "helth");
    let kind = desk().label("echo", "wealth");
    let undeclared = builder("health").labels(["health"]).agent(kind.clone());
    has(undeclared.start().await.unwrap_err(), "wealth");
    let (agents, ada) = start(builder("health").labels(["health", "wealth"]), kind).await;
    assert!(doubtful(&agents).is_empty());
    has(agents.reload_policy(denying("helth")).unwrap_err(), "helth");
    has(say(&ada, Prompt::new(PAY).label("health")).await, "denies");
}

#[tokio::test]
async fn labels_of_tools_and_prompts_that_resemble_a_restricted_one_are_reported_up_to_a_bound() {
    let place = Place::new().await;
    let kind = desk().label("echo", "level-1").label("echo", "Private");
    let (agents, ada) = start(place.builder(obedient()).policy(denying("level-1")), kind).await;
    say(&ada, Prompt::new(PAY).label("level_1").label("level-2").label("trusted")).await;
    assert_eq!(doubtful(&agents), ["Private", "level_1"]);
    for letter in ('一'..).take(70) {
        let agent = agents.get("desk", &letter.to_string()).unwrap();
        say(&agent, Prompt::new(PAY).label(&format!("private{letter}"))).await;
    }
    assert_eq!(doubtful(&agents).len(), 1 + 64);
}
