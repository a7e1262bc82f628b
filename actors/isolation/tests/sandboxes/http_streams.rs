//! Files, jobs and ports over REST, through a real client.

use std::time::Duration;

use reqwest::{RequestBuilder, Response};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use umbel_http::{HttpOptions, HttpServer, Routes};
use umbel_isolation::sandboxes::{SandboxRef, Start};

use crate::jobs::shows;
use crate::ports::serve;
use crate::support::{Place, all_bytes, command, until};

struct Client {
    place: Place,
    sandbox: SandboxRef,
    server: HttpServer,
    prefix: String,
}

impl Client {
    async fn start(deadline: Duration) -> Self {
        let (place, routes) = (Place::new(|_| {}).await, Routes::new());
        place.sandboxes.mount(&routes, "sesame".into()).unwrap().keep();
        let options = HttpOptions { deadline, ..HttpOptions::default() };
        let server = HttpServer::builder(routes).listen("127.0.0.1:0").options(options);
        let sandbox = place.create("small").await;
        let prefix = format!("/api/runtime/sandboxes/{}", sandbox.id());
        Self { place, sandbox, server: server.start().await.unwrap(), prefix }
    }

    async fn new() -> Self {
        Self::start(crate::support::LONG).await
    }

    fn request(&self, route: &str) -> RequestBuilder {
        let (method, path) = route.split_once(' ').unwrap();
        let client =
            reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        let url = format!("http://{}{}{path}", self.server.addresses()[0], self.prefix);
        client.build().unwrap().request(method.parse().unwrap(), url).bearer_auth("sesame")
    }

    async fn send(&self, route: &str, body: impl Into<reqwest::Body>) -> Response {
        self.request(route).body(body).send().await.unwrap()
    }

    async fn json(&self, route: &str, body: Value) -> Value {
        self.send(route, body.to_string()).await.json().await.unwrap()
    }

    /// Opens a connection, and sends the head of a request with further text.
    async fn raw(&self, route: &str, rest: &str) -> TcpStream {
        let mut socket = TcpStream::connect(self.server.addresses()[0].to_string()).await.unwrap();
        let line = route.replace(' ', &format!(" {}", self.prefix));
        let head = format!("{line} HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer sesame\r\n{rest}");
        socket.write_all(head.as_bytes()).await.unwrap();
        socket
    }
}

#[tokio::test]
async fn a_file_goes_in_and_out_unchanged_and_a_run_lists_what_it_wrote() {
    let (client, bytes) = (Client::new().await, all_bytes(400_000));
    let uploaded = client.send("PUT /files?path=in/a%20b", bytes.clone()).await;
    assert_eq!(uploaded.json::<Value>().await.unwrap(), json!({ "size_bytes": 400_000 }));
    let copy = json!({ "command": ["cp", "a b", "copy"], "directory": "in", "files": "." });
    let ran = client.json("POST /run", copy).await;
    assert_eq!((&ran["exit"], &ran["files"][1]), (&json!({ "code": 0 }), &Value::Null));
    assert_eq!(ran["files"][0]["path"], "in/copy");
    assert!(client.send("GET /files?path=in/copy", "").await.bytes().await.unwrap() == bytes);
    let as_json = client.request("PUT /files?path=a").json(&1).send().await.unwrap();
    assert_eq!(as_json.status(), 200);
    let form = client.request("PUT /files?path=a").header("content-type", "multipart/form-data");
    assert_eq!(form.send().await.unwrap().status(), 415);
}

#[tokio::test]
async fn transfers_that_break_off_leave_no_file_and_never_look_whole() {
    let client = Client::new().await;
    let count = async || client.sandbox.list(".").await.unwrap().len();
    let socket = client.raw("PUT /files?path=half", "Content-Length: 9\r\n\r\nhalf").await;
    until("the upload has begun", async || count().await == 1).await;
    drop(socket);
    until("nothing is left", async || count().await == 0).await;
    client.sandbox.run(command(["truncate", "--size=10G", "large"])).await.unwrap();
    let download = client.send("GET /files?path=large", "").await;
    assert_eq!(download.content_length(), Some(10 << 30));
    client.sandbox.terminate().await.unwrap();
    assert!(download.bytes().await.is_err());
}

#[tokio::test]
async fn a_run_beyond_the_deadline_of_the_server_returns_its_outcome_or_breaks_off() {
    let client = Client::start(Duration::from_secs(2)).await;
    let run = |script| json!({ "command": ["sh", "-c", script], "timeout_ms": 900_000 });
    let ran = client.json("POST /run", run("sleep 2.2; echo built")).await;
    assert_eq!(ran["stdout"], "built\n", "{ran}");
    let pending = client.send("POST /run", run("exec sleep 900").to_string()).await;
    client.place.sandboxes.shutdown().await;
    assert!(pending.bytes().await.is_err());
}

