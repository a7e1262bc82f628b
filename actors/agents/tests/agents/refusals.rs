//! Refusals with a reason.

use serde_json::json;
use umbel_agents::*;
use umbel_services::{CallContext, Failure, Handle, Method, Methods, Service, ServiceHost};
use umbel_testkit::agents::*;
use umbel_testkit::http;

const LARGE: &str = r#"pay {"cents": 4000}"#;

#[tokio::test]
async fn the_model_reads_the_reason_of_a_refusal_and_the_trail_keeps_only_its_digest() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    let mut turn = ada.begin(LARGE).await.unwrap();
    let open = approval(&mut turn).await;
    assert_eq!(open.refuse_because("eve", &"x".repeat(2049)).await, Err(AgentError::ReasonTooLong));
    let reason = format!("{:.<2048}", "Ada Byron was paid\nyesterday");
    open.refuse_because("eve", &reason).await.unwrap();
    assert_eq!(
        turn.outcome().await.unwrap().text,
        format!("not executed: a person has refused the call, with the reason {reason:?}")
    );
    assert!(place.paid().is_empty());

    let query = trail::Query { decision: Some("refused".into()), ..Default::default() };
    let entry = agents.trail().reader().find(&query).await.unwrap().remove(0).entry;
    assert_eq!((&*entry.by, &entry.reason[..7], entry.reason.len()), ("eve", "digest ", 39));
    ada.forget().await.unwrap();
    assert!(!String::from_utf8_lossy(&contents(place.folder.path())).contains("Byron"));
}

#[tokio::test(start_paused = true)]
async fn the_model_reads_why_the_repetition_of_an_interrupted_call_was_refused() {
    /// An idempotent tool that never returns.
    #[derive(Clone, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    struct Hang {}
    impl Method for Hang {
        const NAME: &'static str = "hang";
        const IDEMPOTENT: bool = true;
        type Answer = ();
    }
    struct Slow;
    impl Service for Slow {
        fn methods(methods: Methods<Self>) -> Methods<Self> {
            methods.on::<Hang>()
        }
    }
    impl Handle<Hang> for Slow {
        async fn handle(&self, _: Hang, _: &CallContext) -> Result<(), Failure> {
            std::future::pending().await
        }
    }
    let (mut place, kind) = (Place::new().await, Agent::new("desk").tool::<Hang>("slow"));
    place.services.start(ServiceHost::new("slow", || Slow)).await.unwrap();
    let (_, ada) = start(place.builder(obedient()), kind.clone()).await;
    let mut turn = ada.begin(Prompt::new("hang {}").id("1")).await.unwrap();
    while !matches!(turn.next().await.unwrap(), Event::ToolStarted(_)) {}
    place.restart().await;
    let strict = lenient().require(Action::Call, "hang", Condition::approval(None));
    let (_, ada) = start(place.builder(obedient()).policy(strict), kind).await;
    let mut turn = ada.join("1").await.unwrap();
    approval(&mut turn).await.refuse_because("eve", "once is enough").await.unwrap();
    let text = turn.outcome().await.unwrap().text;
    has(&text, "interrupted");
    has(&text, "once is enough");
}

#[tokio::test]
async fn over_http_only_a_refusal_takes_a_reason() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk()).await;
    let bearer = umbel_http::Bearer::new("boss".into()).unwrap();
    let url = http::serve(agents.approval_routes(bearer)).await;
    let client = reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap();
    let mut turn = ada.begin(LARGE).await.unwrap();
    let id = approval(&mut turn).await.id.clone();
    let long = "x".repeat(2049);
    for (verdict, reason, status) in
        [("grant", "fine", 400), ("refuse", &long, 413), ("refuse", "offer a voucher", 204)]
    {
        let body = json!({ "id": id, "verdict": { verdict: { "name": "eve" } }, "reason": reason });
        let request = client.post(format!("{url}/approvals")).bearer_auth("boss").json(&body);
        assert_eq!(request.send().await.unwrap().status(), status);
    }
    has(turn.outcome().await.unwrap().text, "offer a voucher");
    assert!(place.paid().is_empty());
}
