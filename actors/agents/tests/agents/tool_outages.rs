//! Tools that are away for a while, or for good.

use std::error::Error;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};
use umbel_agents::trail::Query;
use umbel_agents::*;
use umbel_services::{
    Call, CallError, Chain, Failure, Flow, Middleware, Placement, ServiceHost, ServiceManager,
    ServiceOptions,
};
use umbel_testkit::agents::*;

const PAY: &str = r#"pay {"cents": 1}"#;
const SECOND: Duration = Duration::from_secs(1);

/// The tool `pay`, which answers by the number of its attempt.
#[derive(Clone)]
struct Bank {
    tool: Tool,
    attempts: Arc<AtomicU32>,
    answer: fn(u32) -> ToolResult,
}

impl Bank {
    fn new(answer: fn(u32) -> ToolResult) -> Self {
        Self { tool: Tool::new("pay", "", json!({})), attempts: Arc::default(), answer }
    }

    async fn start(&self, builder: AgentsBuilder) -> (Agents, AgentRef) {
        start(builder.tools(self.clone()), Agent::new("desk").tools("*")).await
    }
}

impl ToolSource for Bank {
    fn tools(&self) -> Vec<Arc<Tool>> {
        vec![Arc::new(self.tool.clone())]
    }

    fn call(&self, _: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async { (self.answer)(self.attempts.fetch_add(1, SeqCst)) })
    }
}

fn closed(_: u32) -> ToolResult {
    Err(ToolError::unavailable("closed"))
}

fn opens_late(attempt: u32) -> ToolResult {
    if attempt < 9 { closed(attempt) } else { Ok("paid".into()) }
}

async fn until_waiting(agents: &Agents) {
    until(async || {
        agents
            .health()
            .problems
            .get("tools")
            .is_some_and(|it| it.contains("recovery of the tool pay"))
    })
    .await;
}

async fn decisions(agents: &Agents) -> Vec<String> {
    agents.trail().sync().await.unwrap();
    let records = agents.trail().reader().find(&Query::default()).await.unwrap();
    records
        .into_iter()
        .filter(|it| it.entry.resource == "pay")
        .map(|it| it.entry.decision)
        .collect()
}

#[tokio::test(start_paused = true)]
async fn a_method_is_paid_once_after_an_outage_longer_than_its_deadline() {
    let mut place = Place::new().await;
    let options = ServiceOptions { deadline: SECOND, ..ServiceOptions::default() };
    place.services = ServiceManager::builder(&place.system).default_options(options).build();
    let shop = place.shop.clone();
    let hosted = place
        .services
        .start(ServiceHost::new("shop", move || shop.clone()))
        .await
        .unwrap()
        .unwrap();
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    place.services.deregister(hosted.view()).await;
    let turn = ada.begin(PAY).await.unwrap();
    sleep(MINUTE).await;
    place.services.register(hosted.view()).await.unwrap();
    let outcome = turn.outcome().await.unwrap();
    assert_eq!((&*outcome.text, outcome.warnings, place.paid()), ("paid 1", vec![], vec![1]));
    assert!(agents.health().problems.is_empty());
}

/// A payment provider that takes 13 s, and refuses a second request during that time.
#[derive(Clone, Default)]
struct Provider(Arc<AtomicU32>);

#[umbel::actor(tools)]
impl Provider {
    /// Charges the customer.
    #[idempotent]
    pub async fn charge(&self) -> Result<String, Failure> {
        if self.0.fetch_add(1, SeqCst) > 0 {
            return Err(Failure::new("this payment is in progress"));
        }
        sleep(13 * SECOND).await;
        Ok("charged".to_owned())
    }
}

#[tokio::test(start_paused = true)]
async fn the_refusal_of_a_hedge_does_not_hide_the_success_of_a_slow_tool() {
    let (mut place, provider) = (Place::new().await, Provider::default());
    place.services = ServiceManager::builder(&place.system).build();
    for instance in ["1", "2"] {
        let provider = provider.clone();
        let host = ServiceHost::new("provider", move || provider.clone()).instance(instance);
        place.services.start(host).await.unwrap();
    }
    let kind = Agent::new("desk").tool::<provider::Charge>("provider");
    let (_, ada) = start(place.builder(obedient()), kind).await;
    assert_eq!(say(&ada, "charge {}").await, "charged");
    assert_eq!(provider.0.load(SeqCst), 2);
}

