//! Rules, their conditions, and approvals.

use std::time::Duration;

use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

const SMALL: &str = r#"pay {"cents": 1}"#;
const LARGE: &str = r#"pay {"amount": 4000}"#;

#[tokio::test]
async fn a_policy_that_is_missing_empty_broken_panicking_or_for_another_kind_denies_with_its_reason()
 {
    let mut place = Place::new().await;
    std::fs::write(place.path("empty"), "").unwrap();
    std::fs::write(place.path("broken"), "[[rule]]\neffect = 'alow'").unwrap();
    let cases = [
        (Rules::from_file(place.path("missing")), "No such file"),
        (Rules::from_file(place.path("empty")), "is empty"),
        (Rules::from_file(place.path("broken")), "line 2"),
        (Ok(lenient().deny_if(|_: &Pay| panic!("a test"))), "has panicked"),
        (Ok(Rules::new().for_agent("other").allow::<Pay>()), "no rule for the agent kind `desk`"),
    ];
    for (policy, reason) in cases {
        has(
            say(&start(place.builder(obedient()).policy(policy), desk()).await.1, SMALL).await,
            reason,
        );
        place.restart().await;
    }
    let without = Agents::builder(&place.system, &place.services)
        .storage(place.storage.clone())
        .model(obedient());
    has(say(&start(without, desk()).await.1, SMALL).await, "no policy is set");
    assert!(place.paid().is_empty());
}

#[tokio::test]
async fn an_approval_is_for_one_call_one_policy_and_one_role() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    let mut turn = ada.begin(LARGE).await.unwrap();
    let first = approval(&mut turn).await;
    assert_eq!(
        (&first.arguments, ada.status().await.unwrap().state),
        (&json!({ "cents": 4000 }), State::Suspended)
    );
    agents
        .reload_policy(Ok(lenient().require(Action::Call, "p*", Condition::approval(Some("boss")))))
        .unwrap();
    first.grant("eve").await.unwrap();
    let (second, boss) = (approval(&mut turn).await, Approver::from("eve").role("boss"));
    assert_eq!(first.grant(boss.clone()).await, Err(AgentError::NoSuchApproval));
    has(second.grant("eve").await.unwrap_err(), "needs the role");
    assert!(place.paid().is_empty());
    second.grant(boss.clone()).await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().text, "paid 4000");

    let mut turn = ada.begin(LARGE).await.unwrap();
    approval(&mut turn).await.refuse(boss).await.unwrap();
    has(turn.outcome().await.unwrap().text, "has refused");
    let brief = Condition::Approval { role: None, within: Duration::from_millis(20) };
    agents.reload_policy(Ok(lenient().require(Action::Call, "pay", brief))).unwrap();
    has(say(&ada, LARGE).await, "decided in time");
    assert_eq!(place.paid(), [4000]);
}

