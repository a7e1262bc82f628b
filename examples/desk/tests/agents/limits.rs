//! Limits that outlast a turn: rates, days, places, and the age of sessions.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::sleep;
use umbel_agents::*;
use umbel_memory::DatabaseSessions;

use crate::support::*;

const PAY: &str = r#"pay {"cents": 1}"#;

/// The idempotent tool `box.run`, which takes a second and keeps something for each agent.
#[derive(Clone, Default)]
struct Boxes(Arc<Mutex<Vec<String>>>);

impl ToolSource for Boxes {
    fn tools(&self) -> Vec<Arc<Tool>> {
        let mut tool = Tool::new("box.run", "", json!({}));
        (tool.action, tool.is_idempotent) = (Action::Run, true);
        vec![Arc::new(tool)]
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        self.0.lock().push(permit.agent_id().into());
        Box::pin(async move {
            sleep(MINUTE / 60).await;
            Ok("ran".into())
        })
    }

    fn forget<'a>(&'a self, agent_id: &'a str) -> BoxFuture<'a, Result<(), String>> {
        self.0.lock().retain(|it| it != agent_id);
        Box::pin(async { Ok(()) })
    }
}

fn at_most(action: Action, calls: u16) -> Rules {
    lenient().require(action, "*", Condition::AtMost { calls, per: 60 * MINUTE })
}

#[tokio::test(start_paused = true)]
async fn at_most_survives_a_restart_and_counts_a_repeated_call_once() {
    let (mut place, boxes) = (Place::new().await, Boxes::default());
    let open = async |place: &Place| {
        let builder = place.builder(obedient()).policy(at_most(Action::Run, 3));
        start(builder.tools(boxes.clone()), desk().tools("*")).await.1
    };
    let (ada, prompt) = (open(&place).await, Prompt::new("box.run {}").id("1"));
    say(&ada, "box.run {}").await;
    ada.begin(prompt.clone()).await.unwrap().detach();
    until(async || boxes.0.lock().len() == 2).await;
    place.restart().await;
    let ada = open(&place).await;
    assert_eq!([say(&ada, prompt).await, say(&ada, "box.run {}").await], ["ran"; 2]);
    has(say(&ada, "box.run {}").await, "at most 3");
    assert_eq!(boxes.0.lock().len(), 4);
}

#[tokio::test]
async fn at_most_counts_all_tools_of_its_rule_together() {
    let place = Place::new().await;
    let (_, ada) = start(place.builder(obedient()).policy(at_most(Action::Call, 1)), desk()).await;
    say(&ada, r#"echo {"text": "a", "times": 1}"#).await;
    has(say(&ada, PAY).await, "at most 1");
}

#[tokio::test]
async fn nodes_that_share_their_sessions_share_at_most() {
    let places = [Place::new().await, Place::new().await];
    let store = DatabaseSessions::open(&places[0].database().await).await.unwrap();
    let pay = async |place: &Place, key| {
        let builder = place.builder(obedient()).policy(at_most(Action::Call, 5));
        let (agents, _) = start(builder.sessions(store.clone()), desk()).await;
        agents.get("desk", key).unwrap()
    };
    let (ada, bob) = (pay(&places[0], "ada").await, pay(&places[1], "bob").await);
    for _ in 0..4 {
        tokio::join!(say(&ada, PAY), say(&bob, PAY));
    }
    assert_eq!(places[0].paid().len() + places[1].paid().len(), 5);
}

#[tokio::test(start_paused = true)]
async fn forget_removes_the_sandbox_of_a_damaged_session() {
    let (mut place, boxes) = (Place::new().await, Boxes::default());
    let open = async |place: &Place| {
        start(place.builder(obedient()).tools(boxes.clone()), desk().tools("*")).await.1
    };
    assert_eq!(say(&open(&place).await, "box.run {}").await, "ran");
    place.restart().await;
    let file = place.path("sessions").join(trail::digest::plain("desk/ada"));
    std::fs::write(file, [7; 9000]).unwrap();
    open(&place).await.forget().await.unwrap();
    assert!(boxes.0.lock().is_empty() && contents(&place.path("sessions")).is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_misspelt_service_is_refused_at_the_start() {
    let (place, kind) = (Place::new().await, Agent::new("desk").tool::<Pay>("shpo"));
    has(place.builder(obedient()).agent(kind).start().await.unwrap_err(), "shpo");
}

#[tokio::test]
async fn a_misspelt_tool_under_a_wildcard_is_refused_at_the_start() {
    let (place, kind) = (Place::new().await, desk().tools("box.*").label("box.rnu", PRIVATE));
    let builder = place.builder(obedient()).tools(Boxes::default());
    has(builder.agent(kind).start().await.unwrap_err(), "box.rnu");
}