#[tokio::test(start_paused = true)]
async fn a_restart_while_a_service_is_away_leaves_no_doubt() {
    for (seconds, time) in [(1, MINUTE / 2), (1, 5 * MINUTE), (7, 5 * MINUTE), (20, 5 * MINUTE)] {
        let mut place = Place::new().await;
        let options = ServiceOptions { placement: Placement::Remote, ..ServiceOptions::default() };
        let empty = ServiceManager::builder(&place.system).default_options(options).build();
        let serving = std::mem::replace(&mut place.services, empty);
        let (_, ada) = start(place.builder(obedient()), desk()).await;
        let budget = Budget { time, ..Budget::default() };
        ada.begin(Prompt::new(PAY).id("1").budget(budget)).await.unwrap().detach();
        sleep(seconds * SECOND).await;
        place.restart().await;
        place.services = serving;
        let (_, ada) = start(place.builder(obedient()), desk()).await;
        assert_eq!(say(&ada, Prompt::new(PAY).id("1")).await, "paid 1");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_ignores_a_waiting_call_and_the_next_start_continues_it() {
    let (mut place, bank) = (Place::new().await, Bank::new(opens_late));
    let (agents, ada) = bank.start(place.builder(obedient())).await;
    ada.begin(Prompt::new(PAY).id("1")).await.unwrap().detach();
    until_waiting(&agents).await;
    assert!(agents.drain(SECOND / 100).await);
    place.restart().await;
    let (_, ada) = bank.start(place.builder(obedient())).await;
    let outcome = ada.ask(Prompt::new(PAY).id("1")).await.unwrap();
    assert_eq!((&*outcome.text, outcome.spent.calls), ("paid", 1));
}

#[tokio::test(start_paused = true)]
async fn approvals_limits_and_the_trail_count_all_attempts_as_one_call() {
    let place = Place::new().await;
    let rules = lenient().require(Action::Call, "pay", Condition::AtMost { calls: 1, per: MINUTE });
    let (agents, ada) = Bank::new(opens_late).start(place.builder(obedient()).policy(rules)).await;
    let prompt =
        Prompt::new(r#"pay {"cents": 9000}"#).budget(Budget { calls: 1, ..Budget::default() });
    let mut turn = ada.begin(prompt).await.unwrap();
    approval(&mut turn).await.grant("eve").await.unwrap();
    let outcome = turn.outcome().await.unwrap();
    assert_eq!((&*outcome.text, outcome.spent.calls), ("paid", 1));
    assert_eq!(decisions(&agents).await, ["held", "granted", "approved", "done"]);
}

#[tokio::test(start_paused = true)]
async fn the_label_of_a_call_does_not_hold_its_own_repetition() {
    let (mut place, mut bank) = (Place::new().await, Bank::new(opens_late));
    (bank.tool.sends, bank.tool.labels) = (true, [UNTRUSTED.into()].into());
    let (agents, ada) = bank.start(place.builder(obedient())).await;
    let prompt = Prompt::new(PAY).label(PRIVATE).id("1");
    ada.begin(prompt.clone()).await.unwrap().detach();
    until_waiting(&agents).await;
    place.restart().await;
    let outcome = bank.start(place.builder(obedient())).await.1.ask(prompt).await.unwrap();
    assert!(outcome.text == "paid" && outcome.labels.contains(UNTRUSTED), "{outcome:?}");
}

#[tokio::test(start_paused = true)]
async fn after_a_lasting_outage_only_another_one_is_awaited() {
    let place = Place::new().await;
    let model = ["rain", "wind", "pay"].into_iter().fold(Script::new(), |script, tool| {
        script.then(move |_| Ok(Answer::call(tool, json!({ "cents": 1 }))))
    });
    let weather = |_: Pay| async { ToolResult::Err(ToolError::unavailable("no weather")) };
    let kind = Agent::new("desk").function("rain", weather).function("wind", weather).tools("*");
    let (_, ada) = start(place.builder(model.echoes()).tools(Bank::new(opens_late)), kind).await;
    let outcome = ada.ask("go").await.unwrap();
    assert_eq!((&*outcome.text, outcome.unavailable_tools()), ("paid", ["rain", "wind"].into()));
}

#[tokio::test(start_paused = true)]
async fn a_new_policy_denies_a_waiting_call() {
    let place = Place::new().await;
    let (agents, ada) = Bank::new(opens_late).start(place.builder(obedient())).await;
    let turn = ada.begin(PAY).await.unwrap();
    until_waiting(&agents).await;
    agents.reload_policy(Ok(Rules::new())).unwrap();
    has(turn.outcome().await.unwrap().text, "not executed: denied");
}

#[tokio::test(start_paused = true)]
async fn a_waiting_function_frees_its_place_and_is_cancelled_as_not_executed() {
    let (place, all) = (Place::new().await, Resources { memory_mb: 1, ..Resources::default() });
    let pay = |Pay { cents }| async move { opens_late(cents as u32) };
    let kind =
        Agent::new("desk").function("pay", pay).needs("pay", all).on_unknown(OnUnknown::AskPerson);
    let (agents, ada) = start(place.builder(obedient()).place("one", all), kind).await;
    let (turn, began) = (ada.begin(PAY).await.unwrap(), Instant::now());
    until_waiting(&agents).await;
    assert_eq!(say(&agents.get("desk", "bob").unwrap(), r#"pay {"cents": 9}"#).await, "paid");
    ada.cancel().await.unwrap();
    has(&turn.outcome().await.unwrap().warnings[0], "not executed: the turn ended as cancelled");
    assert!(began.elapsed() < SECOND);
    assert_eq!(decisions(&agents).await, ["allowed", "allowed", "done", "not-executed"]);
}

#[tokio::test(start_paused = true)]
async fn an_outage_inside_another_error_is_awaited() {
    async fn pay<E: Display + 'static>(wrap: fn(ToolError) -> E) -> String {
        let (place, attempts) = (Place::new().await, AtomicU32::new(0));
        let pay = move |_: Pay| {
            let result = opens_late(attempts.fetch_add(1, SeqCst));
            async move { result.map_err(wrap) }
        };
        let kind = Agent::new("desk").function("pay", pay);
        say(&start(place.builder(obedient()), kind).await.1, PAY).await
    }
    assert_eq!(pay(anyhow::Error::from).await, "paid");
    assert_eq!(pay(|why| anyhow::Error::from(why).context("cannot pay")).await, "paid");
    assert_eq!(pay(Box::<dyn Error>::from).await, "paid");
    assert_eq!(pay(Box::<dyn Error + Send + Sync>::from).await, "paid");
    has(pay(|why| anyhow::anyhow!("{why}")).await, "failed: ");
}

#[tokio::test(start_paused = true)]
async fn a_function_that_only_quotes_an_outage_is_not_repeated() {
    let place = Place::new().await;
    let pay = |_: Pay| async { closed(0).map_err(|why| why.to_string()) };
    let (_, ada) = start(place.builder(obedient()), Agent::new("desk").function("pay", pay)).await;
    has(say(&ada, PAY).await, "failed: ");
}

#[tokio::test(start_paused = true)]
async fn a_tool_that_stays_away_is_awaited_once_and_the_outcome_names_it() {
    let kind = Agent::new("desk").tools("*");
    for (kind, seconds) in [
        (kind.clone(), 144..151),
        (kind.clone().budget(Budget::UNLIMITED), 594..601),
        (kind.clone().daily(Budget { time: MINUTE, ..Budget::UNLIMITED }), 24..31),
        (kind.fails_fast("pay"), 0..1),
    ] {
        let place = Place::new().await;
        let model = Script::new().calls(Pay { cents: 1 }).calls(Pay { cents: 2 }).says("sorry");
        let (_, ada) = start(place.builder(model).tools(Bank::new(closed)), kind).await;
        let outcome = ada.ask("go").await.unwrap();
        assert_eq!((&*outcome.text, outcome.spent.calls), ("sorry", 2));
        assert_eq!(outcome.unavailable_tools(), ["pay"].into());
        assert!(seconds.contains(&outcome.spent.time.as_secs()), "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_is_repeated_only_if_idempotent_and_no_later_outage_hides_it() {
    fn lost(_: u32) -> ToolResult {
        Err(ToolError::Unknown("lost".into()))
    }
    for (is_idempotent, mut bank, text, attempts) in [
        (false, Bank::new(lost), "outcome unknown", 1..2),
        (true, Bank::new(lost), "outcome unknown", 2..3),
        (true, Bank::new(|it| if it == 0 { lost(it) } else { opens_late(it) }), "paid", 10..11),
        (
            true,
            Bank::new(|it| if it == 0 { lost(it) } else { closed(it) }),
            "outcome unknown",
            10..99,
        ),
    ] {
        let place = Place::new().await;
        bank.tool.is_idempotent = is_idempotent;
        let outcome = bank.start(place.builder(obedient())).await.1.ask(PAY).await.unwrap();
        has(&outcome.text, text);
        assert_eq!(outcome.unavailable_tools().contains("pay"), is_idempotent && text != "paid");
        assert!(attempts.contains(&bank.attempts.load(SeqCst)));
    }
}

#[tokio::test(start_paused = true)]
async fn an_idempotent_tool_that_is_silent_for_three_deadlines_is_awaited() {
    struct Silent(Bank);

    impl ToolSource for Silent {
        fn tools(&self) -> Vec<Arc<Tool>> {
            self.0.tools()
        }

        fn call(&self, _: Permit) -> BoxFuture<'_, ToolResult> {
            match self.0.attempts.fetch_add(1, SeqCst) {
                ..3 => Box::pin(std::future::pending()),
                _ => Box::pin(async { Ok("paid".into()) }),
            }
        }
    }

    let (place, mut bank) = (Place::new().await, Bank::new(closed));
    (bank.tool.is_idempotent, bank.tool.deadline) = (true, 30 * SECOND);
    let (_, ada) =
        start(place.builder(obedient()).tools(Silent(bank)), Agent::new("desk").tools("*")).await;
    assert_eq!(say(&ada, PAY).await, "paid");
}

#[tokio::test(start_paused = true)]
async fn the_outcomes_that_an_outage_has_delayed_outlast_a_backlog_and_a_restart() {
    let (mut place, bank) = (Place::new().await, Bank::new(|it| opens_late(it / 2)));
    let (_, ada) = bank.start(place.builder(obedient())).await;
    let jobs = ["1", "2"].map(|id| Prompt::new(PAY).id(id));
    for job in jobs.clone() {
        ada.begin(job).await.unwrap().detach();
    }
    for id in 3..50 {
        say(&ada, Prompt::new("hello").id(id.to_string())).await;
    }
    place.restart().await;
    let (_, ada) = bank.start(place.builder(obedient())).await;
    for job in jobs {
        assert_eq!(say(&ada, job).await, "paid");
    }
    assert_eq!(bank.attempts.load(SeqCst), 20);
    assert_eq!(ada.ask(Prompt::new("hello").id("9")).await, Err(AgentError::Forgotten));
}

/// Middleware that rejects the first calls in the names of other middleware.
struct Rejects(&'static [&'static str], AtomicU32);

impl Middleware for Rejects {
    async fn before(&self, _: &mut Call) -> Result<Flow, CallError> {
        match self.0.get(self.1.fetch_add(1, SeqCst) as usize) {
            Some(&by) => {
                Err(CallError::Rejected { by: by.into(), why: "no".into(), again_after: None })
            }
            None => Ok(Flow::Continue),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_rejected_after_its_wait_is_paid_later_or_named() {
    for (rejections, paid, named) in [
        (&["circuit breaker", "bulkhead", "rate limit"][..], 1, 0),
        (&["circuit breaker", "closed"], 0, 1),
        // Without an outage, the model reads the rejection.
        (&["bulkhead"], 0, 0),
    ] {
        let mut place = Place::new().await;
        let middleware = Chain::new().with(Rejects(rejections, AtomicU32::new(0)));
        let options = ServiceOptions { middleware, ..ServiceOptions::default() };
        place.services = ServiceManager::builder(&place.system).default_options(options).build();
        let shop = place.shop.clone();
        place.services.start(ServiceHost::new("shop", move || shop.clone())).await.unwrap();
        let outcome = start(place.builder(obedient()), desk()).await.1.ask(PAY).await.unwrap();
        assert_eq!((place.paid().len(), outcome.unavailable_tools().len()), (paid, named));
    }
}
