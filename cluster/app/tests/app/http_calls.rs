//! Calls from HTTP handlers: their errors and their ids.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::database::{AcquireError, Database, OperationError, sqlx};
use umbel::http::axum::extract::{Path, State};
use umbel::http::axum::response::IntoResponse;
use umbel::http::axum::{Json, Router, body::to_bytes, routing::post};
use umbel::http::{IdempotencyKey, Problem};
use umbel::methods::{DurableError, Error, ErrorChain, ServiceError};
use umbel::services::{CallError, Failure};
use umbel::{App, AskError};
use umbel_testkit::log::Warnings;

use crate::fixture::{self, PATIENCE};

#[tokio::test]
async fn each_error_of_a_call_has_its_status_and_hides_inner_text() {
    let secret = || "secret".to_owned();
    let io = || std::io::Error::other("secret");
    let unreachable = || CallError::Unreachable { node: secret() };
    let passed_on = |inner: CallError| Problem::from(CallError::Failed(inner.into()));
    type Boxed = Box<dyn std::error::Error + Send + Sync>;
    let problems: Vec<(u16, Problem)> = vec![
        (409, Error::Failed(Failure::new("secret").with_details(&1)).into()),
        (504, passed_on(CallError::Lost { why: secret() })),
        (504, passed_on(CallError::TimedOut { within: Duration::ZERO })),
        (504, passed_on(CallError::Failed(AskError::LinkLost(secret()).into()))),
        (504, passed_on(CallError::Failed(DurableError::Unknown(secret()).into()))),
        (500, passed_on(CallError::Panicked { why: secret() })),
        (500, passed_on(CallError::Failed(io().into()))),
        (500, passed_on(unreachable())),
        (422, CallError::BadRequest { method: secret(), why: secret() }.into()),
        (422, DurableError::Invalid(secret()).into()),
        (503, <Error>::Unsupported(secret()).into()),
        (503, <Error>::Ask(AskError::Unreachable(secret())).into()),
        (503, <Error>::Service(ServiceError::unhandled(unreachable())).into()),
        (503, DurableError::Unavailable(secret()).into()),
        (503, Failure::new("secret").code("busy").transient().into()),
        (503, Boxed::from(unreachable()).into()),
        (504, AskError::LinkLost(secret()).into()),
        (504, CallError::Lost { why: secret() }.into()),
        (504, DurableError::Unknown(secret()).into()),
        (500, DurableError::Failed(secret()).into()),
        (500, CallError::Panicked { why: secret() }.into()),
        (500, Boxed::from(io()).into()),
        (500, Error::Failed(io()).into()),
        (500, Error::Failed(Boxed::from(io())).into()),
        (500, Error::Failed(ErrorChain::new(io())).into()),
        (500, Error::Failed(Failure::from(io())).into()),
        (500, Error::Failed(umbel::durable::Failure::new("secret")).into()),
        (500, Error::Failed(sqlx::Error::Io(io())).into()),
        (503, OperationError::Acquire(AcquireError::Locked).into()),
        (503, OperationError::NoAnswer { waited: Duration::ZERO }.into()),
        (504, OperationError::Failed(sqlx::Error::Io(io())).into()),
        (504, OperationError::Unknown(sqlx::Error::Io(io())).into()),
        (504, Boxed::from(OperationError::Unknown(sqlx::Error::Io(io()))).into()),
    ];
    for (row, (status, problem)) in problems.into_iter().enumerate() {
        let response = problem.into_response();
        assert_eq!(response.status(), status, "row {row}");
        assert_eq!(response.headers().contains_key("retry-after"), status == 503, "row {row}");
        let body = to_bytes(response.into_body(), 4096).await.unwrap();
        assert!(!String::from_utf8_lossy(&body).contains("secret"), "row {row}");
    }
    let coded = Problem::from(Failure::new("no tea").code("sold_out"));
    assert_eq!(
        coded,
        Problem::new(coded.status()).detail("no tea").with("code", "sold_out".into())
    );
}

#[tokio::test]
async fn a_wrong_statement_or_an_unexpected_result_gives_status_500() {
    let database = Database::open("sqlite::memory:").await.unwrap();
    for sql in ["SELECT n FROM missing", "SELECT 1 WHERE 1 = 0", "SELECT 'text'"] {
        let read: Result<i64, _> = database
            .run(async move |connection| sqlx::query_scalar(sql).fetch_one(connection).await)
            .await;
        assert_eq!(Problem::from(read.unwrap_err()).status(), 500, "{sql}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_failed_calls_cause_one_warning_per_period_which_counts_the_others() {
    let warnings = Warnings::record();
    for _ in 0..2 {
        for _ in 0..100 {
            let _ = Problem::from(AskError::Dropped);
            let _ = Problem::from(DurableError::Unavailable(String::new()));
            let _ = Problem::from(umbel::agents::AgentError::Stopped);
        }
        tokio::time::advance(Duration::from_secs(10)).await;
    }
    let text = warnings.text();
    assert_eq!(["WARN", "unsaid=99"].map(|it| text.matches(it).count()), [6, 3], "{text}");
}

#[derive(Default, Serialize, Deserialize)]
struct Till(u64);

#[umbel::actor(durable)]
impl Till {
    pub fn add(&mut self, amount: u64) -> Result<u64, String> {
        if amount == 0 {
            return Err("nothing to add".into());
        }
        self.0 += amount;
        Ok(self.0)
    }
}

async fn add(
    app: State<App>,
    Path(amount): Path<u64>,
    id: IdempotencyKey,
) -> Result<Json<u64>, Problem> {
    Ok(Json(app.get::<Till>("one").add(amount).once(id).within(PATIENCE).await?))
}

#[tokio::test]
async fn a_request_that_is_repeated_with_its_key_takes_effect_once() {
    let folder = tempfile::tempdir().unwrap();
    let builder = fixture::app("shop", folder.path(), "").durable::<Till>();
    let app = builder.routes(Router::new().route("/{amount}", post(add))).start().await.unwrap();
    let client = reqwest::Client::new();
    for (amount, keys, status, wanted) in [
        (5, &["a"][..], 200, "5"),
        (5, &["\"a\""], 200, "5"),
        (6, &["a"], 422, "another request"),
        (0, &["b"], 409, "nothing to add"),
        (1, &[], 400, "Idempotency-Key"),
        (1, &[""], 400, "Idempotency-Key"),
        (1, &["c", "d"], 400, "Idempotency-Key"),
        (1, &[&"x".repeat(257)], 400, "Idempotency-Key"),
        (2, &[&"x".repeat(256)], 200, "7"),
    ] {
        let mut request = client.post(format!("http://{}/{amount}", app.http_addresses()[0]));
        for key in keys {
            request = request.header("Idempotency-Key", *key);
        }
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), status, "{keys:?}");
        assert!(response.text().await.unwrap().contains(wanted), "{keys:?}");
    }
    app.shutdown(PATIENCE).await;
}
