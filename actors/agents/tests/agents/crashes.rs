//! Turns that continue after their process has ended.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use serde_json::json;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::__private::digest;
use umbel_agents::*;
use umbel_services::ServiceManager;
use umbel_testkit::agents::*;

/// A file with a line `TURN STEP` for each step that begins. Odd steps are payments, and not idempotent.
#[derive(Clone)]
struct Ledger(PathBuf);

impl Ledger {
    fn write(&self, turn: usize, step: usize) {
        let mut file =
            std::fs::File::options().create(true).append(true).open(self.0.join("ledger")).unwrap();
        // No line crosses a page, so no kill tears one.
        file.write_all(format!("{turn:07} {step:07}\n").as_bytes()).unwrap();
    }

    fn steps(&self) -> Vec<(usize, usize)> {
        let text = std::fs::read_to_string(self.0.join("ledger")).unwrap_or_default();
        text.lines().map(|it| (it[..7].parse().unwrap(), it[8..].parse().unwrap())).collect()
    }

    fn count(&self) -> u64 {
        self.0.join("ledger").metadata().map_or(0, |it| it.len() / 16)
    }

    /// Starts an agent that pays five times in each turn.
    async fn start(&self, rules: Rules) -> (Agents, AgentRef) {
        let (system, ledger) = (System::new("victim"), self.clone());
        let model = Script::new().then(move |request| {
            let (turn, step) =
                (request.messages[0].text().parse().unwrap(), request.messages.len() - 1);
            ledger.write(turn, step);
            Ok(if step < 10 {
                Answer::call("transfer", json!({ "at": [turn, step + 1] }))
            } else {
                Answer::text("done")
            })
        });
        let builder = Agents::builder(&system, &ServiceManager::new(&system))
            .model(model)
            .policy(rules)
            .tools(self.clone());
        start(
            builder.storage(Arc::new(DirStorage::open(&self.0).await.unwrap())),
            Agent::new("desk").tools("*").keep(0),
        )
        .await
    }

    /// Starts processes, and kills each a few milliseconds after one of its steps.
    async fn kill_repeatedly(&self, kills: usize) {
        for kill in 0..kills as u64 {
            let (before, mut victim) = (self.count(), child(&self.0).spawn().unwrap());
            until(async || self.count() > before + kill % 4).await;
            tokio::time::sleep(Duration::from_millis(kill % 7)).await;
            victim.kill().await.unwrap();
        }
    }

    async fn work_until_killed(&self) {
        let (_, ada) = self.start(lenient()).await;
        for turn in (self.steps().last().map_or(0, |it| it.0)..).take(1000) {
            ada.ask(Prompt::new(turn.to_string()).id(turn.to_string())).await.unwrap();
        }
    }
}

impl ToolSource for Ledger {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![Arc::new(Tool::new("transfer", "", json!({})))]
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        let (turn, step) = serde_json::from_value(permit.arguments()["at"].clone()).unwrap();
        self.write(turn, step);
        Box::pin(async { Ok("paid".into()) })
    }
}

#[tokio::test]
async fn with_a_kill_at_each_of_5_approvals_each_step_runs_once() {
    let rules = lenient().require(Action::Call, "transfer", Condition::approval(None));
    let grant = async |agents: &Agents| {
        for open in agents.approvals() {
            agents.decide(&open.id, Verdict::Grant("eve".into())).await.unwrap();
        }
    };
    if let Some(folder) = std::env::var_os("TEST_CHILD") {
        let (agents, ada) = Ledger(folder.into()).start(rules).await;
        grant(&agents).await;
        approval(&mut ada.begin(Prompt::new("0").id("0")).await.unwrap()).await;
        rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL)
            .unwrap();
        return std::future::pending().await;
    }
    let folder = tempfile::tempdir().unwrap();
    for _ in 0..5 {
        assert_eq!(child(folder.path()).status().await.unwrap().code(), None);
    }
    let ledger = Ledger(folder.path().into());
    let (agents, ada) = ledger.start(rules).await;
    grant(&agents).await;
    assert_eq!(say(&ada, Prompt::new("0").id("0")).await, "done");
    assert_eq!(ledger.steps(), Vec::from_iter((0..=10).map(|step| (0, step))));
}

