//! The validation of Cedar policies when they are loaded.

use umbel_connectors::cedar::Cedar;
use umbel_testkit::agents::*;

const SCHEMA: &str = "type Arguments = { cents: Long, rate?: decimal }; // of `pay`";
const POLICY: &str = r#"permit (principal == Agent::"desk", action, resource);
    forbid (principal, action == Action::"call", resource == Tool::"pay") when { context.arguments.cents > 9 };
    forbid (principal, action, resource) when { context.arguments has rate };
    forbid (principal, action, resource is Space)
    when { context.labels.contains(context.key) || context.resource == "x" || context.remaining.calls < 1 };"#;

fn load(place: &Place, policy: &str, schema: &str) -> Result<Cedar, umbel_agents::PolicyError> {
    std::fs::write(place.path("shop.cedar"), policy).unwrap();
    std::fs::write(place.path("shop.cedarschema"), schema).unwrap();
    Cedar::from_dir(place.path(""))
}

#[tokio::test]
async fn a_policy_that_contradicts_its_schema_is_refused_with_its_line() {
    let place = Place::new().await;
    let refusal = |policy: &str, schema: &str| load(&place, policy, schema).err().unwrap();
    for (right, wrong, line, reason) in [
        (".cents", ".cnts", 2, "did you mean `cents`"),
        ("> 9", "like \"9\"", 2, "expected String"),
        ("has rate", "has rat", 3, "impossible"),
        ("is Space", "is Spaces", 4, "Spaces"),
        (".labels", ".label", 5, "did you mean `labels`"),
        ("< 1", "<", 5, "unexpected token"),
    ] {
        let why = refusal(&POLICY.replace(right, wrong), SCHEMA);
        has(&why, &format!("shop.cedar: line {line}: "));
        has(&why, reason);
    }
    has(refusal(POLICY, ""), "Arguments");
    has(refusal(POLICY, "\ntype Arguments = { cents Long };"), "shop.cedarschema: line 2");

    let saved_on_windows = |text: &str| format!("\u{feff}{text}\n").replace('\n', "\r\n");
    let policy = load(&place, &saved_on_windows(POLICY), &saved_on_windows(SCHEMA)).unwrap();
    let (_, ada) = start(place.builder(obedient()).policy(policy), desk()).await;
    assert_eq!(say(&ada, r#"pay {"cents": 9}"#).await, "paid 9");
    has(say(&ada, r#"pay {"cents": 10}"#).await, "forbids it");
    std::fs::write(place.path("shpo.cedarschema"), SCHEMA).unwrap();
    has(refusal(POLICY, SCHEMA), "there is no shpo.cedar");
}

#[tokio::test]
async fn deep_nesting_is_refused_before_it_overflows_the_stack() {
    let place = Place::new().await;
    let policy = |depth| {
        let (open, close) = ("(".repeat(depth), ")".repeat(depth));
        format!("permit (principal, action, resource) when {{ {open}true{close} }};")
    };
    let schema =
        |depth| format!("type Arguments = {}Long{};", "{a:".repeat(depth), "}".repeat(depth));
    has(load(&place, &policy(2000), SCHEMA).err().unwrap(), "depth");
    has(load(&place, POLICY, &schema(33)).err().unwrap(), "more than 32");
    load(&place, &policy(29), &schema(32)).unwrap();
}

#[tokio::test]
async fn a_restriction_with_a_misspelt_name_is_refused_at_a_reload() {
    let place = Place::new().await;
    let (agents, _) = start(place.builder(obedient()), desk()).await;
    for (text, name) in [
        (r#"forbid (principal == Agent::"dsek", action, resource);"#, "dsek"),
        (r#"@approval permit (principal, action, resource in Tool::"pya");"#, "pya"),
        (r#"forbid (principal, action, resource == Tool::"desk");"#, "desk"),
        (r#"forbid (principal, action == Action::"run", resource == Tool::"pay");"#, "pay"),
    ] {
        has(agents.reload_policy(Cedar::from_text(text)).unwrap_err(), name);
    }
}

#[tokio::test]
async fn a_misspelt_label_is_refused_in_each_form_of_test() {
    let place = Place::new().await;
    let (agents, _) = start(place.builder(obedient()).labels(["health"]), desk()).await;
    for test in [
        r#"context.labels.contains("health") && context.key == "ada""#,
        r#"context["labels"].containsAny(["private", "health", context.key])"#,
        r#"if true then ["health"].containsAll(context.labels) else false"#,
        r#"context.labels == ["health"] || context.arguments.labels.contains("bug")"#,
        &format!(r#"{}context.labels.contains("health"){}"#, "[".repeat(25), "]".repeat(25)),
    ] {
        for (effect, clause) in [("forbid", "when"), ("permit", "unless")] {
            let right = format!("{effect} (principal, action, resource) {clause} {{ {test} }};");
            agents.reload_policy(Cedar::from_text(&right)).unwrap();
            let wrong = Cedar::from_text(&right.replace("health", "helth"));
            has(agents.reload_policy(wrong).unwrap_err(), r#"the label "helth""#);
        }
    }
}
