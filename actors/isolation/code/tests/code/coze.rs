//! coze-loop's protocol in both directions, against stand-ins that behave as its client and servers do.

use std::process::Stdio;
use std::time::Duration;

use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use umbel_code::{Code, Ended, Language, Run};
use umbel_http::{HttpServer, Routes};

use crate::{serving, start};

const PYTHON: &str = "def return_val(text):
    print('__COZE_RETURN_VAL_START__', text, '__COZE_RETURN_VAL_END__', sep='\\n')\n";
const JAVASCRIPT: &str = "function return_val(text) { console.log(text) }\n";

async fn serve() -> HttpServer {
    start(|_| {}).await.serve(serving("127.0.0.1:0")).await.unwrap()
}

/// Posts code as coze-loop does, which would repeat the request after any status but 200.
async fn post(server: &HttpServer, language: &str, code: &str, timeout: u64) -> Value {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client.post(format!("http://{}/run_code", server.addresses()[0]));
    let body = json!({ "language": language, "code": code, "timeout": timeout, "ext": {} });
    let response = request.json(&body).send().await.unwrap();
    assert_eq!(response.status(), 200, "{code}");
    response.json().await.unwrap()
}

#[tokio::test]
async fn a_value_that_an_evaluator_prints_becomes_the_return_value() {
    let server = serve().await;
    for (language, own, code, stdout, value) in [
        ("python", PYTHON, "print(1, end=''); return_val(2); print(3)", "13\n", "2"),
        ("python", PYTHON, "print({})", "{}\n", ""),
        ("js", JAVASCRIPT, "console.log('{}'); return_val('{\"a\":1}')", "{}\n", "{\"a\":1}"),
        // An evaluator that has failed returns null. Its earlier output is no score.
        ("js", JAVASCRIPT, "console.log('{}'); return_val('null')", "{}\n", "null"),
        ("js", JAVASCRIPT, "console.log('{ a }')", "{ a }\n", ""),
        ("js", "", "console.log('{}')", "{}\n", ""),
    ] {
        let answer = post(&server, language, &format!("{own}{code}"), 0).await;
        assert_eq!(answer["output"], json!({ "stdout": stdout, "stderr": "", "ret_val": value }));
        assert_eq!(answer.get("error"), None);
    }
}

#[tokio::test]
async fn a_failure_that_the_output_does_not_show_is_an_error_with_the_status_200() {
    let server = serve().await;
    for (code, timeout, error) in [
        ("while True: pass", 50, "Execution timeout"),
        ("b'x' * (200 << 20)", 0, "Memory limit"),
        ("print('x' * 3_000_000)", 0, "Output limit"),
        ("import ctypes; ctypes.string_at(0)", 0, "status 139"),
        ("raise SystemExit(3)", 0, "status 3"),
        ("return_val(1); 1 / 0", 0, "ZeroDivisionError"),
    ] {
        let answer = post(&server, "python", &format!("{PYTHON}{code}"), timeout).await;
        assert!(answer["error"].as_str().is_some_and(|text| text.contains(error)), "{code}");
    }
}

/// Runs a program on the host, and returns its standard output and its standard error.
async fn execute(program: &str, request: &Value) -> [String; 2] {
    let mut command = tokio::process::Command::new(program);
    command.arg("-").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn().unwrap();
    let code = request["code"].as_str().unwrap();
    child.stdin.take().unwrap().write_all(code.as_bytes()).await.unwrap();
    let (mut out, mut err) = (child.stdout.take().unwrap(), child.stderr.take().unwrap());
    let (mut stdout, mut stderr) = (String::new(), String::new());
    let both =
        async { tokio::join!(out.read_to_string(&mut stdout), err.read_to_string(&mut stderr)) };
    let limit = Duration::from_millis(request["timeout"].as_u64().unwrap());
    let _ = tokio::time::timeout(limit, both).await;
    [stdout, stderr]
}