#[tokio::test]
async fn after_private_and_untrusted_data_a_sending_tool_needs_approval() {
    let place = Place::new().await;
    let (_, ada) =
        start(place.builder(obedient()), desk().label("echo", UNTRUSTED).sending("pay")).await;
    assert_eq!(say(&ada, Prompt::new(SMALL).label(PRIVATE)).await, "paid 1");
    say(&ada, r#"echo {"text": "a web page", "times": 1}"#).await;
    has(&approval(&mut ada.begin(SMALL).await.unwrap()).await.reason, "private and untrusted");
}

#[tokio::test]
async fn conditions_from_toml_limit_redact_record_and_demand_a_sandbox() {
    let rules = r#"rule = [
        { effect = "allow", resource = "*" },
        { effect = "require", resource = "pay", conditions = [{ sandboxed = 1 }] },
        { effect = "require", resource = "echo", conditions = ["record_in_full", { redact = ["iban"] }] },
        { effect = "require", resource = "e*h*", conditions = [{ at_most = { calls = 2, per = "1h" } }] },
        { effect = "deny", resource = "*", label = "health" },
    ]"#;
    let place = Place::new().await;
    let (_, ada) =
        start(place.builder(obedient()).policy(Rules::from_toml(rules).unwrap()), desk()).await;
    let read = async |text| say(&ada, format!("echo {}", json!(echo(text, 1)))).await;
    assert_eq!(read(r#"[{"iban": 1, "town": 2}]"#).await, r#"[{"town":2}]"#);
    has(read("plain words").await, "withheld");
    has(String::from_utf8_lossy(&contents(&place.path("trail"))), "plain words");
    has(read("1").await, "at most 2");
    has(say(&ada, SMALL).await, "sandbox of tier 1");
    has(say(&ada, Prompt::new(SMALL).label("health")).await, "rule 5 denies");
}

#[tokio::test]
async fn a_restriction_with_a_misspelt_name_is_refused_at_the_start_and_at_a_reload() {
    let (place, approval) = (Place::new().await, || Condition::approval(None));
    let wrong = [
        (lenient().require(Action::Call, "pya", approval()), r#""pya", which is no resource"#),
        (lenient().deny_named(Action::Run, "pay"), r#"no resource of ["run"]"#),
        (lenient().for_agent("dsek").deny_if(|_: &Pay| true), r#"kind; there are ["desk"]"#),
    ];
    for (rules, reason) in wrong.clone() {
        let builder = place.builder(obedient()).policy(rules).agent(desk());
        has(builder.start().await.unwrap_err(), reason);
    }
    let right = lenient().deny_named(Action::Call, "later*").allow_named(Action::Call, "unused");
    let (agents, _) = start(place.builder(obedient()).policy(right), desk()).await;
    assert!(agents.health().problems.is_empty());
    for (rules, reason) in wrong {
        has(agents.reload_policy(Ok(rules)).unwrap_err(), reason);
    }
}

/// A policy that cannot list its restrictions.
struct Secretive;

impl Policy for Secretive {
    fn decide(&self, _: &PolicyRequest<'_>) -> Result<Decision, PolicyError> {
        Ok(Decision::Allow)
    }

    fn version(&self) -> String {
        "1".into()
    }

    fn restricted(&self) -> Vec<Subject> {
        panic!("a test")
    }
}

#[tokio::test]
async fn a_policy_that_panics_while_it_lists_its_restrictions_is_refused() {
    let place = Place::new().await;
    let builder = place.builder(obedient()).policy(Secretive).agent(desk());
    has(builder.start().await.unwrap_err(), "has panicked");
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    has(agents.reload_policy(Ok(Secretive)).unwrap_err(), "has panicked");
}

/// A source that has a problem, and only one of its tools.
struct Ailing;

impl ToolSource for Ailing {
    fn tools(&self) -> Vec<std::sync::Arc<Tool>> {
        vec![Tool::new("files.write", "", json!({})).into()]
    }

    fn call(&self, _: Permit) -> BoxFuture<'_, ToolResult> {
        unreachable!("no kind selects the tool")
    }

    fn problems(&self) -> Vec<String> {
        vec!["it is down".into()]
    }
}

#[tokio::test]
async fn while_a_source_has_a_problem_a_tool_may_be_missing_at_the_start_and_the_health_names_it() {
    let (place, deny) = (Place::new().await, |it| lenient().deny_named(Action::Call, it));
    let builder = |rules| place.builder(obedient()).tools(Ailing).policy(rules);
    let (kind, wrong) = (desk().tools("files.read_*"), lenient().deny_named(Action::Recall, "x"));
    has(builder(wrong).agent(kind.clone()).start().await.unwrap_err(), "no resource");
    let (agents, _) = start(builder(deny("files.remove")), kind).await;
    has(&agents.health().problems["tools"], "files.remove");
    has(agents.reload_policy(Ok(deny("pya"))).unwrap_err(), "pya");
    for known in ["files.remove", "files.write"] {
        agents.reload_policy(Ok(deny(known))).unwrap();
    }
}

#[tokio::test]
async fn forgetting_an_agent_cancels_its_turns_and_closes_its_approval() {
    let place = Place::new().await;
    let (_agents, ada) = start(place.builder(obedient()), desk()).await;
    let mut open = ada.begin(LARGE).await.unwrap();
    let (question, waiting) = (approval(&mut open).await, ada.begin(SMALL).await.unwrap());
    ada.forget().await.unwrap();
    for turn in [open, waiting] {
        assert_eq!(turn.outcome().await.unwrap().end, End::Cancelled);
    }
    assert!(question.grant("eve").await.is_err() && place.paid().is_empty());
}

#[tokio::test]
async fn a_decision_needs_a_name_and_is_on_disk_when_it_returns() {
    let place = Place::new().await;
    let (_agents, ada) = start(place.builder(obedient()), desk()).await;
    let mut turn = ada.begin(r#"pay {"cents": 4000}"#).await.unwrap();
    let question = approval(&mut turn).await;
    has(question.grant(" ").await.unwrap_err(), "needs a name");
    question.grant("manager").await.unwrap();
    has(std::fs::read_to_string(place.path(&format!("trail/{:020}.log", 0))).unwrap(), "manager");
}
