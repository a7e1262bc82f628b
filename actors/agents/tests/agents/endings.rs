//! Turns that are cancelled or given up, and their delegates.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;
use umbel_agents::*;
use umbel_testkit::agents::*;

const TASK: &str = r#"ask_clerk {"task": "work"}"#;

/// A store in which the writes of clerks fail while an error is set.
#[derive(Clone)]
struct Faulty<T>(T, Arc<Mutex<Option<StoreError>>>);

impl SessionStore for Faulty<FileSessions> {
    fn open<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<OpenSession, StoreError>> {
        Box::pin(async move {
            let (log, records) = self.0.open(agent).await?;
            let error = if agent.starts_with("clerk/") { self.1.clone() } else { Arc::default() };
            Ok((Box::new(Faulty(log, error)) as _, records))
        })
    }

    fn busy(&self) -> BoxFuture<'_, Result<Vec<String>, StoreError>> {
        self.0.busy()
    }

    fn dated(&self, until_ms: u64) -> BoxFuture<'_, Result<Vec<(String, u64)>, StoreError>> {
        self.0.dated(until_ms)
    }

    fn remove<'a>(&'a self, agent: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.0.remove(agent)
    }
}

impl SessionLog for Faulty<Box<dyn SessionLog>> {
    fn append(&mut self, records: Vec<String>) -> BoxFuture<'_, Result<(), StoreError>> {
        match self.1.lock().clone() {
            Some(why) => Box::pin(async { Err(why) }),
            None => self.0.append(records),
        }
    }

    fn replace(&mut self, record: String) -> BoxFuture<'_, Result<(), StoreError>> {
        self.0.replace(record)
    }

    fn rest(&mut self, dated_ms: Option<u64>) -> BoxFuture<'_, Result<(), StoreError>> {
        self.0.rest(dated_ms)
    }
}

/// A desk whose clerk spends 9,000 tokens, and then needs an approval for a payment.
struct Team {
    agents: Agents,
    ada: AgentRef,
    error: Arc<Mutex<Option<StoreError>>>,
}