#[tokio::test]
async fn after_any_sigkill_the_turn_continues_and_no_finished_step_or_payment_repeats() {
    if let Some(folder) = std::env::var_os("TEST_CHILD") {
        return Ledger(folder.into()).work_until_killed().await;
    }
    let (folder, kills) = (tempfile::tempdir().unwrap(), size("TEST_KILLS", 20));
    let ledger = Ledger(folder.path().into());
    ledger.kill_repeatedly(kills).await;
    let (agents, ada) = ledger.start(lenient()).await;
    // The turn must end although no caller asks for it.
    until(async || agents.unfinished().await.unwrap().is_empty()).await;
    assert_eq!(ada.status().await.unwrap().state, State::Ready);
    let steps = ledger.steps();
    for pair in steps.windows(2) {
        assert!(pair[0] < pair[1] || (pair[0] == pair[1] && pair[0].1 % 2 == 0), "{pair:?}");
    }
    let decided = async |it: &str| {
        agents
            .trail()
            .reader()
            .find(&trail::Query { decision: Some(it.into()), ..Default::default() })
            .await
            .unwrap()
            .len()
    };
    let (payments, unknown) =
        (steps.iter().filter(|it| it.1 % 2 == 1).count(), decided("unknown").await);
    assert!(decided("allowed").await >= payments.min(10_000));
    println!(
        "{kills} kills, {} turns, {payments} payments, {unknown} unknown outcomes",
        steps.last().unwrap().0 + 1
    );
}