#[tokio::test]
async fn a_run_that_fails_before_the_deadline_of_the_server_has_the_status_of_its_failure() {
    let client = Client::new().await;
    let run = json!({ "command": ["sh", "-c", "sleep 1.5; touch late; exec sleep 900"], "timeout_ms": 900_000 });
    let end = async {
        until("it has run for a while", async || client.sandbox.download("late").await.is_ok())
            .await;
        client.place.sandboxes.shutdown().await;
    };
    let (response, ()) =
        tokio::join!(client.request("POST /run").body(run.to_string()).send(), end);
    assert!(!response.unwrap().status().is_success());
}

#[tokio::test]
async fn a_job_streams_its_output_and_takes_input() {
    let client = Client::new().await;
    let started = client.json("POST /jobs", json!({ "command": ["cat"] })).await;
    let job = format!("/jobs/{}", started["id"].as_str().unwrap());
    let mut output = client.send(&format!("GET {job}/output"), "").await;
    client.send(&format!("POST {job}/input"), vec![0xff, 0]).await;
    let mut line = async || loop {
        if let Ok(line) = serde_json::from_slice::<Value>(&output.chunk().await.unwrap().unwrap()) {
            return line;
        }
    };
    assert_eq!(line().await, json!({ "stdout": "/wA=", "next": 2 }));
    let so_far = client.json(&format!("GET {job}/output?from=1&follow=false"), json!(0)).await;
    assert_eq!(so_far, json!({ "stdout": "AA==", "next": 2 }));
    client.send(&format!("POST {job}/input?close=true"), "").await;
    assert_eq!(line().await, json!({ "exit": { "code": 0 }, "next": 2 }));
    let flood = client.sandbox.start(["head", "-c", "2000000", "/dev/zero"]).await.unwrap();
    flood.wait().await.unwrap();
    let late = client.send(&format!("GET /jobs/{}/output", flood.id()), "").await;
    let first: Value = late.text().await.unwrap().lines().next().unwrap().parse().unwrap();
    assert!(
        first["missed_bytes"].as_u64() > Some(900_000) && first["next"] == first["missed_bytes"]
    );
}

#[tokio::test]
async fn a_terminal_is_started_and_resized() {
    let client = Client::new().await;
    if client.place.has_namespaces_or_skips() {
        let size = |rows| json!({ "rows": rows, "columns": 80 });
        let started =
            client.json("POST /jobs", json!({ "command": ["sh"], "terminal": size(9) })).await;
        let job = client.sandbox.job(started["id"].as_str().unwrap());
        let route = format!("PUT /jobs/{}/size", job.id());
        assert_eq!(client.send(&route, size(0).to_string()).await.status(), 400);
        assert_eq!(client.send(&route, size(30).to_string()).await.status(), 204);
        client.send(&format!("POST /jobs/{}/input", job.id()), "stty size\n").await;
        shows(&job, "30 80").await;
    }
}

#[tokio::test]
async fn the_proxy_reaches_a_real_server_and_keeps_its_redirects_below_the_route() {
    let client = Client::new().await;
    if !client.place.has_namespaces_or_skips() {
        return;
    }
    assert_eq!(client.send("GET /ports/8000", "").await.status(), 502);
    client.sandbox.upload("site/a b/data", &*all_bytes(300_000)).await.unwrap();
    let server = Start::new(["/usr/bin/python3", "-um", "http.server", "8000"]).directory("site");
    shows(&client.sandbox.start(server).await.unwrap(), "Serving").await;
    let file = client.send("GET /ports/8000/a%20b/data?x=1", "").await;
    assert!(file.bytes().await.unwrap() == all_bytes(300_000));
    let moved = client.send("GET /ports/8000/a%20b", "").await;
    assert_eq!(moved.headers()["location"], format!("{}/ports/8000/a%20b/", client.prefix));
    assert_eq!(client.send("GET /ports/8000/none", "").await.status(), 404);
}

#[tokio::test]
async fn the_proxy_carries_an_upgrade_and_never_the_token() {
    let client = Client::new().await;
    if !client.place.has_namespaces_or_skips() {
        return;
    }
    let mirror = r"
server = socket.create_server(('127.0.0.1', 0))
print(server.getsockname()[1], 'listens')
client = server.accept()[0]
head = client.recv(65536)
client.sendall(b'HTTP/1.1 101 Go\r\nConnection: Upgrade\r\nUpgrade: mirror\r\n\r\n' + head)
while data := client.recv(65536): client.sendall(data)";
    let (_, port) = serve(&client.sandbox, mirror).await;
    let headers = "Connection: Upgrade\r\nUpgrade: mirror\r\nCookie: a=1\r\n\r\n";
    let mut socket = client.raw(&format!("GET /ports/{port}/live?x=%2F"), headers).await;
    let mut seen = String::new();
    while !seen.contains("\r\n\r\n") {
        seen.push(socket.read_u8().await.unwrap().into());
    }
    socket.write_all(b"ping").await.unwrap();
    socket.shutdown().await.unwrap();
    socket.read_to_string(&mut seen).await.unwrap();
    assert!(seen.starts_with("HTTP/1.1 101") && seen.ends_with("\r\n\r\nping"), "{seen}");
    assert!(seen.contains("GET /live?x=%2F HTTP/1.1") && seen.contains("cookie: a=1"), "{seen}");
    assert!(!seen.contains("sesame"), "{seen}");
}
