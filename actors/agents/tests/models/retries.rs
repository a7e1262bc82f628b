//! The repetition of calls, with and without an agent.

use std::time::Duration;

use parking_lot::Mutex;
use umbel_agents::models::{Fault, ModelServer, OpenAi};
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::stub::hi;

async fn failing(faults: impl IntoIterator<Item = Fault>) -> ModelServer {
    let server = ModelServer::start(Script::new().says("one two")).await.unwrap();
    faults.into_iter().for_each(|it| server.inject(it));
    server
}

#[tokio::test]
async fn a_call_is_repeated_three_times_after_429_and_503_and_streams_its_text_once() {
    let without_wait = Fault::Refusal(503, "loading".into());
    let server = failing([without_wait, Fault::Status(429), Fault::Status(503)]).await;
    let streamed = Mutex::new(String::new());
    server.client().call(&hi(), &|it| streamed.lock().push_str(it)).await.unwrap();
    assert_eq!(streamed.into_inner(), "one two");

    let server = failing([429; 5].map(Fault::Status)).await;
    has(server.client().call(&hi(), &|_| {}).await.unwrap_err(), "status 429");
    assert_eq!(server.requests(), 4);
}

#[tokio::test]
async fn a_call_is_not_repeated_after_other_failures_or_beyond_its_time() {
    for (fault, start_max) in [
        (Fault::Status(500), Duration::MAX),
        (Fault::Aborted, Duration::MAX),
        (Fault::CutAfter(70), Duration::MAX),
        (Fault::Refusal(429, "insufficient_quota".into()), Duration::MAX),
        (Fault::RetryAfter(Duration::from_secs(61)), Duration::MAX),
        (Fault::RetryAfter(MINUTE), MINUTE),
    ] {
        let server = failing([fault]).await;
        let why = server.client().start_max(start_max).call(&hi(), &|_| {}).await.unwrap_err();
        assert!(server.requests() == 1 && !why.to_string().contains("start_max"), "{why}");
    }
}

#[tokio::test]
async fn a_request_for_embeddings_has_four_attempts_in_all() {
    let server = failing([429; 5].map(Fault::Status)).await;
    has(server.client().embed(&["a".into()]).await.unwrap_err(), "status 429");
    assert_eq!(server.requests(), 4);
}

/// A model with only the required methods.
struct Wrapper(OpenAi);

impl Model for Wrapper {
    fn call<'a>(
        &'a self,
        request: &'a ModelRequest,
        text: TextSink<'a>,
    ) -> BoxFuture<'a, Result<Answer, ModelError>> {
        self.0.call(request, text)
    }

    fn about(&self) -> About {
        self.0.about()
    }
}

#[tokio::test]
async fn an_agent_uses_its_fallback_after_one_attempt_even_through_a_wrapper() {
    for is_wrapped in [false, true] {
        let (place, server) = (Place::new().await, failing([Fault::RetryAfter(MINUTE)]).await);
        let builder = match is_wrapped {
            true => place.builder(Wrapper(server.client())),
            false => place.builder(server.client()),
        };
        let builder = builder.named_model("spare", Script::new().says("spare"));
        let (_, ada) = start(builder, desk().fallback("spare")).await;
        assert_eq!((&*say(&ada, "hi").await, server.requests()), ("spare", 1));
    }
}