/// Returns a model that makes calls with equal ids, and fails on a request that a provider would refuse.
fn strict(sizes: Vec<usize>, window_tokens: u64) -> Script {
    let script =
        Script::new().when("user:", Script::new().says("a summary")).then(move |request| {
            let (mut open, mut seen) = (BTreeSet::new(), BTreeSet::new());
            for message in &request.messages {
                match message {
                    ChatMessage::Tool { id, text } => {
                        assert!(open.remove(id) && text != "[pending]")
                    }
                    _ if !open.is_empty() => panic!("{open:?} have no results"),
                    ChatMessage::Assistant(it) => assert!(
                        it.calls.iter().all(|it| open.insert(&it.id) && seen.insert(&it.id))
                    ),
                    _ => {}
                }
            }
            assert!(open.is_empty());
            let call = |times: &usize| ToolCall {
                id: "same".into(),
                name: "echo".into(),
                arguments: json!(echo("é", *times)).to_string(),
            };
            Ok(Answer {
                calls: sizes
                    .iter()
                    .map(call)
                    .chain(Answer::call("pay", r#"{"cents":1}"#).calls)
                    .collect(),
                ..Answer::default()
            })
        });
    script.limits(About { window_tokens, ..About::default() })
}

async fn continue_from_every_record(model: Script) {
    let place = Place::new().await;
    let (agents, ada) =
        start(place.builder(model), desk().budget(Budget { calls: 7, ..Budget::default() })).await;
    let (store, end) =
        (FileSessions::new(place.storage.clone()).await.unwrap(), End::OutOfBudget(Limit::Calls));
    assert_eq!(ada.ask(Prompt::new("go").id("first")).await.unwrap().end, end);
    let (_, records) = store.open("desk/ada").await.unwrap();
    for kept in 1..=records.len() {
        store
            .open(&format!("desk/{kept}"))
            .await
            .unwrap()
            .0
            .append(records[..kept].to_vec())
            .await
            .unwrap();
        for id in ["first", "second"] {
            assert_eq!(
                agents
                    .get("desk", &kept.to_string())
                    .unwrap()
                    .ask(Prompt::new("go").id(id))
                    .await
                    .unwrap()
                    .end,
                end
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, max_shrink_iters: 4, ..ProptestConfig::with_cases(size("TEST_CASES", 4) as u32) })]
    #[test]
    fn at_every_crash_point_and_window_size_each_call_has_one_result(
        sizes in prop::collection::vec(0..600_usize, 1..3),
        window_tokens in 100..2000_u64,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(continue_from_every_record(strict(sizes, window_tokens)));
    }
}

/// Ends the agents after a payment, and before its answer.
async fn interrupted_payment() -> (Place, Prompt) {
    let (mut place, prompt) = (Place::new().await, Prompt::new(r#"pay {"cents": 5}"#).id("1"));
    let _stuck = place.shop.receipts.clone().lock_owned().await;
    let turn =
        start(place.builder(obedient()), desk()).await.1.begin(prompt.clone()).await.unwrap();
    until(async || place.paid() == [5]).await;
    place.restart().await;
    assert!(matches!(turn.outcome().await, Err(AgentError::Interrupted(_))));
    (place, prompt)
}

#[tokio::test]
async fn a_service_that_has_survived_supplies_the_outcome() {
    let (place, prompt) = interrupted_payment().await;
    assert_eq!(say(&start(place.builder(obedient()), desk()).await.1, prompt).await, "paid 5");
    assert_eq!(place.paid(), [5]);
}

#[tokio::test]
async fn an_unknown_outcome_goes_to_the_model_or_to_a_person() {
    for (on_unknown, text) in
        [(OnUnknown::TellModel, "outcome unknown"), (OnUnknown::AskPerson, "has confirmed")]
    {
        let (mut place, prompt) = interrupted_payment().await;
        place.services = place.shop.serve(MINUTE).await;
        let (_, ada) = start(place.builder(obedient()), desk().on_unknown(on_unknown)).await;
        if on_unknown == OnUnknown::AskPerson {
            let question = approval(&mut ada.begin(prompt.clone()).await.unwrap()).await;
            assert!(question.is_about_outcome);
            question.grant("eve").await.unwrap();
        }
        has(say(&ada, prompt).await, text);
        assert_eq!(place.paid(), [5]);
    }
}

#[tokio::test]
async fn a_damaged_session_is_reported_and_can_be_forgotten() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    std::fs::write(place.path("sessions").join(digest::plain("desk/ada")), [7; 9000]).unwrap();
    assert!(matches!(ada.ask("hello").await, Err(AgentError::Interrupted(_))));
    until(async || agents.health().problems.contains_key("sessions")).await;
    ada.forget().await.unwrap();
    assert_eq!(say(&ada, "hello").await, "hello");
}

#[tokio::test]
async fn a_folder_of_format_1_opens_and_its_turn_continues() {
    let (place, fixture) =
        (Place::new().await, Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/agents/format-1/."));
    let prompt = Prompt::new(r#"pay {"cents": 7}"#).id("open");
    // The stored approval is valid only under the rules that have requested it.
    use Action::*;
    let rules = allowing(&[Call, Run, Delegate, Send, Receive, Remember, Recall]).require(
        Action::Call,
        "pay",
        Condition::Approval { role: None, within: Duration::MAX },
    );
    assert!(
        std::process::Command::new("cp")
            .arg("-r")
            .args([fixture, place.path("")])
            .status()
            .unwrap()
            .success()
    );
    let (agents, ada) = start(place.builder(obedient()).policy(rules), desk()).await;
    agents.decide(&agents.approvals()[0].id, Verdict::Grant("eve".into())).await.unwrap();
    assert_eq!(say(&ada, prompt).await, "paid 7");
    assert_eq!(ada.messages().await.unwrap()[3].text(), "tea");
    assert!(agents.trail().verify().await.unwrap().anchored >= 9);
    // The first commit has replaced the old journal, so no record of another version follows its first line.
    let stored = contents(&place.path("sessions").join(digest::plain("desk/ada")));
    assert!(!String::from_utf8_lossy(&stored).contains("umbel-session 1"));
    has(String::from_utf8_lossy(&stored), "umbel-session 3");
}

#[tokio::test]
async fn after_a_drain_no_outcome_is_unknown() {
    let (mut place, prompt) = (Place::new().await, Prompt::new(r#"pay {"cents": 5}"#).id("1"));
    let ((agents, ada), stuck) =
        (start(place.builder(obedient()), desk()).await, place.shop.receipts.lock().await);
    ada.begin(prompt.clone()).await.unwrap().detach();
    until(async || place.paid() == [5]).await;
    assert!(!agents.drain(Duration::from_millis(30)).await);
    drop(stuck);
    assert!(agents.drain(MINUTE).await);
    assert_eq!(ada.status().await.unwrap().open_turns, 1);
    place.restart().await;
    place.services = place.shop.serve(MINUTE).await;
    assert_eq!(say(&start(place.builder(obedient()), desk()).await.1, prompt).await, "paid 5");
}
