//! Limits that outlast a turn: rates, days, places, and the age of sessions.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::{Instant, sleep};
use umbel_actors::{Clock, System};
use umbel_agents::__private::digest;
use umbel_agents::*;
use umbel_testkit::agents::*;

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
            Ok(permit.place().unwrap_or("ran").into())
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
async fn at_most_counts_only_the_calls_to_which_its_rule_applies() {
    let (place, most) = (Place::new().await, |calls| Condition::AtMost { calls, per: 60 * MINUTE });
    let rules = lenient().require(Action::Call, "pay", most(9));
    let rules = rules.require_if(most(1), |it: &Pay| it.cents > 1);
    let (_, ada) = start(place.builder(obedient()).policy(rules), desk()).await;
    for cents in [1, 2, 3, 1] {
        say(&ada, format!(r#"pay {{"cents": {cents}}}"#)).await;
    }
    assert_eq!(place.paid(), [1, 2, 1]);
}

#[tokio::test]
async fn two_closures_with_equal_limits_have_a_count_each() {
    let (place, once) = (Place::new().await, Condition::AtMost { calls: 1, per: 60 * MINUTE });
    let rules = lenient().require_if(once.clone(), |it: &Pay| it.cents > 9);
    let rules = rules.require_if(once, |it: &Pay| it.cents <= 9);
    let (_, ada) = start(place.builder(obedient()).policy(rules), desk()).await;
    for cents in [10, 11, 1, 2] {
        say(&ada, format!(r#"pay {{"cents": {cents}}}"#)).await;
    }
    assert_eq!(place.paid(), [10, 1]);
}

#[tokio::test]
async fn a_closure_keeps_its_count_when_another_rule_is_inserted_before_it() {
    let mut place = Place::new().await;
    for rules in [lenient(), lenient().deny_if(|it: &Pay| it.cents > 9)] {
        let once = Condition::AtMost { calls: 1, per: 60 * MINUTE };
        let rules = rules.require_if(once, |it: &Pay| it.cents > 0);
        say(&start(place.builder(obedient()).policy(rules), desk()).await.1, PAY).await;
        place.restart().await;
    }
    assert_eq!(place.paid(), [1]);
}

#[tokio::test(start_paused = true)]
async fn an_action_under_two_limits_leaves_each_window_at_its_own_time() {
    let (mut place, calendar) = (Place::new().await, Calendar::default());
    calendar.restart(&mut place).await;
    let rules = at_most(Action::Call, 1);
    let rules = rules.require(Action::Call, "pay", Condition::AtMost { calls: 2, per: DAY });
    let (_, ada) = start(place.builder(obedient()).policy(rules), desk().keep(0)).await;
    for (hours, answer) in
        [(0, "paid"), (0, "at most 1"), (1, "paid"), (2, "at most 2"), (24, "paid")]
    {
        *calendar.0.lock() = hours * 60 * MINUTE;
        has(say(&ada, PAY).await, answer);
    }
}

#[tokio::test(start_paused = true)]
async fn forget_removes_the_sandbox_of_a_damaged_session() {
    let (mut place, boxes) = (Place::new().await, Boxes::default());
    let open = async |place: &Place| {
        start(place.builder(obedient()).tools(boxes.clone()), desk().tools("*")).await.1
    };
    assert_eq!(say(&open(&place).await, "box.run {}").await, "ran");
    place.restart().await;
    has(
        String::from_utf8_lossy(&contents(&place.path("sessions"))),
        &format!("umbel-agent-id 1\n{}", boxes.0.lock()[0]),
    );
    let file = place.path("sessions").join(digest::plain("desk/ada"));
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

const DAY: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug, Default)]
struct Calendar(Arc<Mutex<Duration>>);

impl Clock for Calendar {
    fn now(&self) -> Duration {
        DAY + *self.0.lock()
    }
}

impl Calendar {
    async fn restart(&self, place: &mut Place) {
        place.restart().await;
        place.system = System::builder("agents").clock(self.clone()).start();
    }
}

#[tokio::test(start_paused = true)]
async fn at_most_allows_more_in_each_window_and_its_journal_stays_small() {
    let (mut place, calendar) = (Place::new().await, Calendar::default());
    calendar.restart(&mut place).await;
    let store = FileSessions::new(place.storage.clone()).await.unwrap();
    let format_1 = r#"umbel-tally 1
        [{"counter":["call *",{"secs":3600,"nanos":0}],"id":"7","until":{"secs":86409,"nanos":0}}]"#;
    store.open("~tally/desk").await.unwrap().0.append(vec![format_1.into()]).await.unwrap();
    let (_, ada) =
        start(place.builder(obedient()).policy(at_most(Action::Call, 1)), desk().keep(0)).await;
    has(say(&ada, PAY).await, "wait for 9s");
    for _ in 0..70 {
        *calendar.0.lock() += 60 * MINUTE;
        assert_eq!(say(&ada, PAY).await, "paid 1");
    }
    assert!(store.open("~tally/desk").await.unwrap().1.len() < 10);
}

#[tokio::test(start_paused = true)]
async fn an_agent_that_has_spent_its_day_is_suspended_until_the_next_one_despite_a_restart() {
    let all = Budget::UNLIMITED;
    for daily in [Budget { calls: 1, ..all }, Budget { tokens: 1500, ..all }] {
        let (mut place, calendar) = (Place::new().await, Calendar::default());
        let usage = Some(Usage { input: 1000, output: 0 });
        let model =
            Script::new().answers(Answer { usage, ..Answer::call("pay", &PAY[4..]) }).echoes();
        calendar.restart(&mut place).await;
        let (_, ada) = start(place.builder(model.clone()), desk().daily(daily)).await;
        say(&ada, "first").await;
        ada.begin(Prompt::new("second").id("2")).await.unwrap().detach();
        until(async || ada.status().await.unwrap().is_day_spent).await;
        calendar.restart(&mut place).await;
        let (_, ada) = start(place.builder(model), desk().daily(daily)).await;
        let turn = ada.join("2").await.unwrap();
        assert_eq!((ada.status().await.unwrap().state, place.paid()), (State::Suspended, vec![1]));
        *calendar.0.lock() += DAY;
        assert_eq!(turn.outcome().await.unwrap().text, "paid 1");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_calls_or_tokens_of_a_minute_wait_for_the_next() {
    for (calls_per_minute, tokens_per_minute) in [(Some(2), None), (None, Some(2100))] {
        let about = About { calls_per_minute, tokens_per_minute, ..About::default() };
        let answer = Answer { usage: Some(Usage { input: 1000, output: 0 }), ..Answer::text("so") };
        let (place, model) = (Place::new().await, Script::new().answers(answer).limits(about));
        let ((_, ada), since) = (start(place.builder(model), desk()).await, Instant::now());
        for minute in [0, 0, 1, 1, 2] {
            say(&ada, "go").await;
            assert_eq!(since.elapsed().as_secs(), 60 * minute);
        }
        if tokens_per_minute.is_some() {
            has(format!("{:?}", ada.ask("x".repeat(9000)).await), "exceed `tokens_per_minute`");
            say(&ada, "go").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_never_got_its_lease_costs_nothing() {
    let about = About { calls_per_minute: Some(1), ..About::default() };
    let (place, model) = (Place::new().await, Script::new().says("so").limits(about));
    let kind = desk().budget(Budget { time: MINUTE / 2, ..Budget::default() });
    let (_, ada) = start(place.builder(model), kind).await;
    say(&ada, "go").await;
    let outcome = ada.ask("go").await.unwrap();
    assert_eq!((outcome.end, outcome.spent.tokens), (End::OutOfBudget(Limit::Time), 0));
}

#[tokio::test(start_paused = true)]
async fn a_tool_call_waits_for_a_place_that_has_all_its_resources() {
    let size = |memory_mb, cpu_millis| Resources { memory_mb, cpu_millis, ..Resources::default() };
    let (place, kind) = (Place::new().await, |needs| desk().tools("*").needs("box.*", needs));
    let builder = || {
        let builder = place.builder(obedient()).tools(Boxes::default());
        builder
            .place("slow", size(9000, 100))
            .place("a", size(700, 9000))
            .place("b", size(9000, 500))
    };
    has(builder().agent(kind(size(800, 800))).start().await.unwrap_err(), "no place");
    let ((agents, _), since) = (start(builder(), kind(size(500, 500))).await, Instant::now());
    let run = async |key| {
        let place = say(&agents.get("desk", key).unwrap(), "box.run {}").await;
        format!("{place}{}", since.elapsed().as_secs())
    };
    let mut ended = futures_util::future::join_all(["1", "2", "3", "4"].map(run)).await;
    ended.sort();
    assert_eq!(ended, ["a1", "a2", "b1", "b2"]);
}

#[tokio::test(start_paused = true)]
async fn an_old_session_is_removed_after_a_restart_unless_it_has_work_or_was_used_since() {
    let (mut place, calendar) = (Place::new().await, Calendar::default());
    let kind = desk().expire_after(10 * MINUTE).delegates_to("desk");
    calendar.restart(&mut place).await;
    let (agents, _) = start(place.builder(obedient()), kind.clone()).await;
    let [_, used, busy] = &["old", "used", "busy"].map(|key| agents.get("desk", key).unwrap());
    for key in ["old", "used", "busy"] {
        say(&agents.get("desk", key).unwrap(), format!(r#"ask_desk {{"task": "{key}word"}}"#))
            .await;
    }
    sleep(MINUTE / 10).await;
    let stored =
        |place: &Place| String::from_utf8_lossy(&contents(&place.path("sessions"))).into_owned();
    has(stored(&place), "umbel-date 1\n86400000 desk/old");
    busy.begin(r#"pay {"cents": 4000}"#).await.unwrap().detach();
    *calendar.0.lock() += 9 * MINUTE;
    say(used, "again").await;
    calendar.restart(&mut place).await;
    start(place.builder(obedient()), kind).await;
    sleep(MINUTE / 10).await;
    has(stored(&place), "oldword");
    *calendar.0.lock() += MINUTE;
    sleep(MINUTE).await;
    let kept =
        ["oldword", "desk/old", "usedword", "busyword"].map(|it| stored(&place).contains(it));
    assert_eq!(kept, [false, false, true, true]);
}

#[tokio::test(start_paused = true)]
async fn variables_override_the_file_and_those_of_kubernetes_are_ignored() {
    let (mut place, calendar) = (Place::new().await, Calendar::default());
    calendar.restart(&mut place).await;
    let file = place.path("agents.toml").display().to_string();
    std::fs::write(&file, "other = 1\n[agents]\nactive_max = 5\nidle_after = '1m'").unwrap();
    let read = |all: &[(&str, &str)]| {
        AgentsConfig::from_variables(
            all.iter().map(|it| (format!("UMBEL_AGENTS_{}", it.0), it.1.into())),
        )
    };
    assert_eq!(read(&[]).unwrap().active_max, 10_000);
    has(read(&[("ACTIVE_MAKS", "1")]).unwrap_err(), "UMBEL_AGENTS_ACTIVE_MAKS");
    let config = read(&[
        ("CONFIG", &file),
        ("ACTIVE_MAX", "7"),
        ("PORT", "tcp://10.0.0.1:80"),
        ("KINDS__DESK__DAILY__CALLS", "2"),
    ])
    .unwrap();
    assert_eq!((config.active_max, config.idle_after), (7, MINUTE));
    let (_, ada) = start(place.builder(endless()).config(config), desk()).await;
    let turn = ada.begin("go").await.unwrap();
    until(async || ada.status().await.unwrap().is_day_spent).await;
    ada.cancel().await.unwrap();
    assert_eq!(turn.outcome().await.unwrap().spent.calls, 2);
}