/// Starts a server that always reports a success, and knows nothing but `code` and `timeout`.
async fn foreign(language: Language) -> (HttpServer, Code) {
    let answer = async move |Json(request): Json<Value>| {
        let [stdout, stderr] = if language == Language::Python {
            // The real server loses line ends, braces and the standard error.
            let [stdout, _] = execute("/usr/bin/python3", &request).await;
            [stdout.replace(['\n', '{', '}'], ""), String::new()]
        } else {
            let [stdout, stderr] = execute("node", &request).await;
            [format!("{{\"stdout\":\"\",\"stderr\":\"\",\"ret_val\":\"\"}}\n{stdout}"), stderr]
        };
        let output = json!({ "stdout": stdout, "stderr": stderr, "ret_val": "" });
        Json(json!({ "output": output, "metadata": { "duration": 1, "status": "success" } }))
    };
    let routes = Routes::new();
    routes.mount("/run_code", Router::new().fallback(answer)).unwrap().keep();
    let server = HttpServer::builder(routes).listen("127.0.0.1:0").start().await.unwrap();
    let url = format!("http://{}", server.addresses()[0]);
    (server, start(|options| *options = options.clone().faas(language, url)).await)
}

/// Checks a program that uses all inputs and outputs, and then programs that fail.
async fn check(language: Language, working: &str, failing: &[(&str, i32, &str)], endless: &str) {
    let (_server, code) = foreign(language).await;
    let run = |text| Run::new(language.name(), text).input(1).stdin("é\n");
    let done = code.run(run(working)).await.unwrap();
    assert_eq!(
        (done.ended, done.stdout.as_str(), done.stderr.as_str(), done.ret_val.as_deref()),
        (Ended::Finished, "{}\né\n", "careful\n", Some("[2]"))
    );
    for &(text, status, error) in failing {
        let done = code.run(run(text)).await.unwrap();
        assert_eq!((done.ended, done.exit_code), (Ended::Raised, status), "{text}");
        assert!(done.stderr.contains(error), "{done:?}");
    }
    let done = code.run(run(endless).timeout(Duration::from_millis(100))).await.unwrap();
    assert_eq!(done.ended, Ended::TimedOut);
    assert_eq!(code.validate(language.name(), endless).await, Ok(None));
    assert!(code.validate(language.name(), "x = = 1").await.unwrap().is_some());
    assert!(code.health().await[&language].is_ok());
}

#[tokio::test]
async fn python_on_a_foreign_server_has_its_inputs_and_its_true_outcome() {
    let working = "import sys\nprint({}); print(input()); print('careful', file=sys.stderr)
return_val([input_data + 1])";
    let failing = [("\n1 / 0", 1, "line 2"), ("exit(3)", 3, ""), ("x = = 1", 1, "SyntaxError")];
    check(Language::Python, working, &failing, "while True: pass").await;

    let (_server, code) = foreign(Language::Python).await;
    let done = code.run(Run::new("py", "import os; os._exit(0)")).await.unwrap();
    assert_eq!(done.ended, Ended::Crashed);
    let refused = code.run_for_files(Run::new("py", "1"), Default::default()).await;
    assert!(refused.unwrap_err().to_string().contains("only Umbel's servers"));
}

#[tokio::test]
async fn javascript_on_a_foreign_server_has_its_inputs_and_its_true_outcome() {
    if std::process::Command::new("node").arg("-v").output().is_err() {
        return umbel_testkit::skip("node", "apt-get install nodejs");
    }
    let working = "console.log('{}'); console.log(await readline()); console.error('careful')
setTimeout(() => return_val([input_data + 1]))";
    let failing = [
        ("throw new Error('boom')", 1, "boom"),
        ("setTimeout(() => Promise.reject(new Error('late')))", 1, "late"),
        ("await new Promise(() => {})", 1, "never settle"),
        ("process.exitCode = 3", 3, ""),
        ("x = = 1", 1, "SyntaxError"),
    ];
    check(Language::JavaScript, working, &failing, "for (;;);").await;
}
