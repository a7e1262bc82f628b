//! Many turns with payments, over HTTP, against a server that keeps failing.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use umbel_testkit::agents::*;

use crate::port::Port;

const TURNS_EACH: u64 = 5;

fn agent_count() -> u64 {
    umbel_testkit::size(50, 200)
}

#[derive(Default)]
struct Counts {
    /// The calls of each agent.
    calls: BTreeMap<u64, u64>,
    faults: u64,
}

/// A server with a runtime of its own. A drop closes all its connections, as the end of a process does.
struct Server(Option<Runtime>);

impl Server {
    fn start(port: &Port, counts: &Arc<Mutex<Counts>>) -> Self {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (address, router) =
            (port.address(), Router::new().fallback(respond).with_state(counts.clone()));
        runtime.spawn(async move {
            axum::serve(tokio::net::TcpListener::bind(address).await.unwrap(), router).await
        });
        Self(Some(runtime))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        tokio::task::block_in_place(|| self.0 = None);
    }
}

/// Pays the number in the prompt, and repeats the tool's result. Every third call of each agent fails.
async fn respond(State(counts): State<Arc<Mutex<Counts>>>, Json(request): Json<Value>) -> Response {
    let last = request["messages"].as_array().unwrap().last().unwrap();
    let text = last["content"].as_str().unwrap();
    let cents: u64 = text.trim_start_matches("paid ").parse().unwrap();
    let pay = json!({ "name": "pay", "arguments": json!({ "cents": cents }).to_string() });
    let (delta, finish) = if last["role"] == "user" {
        (json!({ "tool_calls": [{ "index": 0, "id": "", "function": pay }] }), "tool_calls")
    } else {
        (json!({ "content": text }), "stop")
    };
    let event = |data: Value| format!("data: {data}\n\n");
    // A stream that fails later already has the whole call, which must not run.
    let answer = event(json!({ "choices": [{ "delta": delta }] }));
    let (mut counts, agent) = (counts.lock(), cents % agent_count());
    // The agents begin at different counts, so faults come both before and after payments.
    let calls = *counts.calls.entry(agent).and_modify(|it| *it += 1).or_insert(agent);
    if !calls.is_multiple_of(3) {
        let end = event(json!({ "choices": [{ "delta": {}, "finish_reason": finish }] }));
        return format!("{answer}{end}data: [DONE]\n\n").into_response();
    }
    counts.faults += 1;
    match counts.faults % 8 {
        0 => answer.into_response(),
        1 => {
            let error = json!({ "error": { "type": "overloaded_error", "message": "overloaded" } });
            (answer + &event(error)).into_response()
        }
        // This closes the connection without a response, and prints nothing.
        2 => std::panic::resume_unwind(Box::new(())),
        kind => {
            let status = [429, 500, 502, 503, 529][kind as usize - 3];
            StatusCode::from_u16(status).unwrap().into_response()
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn when_every_third_call_fails_and_the_server_restarts_all_turns_are_answered_and_pay_once() {
    let turns = TURNS_EACH * agent_count();
    let (place, port, counts) = (Place::new().await, Port::reserve(), Arc::default());
    let (agents, _) = start(place.builder(port.client()), desk()).await;
    let (mut server, mut customers) = (Server::start(&port, &counts), JoinSet::new());
    for key in 0..agent_count() {
        let agent = agents.get("desk", &key.to_string()).unwrap();
        customers.spawn(async move {
            for cents in (key..turns).step_by(agent_count() as usize) {
                assert_eq!(say(&agent, cents.to_string()).await, format!("paid {cents}"));
            }
        });
    }
    let restarts = async {
        for paid in [turns / 4, turns / 2] {
            until(async || place.shop.paid.lock().len() as u64 >= paid).await;
            drop(server);
            // The address is named only in the error of a refused connection.
            let is_refused = |problem: &String| problem.contains(&port.address().to_string());
            until(async || agents.health().problems.get("model").is_some_and(is_refused)).await;
            server = Server::start(&port, &counts);
        }
        server
    };
    let _server = tokio::join!(customers.join_all(), restarts);

    let mut paid = place.paid();
    paid.sort_unstable();
    assert_eq!(paid, Vec::from_iter(0..turns));
    assert!(counts.lock().faults >= turns - agent_count());
}
