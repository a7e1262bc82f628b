//! Delegation, messages between agents, and the order of model calls.

use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;
use umbel::models::ModelServer;
use umbel_agents::__private::Schedule;
use umbel_agents::*;
use umbel_testkit::agents::*;

async fn team(place: &Place, clerk: Script) -> (Agents, AgentRef) {
    let kind = Agent::new("clerk")
        .model("small")
        .tool::<Echo>("shop")
        .tool::<Pay>("shop")
        .label("pay", PRIVATE);
    start(
        place.builder(obedient()).named_model("small", clerk).agent(kind),
        desk().delegates_to("clerk").sends_to("clerk"),
    )
    .await
}

const TASK: &str = r#"ask_clerk {"task": "work"}"#;

#[tokio::test(start_paused = true)]
async fn when_a_tool_panics_and_a_model_fails_the_caller_learns_of_each() {
    let (place, clerk) = (
        Place::new().await,
        Script::new().calls(echo("panic", 1)).then(|_| Err(ModelError::NotSent("down".into()))),
    );
    let outcome = team(&place, clerk).await.1.ask(TASK).await.unwrap();
    has(&outcome.warnings[0], "panicked");
    has(&outcome.warnings[1], "clerk ended as ModelFailed");
}

#[tokio::test]
async fn a_delegate_shares_the_budget_and_delegation_ends_at_depth_3() {
    let mut place = Place::new().await;
    let outcome = team(&place, endless())
        .await
        .1
        .ask(Prompt::new(TASK).budget(Budget { calls: 6, ..Budget::default() }))
        .await
        .unwrap();
    assert_eq!(outcome.spent.calls, 6);
    has(outcome.text, "OutOfBudget(Calls)");
    place.restart().await;
    let model = Script::new().answers(Answer::call("ask_desk", r#"{"task": "you"}"#)).echoes();
    let (agents, ada) = start(place.builder(model), desk().delegates_to("desk")).await;
    has(say(&ada, "go").await, "already passed 3 agents");
    assert_eq!(agents.health().active, 4);
}

#[tokio::test]
async fn the_approval_of_a_delegate_reaches_the_caller_survives_a_restart_and_ends_with_the_turn() {
    let (mut place, clerk) =
        (Place::new().await, Script::new().calls(Pay { cents: 4000 }).echoes());
    let first = approval(
        &mut team(&place, clerk.clone()).await.1.begin(Prompt::new(TASK).id("1")).await.unwrap(),
    )
    .await;
    place.restart().await;
    let (agents, ada) = team(&place, clerk).await;
    agents.decide(&first.id, Verdict::Grant("eve".into())).await.unwrap();
    let outcome = ada.ask(Prompt::new(TASK).id("1")).await.unwrap();
    assert!(outcome.text == "paid 4000" && outcome.labels.contains(PRIVATE), "{outcome:?}");
    approval(&mut ada.begin(TASK).await.unwrap()).await;
    until(async || agents.approvals().is_empty()).await;
    assert_eq!(place.paid(), [4000]);
}

#[tokio::test]
async fn a_message_passes_the_gate_of_sender_and_receiver_and_is_untrusted() {
    let (place, send) =
        (Place::new().await, format!("send_to_clerk {}", json!({ "key": "bob", "text": "hello" })));
    let (agents, ada) = team(&place, Script::new().says("noted")).await;
    for action in [Action::Send, Action::Receive] {
        agents.reload_policy(Ok(lenient().deny_named(action, "*"))).unwrap();
        has(say(&ada, &send).await, "denied");
    }
    agents
        .reload_policy(Ok(lenient().require(
            Action::Receive,
            "desk",
            Condition::AtMost { calls: 1, per: 9 * MINUTE },
        )))
        .unwrap();
    assert_eq!(say(&ada, &send).await, "delivered");
    has(say(&ada, &send).await, "wait for");
    let bob = agents.get("clerk", "bob").unwrap();
    assert!(bob.ask("next").await.unwrap().labels.contains(UNTRUSTED));
    let messages = bob.messages().await.unwrap();
    assert_eq!((messages[0].text(), messages.len()), (r#"[from the agent "desk/ada"] "hello""#, 4));
}

#[tokio::test]
async fn an_urgent_turn_waits_only_for_the_current_step() {
    let (place, about) = (Place::new().await, About { calls_max: 1, ..About::default() });
    let server = ModelServer::start(obedient().delay(9 * MINUTE).limits(about)).await.unwrap();
    let builder = place
        .builder(server.client().silence_max(9 * MINUTE))
        .agent(Agent::new("alarm").priority(200));
    let (agents, ada) = start(builder, desk()).await;
    let is_asked = async |text: &str| {
        until(async || server.last_request()["messages"][0]["content"] == text).await
    };
    let first = ada.begin("first").await.unwrap();
    is_asked("first").await;
    for kind in ["desk", "alarm"] {
        agents.get(kind, "bob").unwrap().begin(kind).await.unwrap().detach();
    }
    until(async || agents.health().waiting_for_model == 2).await;
    drop(first);
    is_asked("alarm").await;
}

#[test]
fn each_allocation_chooses_its_places() {
    for (allocation, places) in [
        (Allocation::FirstFit, [0, 0, 1]),
        (Allocation::BestFit, [1, 0, 0]),
        (Allocation::Spread, [2, 2, 0]),
    ] {
        let mut schedule = Schedule::new(&[[2, 9, 0, 0], [9, 3, 0, 0], [3, 9, 0, 0]], allocation);
        assert_eq!(
            places
                .map(|_| schedule.request(Duration::ZERO, 0, ([1, 3, 0, 0], ())))
                .map(|_| schedule.grant().unwrap().2),
            places
        );
    }
}

proptest! {
    #[test]
    fn leases_keep_the_capacity_and_follow_priority_and_age(
        requests in prop::collection::vec((0..60_u64, 0..6_u8), 1..20),
    ) {
        let (mut schedule, mut levels) = (Schedule::new(&[[1; 4]], Allocation::FirstFit), Vec::new());
        for (at, priority) in &requests {
            schedule.request(Duration::from_secs(*at), *priority, ([1; 4], 10 * u64::from(*priority) + 60 - at));
        }
        while let Some((ticket, level, _)) = schedule.grant() {
            prop_assert!(schedule.grant().is_none());
            levels.push(level);
            schedule.release(ticket);
        }
        prop_assert!(levels.len() == requests.len() && levels.iter().rev().is_sorted());
    }
}