impl Team {
    async fn start(place: &Place) -> Self {
        let usage = Some(Usage { input: 9000, output: 0 });
        let pay = Answer { usage, ..Answer::call("pay", r#"{"cents": 4000}"#) };
        let model = obedient().when("think", Script::new().calls(Pay { cents: 5000 }));
        let (error, mut config) = (Arc::default(), AgentsConfig::default());
        config.active_max = 2;
        let files = FileSessions::new(place.storage.clone()).await.unwrap();
        let builder = place
            .builder(model)
            .config(config)
            .sessions(Faulty(files, Arc::clone(&error)))
            .named_model("small", Script::new().answers(pay).echoes())
            .agent(Agent::new("clerk").model("small").tool::<Pay>("shop"));
        let (agents, ada) = start(builder, desk().delegates_to("clerk")).await;
        Self { agents, ada, error }
    }

    async fn begin(&self) -> Turn {
        let budget = Budget { time: Duration::from_secs(9), ..Budget::default() };
        self.ada.begin(Prompt::new(TASK).id("1").budget(budget)).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn the_delegate_of_a_cancelled_turn_calls_no_tool_although_its_store_or_process_fails() {
    for restarts in [false, true] {
        let mut place = Place::new().await;
        let mut team = Team::start(&place).await;
        let id = approval(&mut team.begin().await).await.id.clone();
        *team.error.lock() = Some(StoreError::Failed("full".into()));
        team.ada.cancel().await.unwrap();
        until(async || team.agents.health().problems.contains_key("sessions")).await;
        if restarts {
            place.restart().await;
            team = Team::start(&place).await;
        }
        *team.error.lock() = None;
        let _ = team.agents.decide(&id, Verdict::Grant("eve".into())).await;
        let outcome = team.begin().await.outcome().await.unwrap();
        sleep(MINUTE).await;
        assert_eq!((outcome.end, place.paid()), (End::Cancelled, vec![]));
        assert!(outcome.spent.tokens > 9000 && team.agents.approvals().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_is_dropped_while_its_store_fails_is_cancelled_when_the_store_is_back() {
    let place = Place::new().await;
    let team = Team::start(&place).await;
    let mut turn = team.agents.get("clerk", "ada").unwrap().begin("work").await.unwrap();
    let question = approval(&mut turn).await;
    *team.error.lock() = Some(StoreError::Failed("full".into()));
    drop(turn);
    until(async || team.agents.health().problems.contains_key("sessions")).await;
    *team.error.lock() = None;
    assert_eq!(question.grant("eve").await, Err(AgentError::NoSuchApproval));
    sleep(MINUTE).await;
    assert!(place.paid().is_empty() && team.agents.approvals().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_delegate_that_is_lost_is_charged_and_never_reported_as_not_executed() {
    let place = Place::new().await;
    let team = Team::start(&place).await;
    let mut turn = team.begin().await;
    let question = approval(&mut turn).await;
    *team.error.lock() = Some(StoreError::Fenced);
    question.grant("eve").await.unwrap_err();
    until(async || team.agents.health().active == 1).await;
    // Another agent takes the room, so each further attempt is refused.
    let other = team.agents.get("desk", "bob").unwrap().begin("think").await.unwrap();
    let outcome = turn.outcome().await.unwrap();
    has(&outcome.warnings[0], "ask_clerk: outcome unknown");
    assert!(outcome.spent.tokens > 9000, "{outcome:?}");
    drop(other);
    *team.error.lock() = None;
    until(async || question.grant("eve").await.is_ok()).await;
    sleep(MINUTE).await;
    assert!(place.paid().is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_approval_of_a_delegate_is_listed_as_soon_as_the_start_returns() {
    let mut place = Place::new().await;
    let open = approval(&mut Team::start(&place).await.begin().await).await;
    place.restart().await;
    assert_eq!(Team::start(&place).await.agents.approvals(), [(*open).clone()]);
}

#[tokio::test(start_paused = true)]
async fn a_turn_that_is_cancelled_or_out_of_time_asks_a_person_about_an_unknown_outcome() {
    for (time, end) in [(9 * MINUTE, End::Cancelled), (MINUTE / 2, End::OutOfBudget(Limit::Time))] {
        let mut place = Place::new().await;
        let _stuck = place.shop.receipts.clone().lock_owned().await;
        let kind =
            desk().on_unknown(OnUnknown::AskPerson).budget(Budget { time, ..Budget::default() });
        let (_, ada) = start(place.builder(obedient()), kind.clone()).await;
        let prompt = Prompt::new(r#"pay {"cents": 5}"#).id("1");
        ada.begin(prompt.clone()).await.unwrap().detach();
        until(async || place.paid() == [5]).await;
        if end == End::Cancelled {
            ada.cancel().await.unwrap();
        }
        sleep(2 * MINUTE).await;
        place.restart().await;
        let (agents, ada) = start(place.builder(obedient()), kind).await;
        let question = agents.approvals().pop().expect("a person is asked");
        agents.decide(&question.id, Verdict::Grant("eve".into())).await.unwrap();
        assert_eq!(ada.ask(prompt).await.unwrap().end, end);
        has(ada.messages().await.unwrap()[2].text(), "has confirmed");
    }
}

#[tokio::test(start_paused = true)]
async fn a_question_about_an_outcome_needs_the_roles_of_the_approval_and_of_the_kind() {
    let place = Place::new().await;
    let _stuck = place.shop.receipts.lock().await;
    let rules = lenient().require(Action::Call, "pay", Condition::approval(Some("boss")));
    let kind = desk().confirmed_by("cashier");
    let (_, ada) = start(place.builder(obedient()).policy(rules), kind).await;
    let mut turn = ada.begin(r#"pay {"cents": 5}"#).await.unwrap();
    let boss = Approver::from("eve").role("boss");
    approval(&mut turn).await.grant(boss.clone()).await.unwrap();
    sleep(MINUTE).await;
    let question = approval(&mut turn).await;
    has(question.refuse("eve").await.unwrap_err(), "boss");
    has(question.refuse(boss.clone()).await.unwrap_err(), "cashier");
    question.refuse(boss.role("cashier")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_chain_of_delegates_pauses_without_its_root_and_continues_with_it() {
    let place = Place::new().await;
    let pay = Script::new().calls(Pay { cents: 4000 }).echoes();
    let ask = |task| Script::new().answers(Answer::call("ask_desk", task)).echoes();
    let model = ask(r#"{"task": "pass"}"#).when("pass", ask(r#"{"task": "pay"}"#)).when("pay", pay);
    let store = Faulty(FileSessions::new(place.storage.clone()).await.unwrap(), Arc::default());
    let builder = place
        .builder(model)
        .sessions(store.clone())
        .agent(Agent::new("clerk").delegates_to("desk"));
    let root = start(builder, desk().delegates_to("desk")).await.0.get("clerk", "ada").unwrap();
    let question = approval(&mut root.begin(Prompt::new("go").id("1")).await.unwrap()).await;
    *store.1.lock() = Some(StoreError::Fenced);
    root.suspend().await.unwrap_err();
    sleep(MINUTE).await;
    question.grant("eve").await.unwrap();
    sleep(MINUTE).await;
    assert!(place.paid().is_empty());
    *store.1.lock() = None;
    let outcome = root.join("1").await.unwrap().outcome().await.unwrap();
    assert_eq!((&*outcome.text, outcome.spent.calls), ("paid 4000", 3));
}
