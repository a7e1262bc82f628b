//! The formats of the HTTP service, and the FaaS client against other servers.

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::{Value, json};
use umbel_code::{Ended, Language, Run, RunError, ServeError, ServeOptions};
use umbel_http::{HttpServer, Routes};
use umbel_services::Executed;

use crate::{occupy, serving, start};

#[tokio::test]
async fn the_service_answers_in_the_formats_of_coze_loop() {
    let code = start(|options| (options.runs_max, options.queue) = (1, 0)).await;
    let open =
        code.serve(ServeOptions { listen: "0.0.0.0:0".into(), ..ServeOptions::default() }).await;
    assert!(matches!(open, Err(ServeError::NoToken(_))));
    let server = code
        .serve(ServeOptions {
            listen: "127.0.0.1:0".into(),
            token: Some("sesame".into()),
            metrics: None,
        })
        .await
        .unwrap();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let url = |path| format!("http://{}/{path}", server.addresses()[0]);
    let request = || client.post(url("run_code")).bearer_auth("sesame");
    let post = async |body: &str| {
        let response = request().body(body.to_owned()).send().await.unwrap();
        (response.status().as_u16(), response.json::<Value>().await.unwrap())
    };

    let run = r#"{"language": "Python", "code": "print(1); return_val(input_data)", "input": [2], "timeout": 0, "priority": "high"}"#;
    let (status, answer) = post(run).await;
    assert_eq!(
        (status, &answer["output"]),
        (200, &json!({ "stdout": "1\n", "stderr": "", "ret_val": "[2]" }))
    );
    let metadata = &answer["metadata"];
    assert_eq!(
        json!(["language", "status", "exit_code", "timed_out"].map(|key| &metadata[key])),
        json!(["python", "success", 0, false])
    );
    assert!(
        answer["workload_info"]["id"].is_string()
            && metadata["duration"].is_u64()
            && metadata["runtime"].is_string()
    );
    for (body, status, error) in [
        ("{", 400, "Invalid JSON format"),
        (r#"{"language": "js"}"#, 400, "Missing required parameter: code"),
        (r#"{"language": "c", "code": "1"}"#, 400, "Unsupported language"),
        (r#"{"language": "js", "code": "for (;;);", "timeout": 50}"#, 200, "Execution timeout"),
        (
            &json!({ "language": "js", "code": "1".repeat(1_100_000) }).to_string(),
            413,
            "Request too large",
        ),
    ] {
        let (got, answer) = post(body).await;
        assert_eq!(
            (got, &answer["error"], answer["details"].is_string()),
            (status, &json!(error), true)
        );
    }
    assert_eq!(client.post(url("run_code")).send().await.unwrap().status(), 401);
    assert_eq!(request().header("origin", "null").send().await.unwrap().status(), 403);

    let _running = occupy(&code).await;
    assert_eq!(post(run).await.0, 429);
    for (path, wanted) in [
        ("health", r#""status":"healthy""#),
        ("metrics", r#"umbel_code_runs_total{language="python",outcome="busy"}"#),
    ] {
        let text = client.get(url(path)).send().await.unwrap().text().await.unwrap();
        assert!(text.contains(wanted), "{text}");
    }
}

#[tokio::test]
async fn a_server_for_a_private_network_needs_no_token() {
    let code = start(|_| {}).await;
    // This address is on loopback, but only the resolver knows that.
    let options = || serving("127.1:0");
    assert!(matches!(code.serve(options()).await, Err(ServeError::NoToken(_))));
    let server = code.serve_private_network(options()).await.unwrap();
    let url = format!("http://{}", server.addresses()[0]);
    let client = start(|options| *options = options.clone().faas(Language::JavaScript, url)).await;
    let done = client.run(Run::new("js", "return_val(1)")).await.unwrap();
    assert_eq!(done.ret_val.as_deref(), Some("1"));
}

#[tokio::test]
async fn the_client_repeats_a_request_only_if_it_was_not_executed() {
    let (routes, script) =
        (Routes::new(), Arc::new(Mutex::new(Vec::<(StatusCode, String)>::new())));
    let answers = script.clone();
    routes
        .mount("/run_code", Router::new().fallback(async move |_: String| answers.lock().remove(0)))
        .unwrap()
        .keep();
    let server = HttpServer::builder(routes).listen("127.0.0.1:0").start().await.unwrap();
    let code = start(|options| {
        *options =
            options.clone().faas(Language::Python, format!("http://{}/", server.addresses()[0]))
    })
    .await;
    let run = async |answers: &[(u16, &str)]| {
        let with_spare = answers.iter().chain(&[(200, "")]);
        *script.lock() = with_spare
            .map(|(status, body)| (StatusCode::from_u16(*status).unwrap(), body.to_string()))
            .collect();
        let result = code.run(Run::new("py", "1")).await;
        assert_eq!(script.lock().len(), 1);
        result
    };
    // The first request finds out which kind of server this is. It does not contain the code.
    assert_eq!(run(&[(500, "")]).await.unwrap_err().executed(), Executed::No);
    let finished = r#"{"output": {"stdout": "a"}, "metadata": {"ended": "finished"}}"#;
    let done = run(&[(200, finished), (503, ""), (200, finished)]).await.unwrap();
    assert_eq!((done.ended, done.stdout.as_str(), done.ret_val), (Ended::Finished, "a", None));
    assert_eq!(run(&[(429, ""); 4]).await, Err(RunError::Busy));
    assert_eq!(
        run(&[(408, r#"{"error": "Execution timeout"}"#)]).await.unwrap().ended,
        Ended::TimedOut
    );
    let huge = json!({ "output": { "stdout": "x".repeat(5 << 20) } }).to_string();
    let foreign = r#"{"output": {}, "metadata": {"status": "success"}}"#;
    for answer in [(500, "{}"), (200, "{}"), (200, "<html>"), (200, &huge), (200, foreign)] {
        assert_eq!(run(&[answer]).await.unwrap_err().executed(), Executed::Unknown);
    }
}
