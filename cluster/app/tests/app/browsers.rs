//! Real clients that read feeds by server-sent events and WebSockets.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::{SinkExt, Stream, StreamExt, stream};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};
use umbel::App;
use umbel::durable::Turn;
use umbel::http::axum::Router;
use umbel::http::axum::body::{Body, to_bytes};
use umbel::http::axum::extract::{Path, State, WebSocketUpgrade};
use umbel::http::axum::http::{Request, StatusCode};
use umbel::http::axum::response::IntoResponse;
use umbel::http::axum::routing::get;
use umbel::http::{HttpOptions, HttpServer, LastEventId, Problem, Routes, sse, websocket};
use umbel::live::{FeedError, Start};
use umbel::modules::{Dependents, HttpConfig, Module, ModuleContext, RuntimeOptions};
use umbel_testkit::modules::BareRuntime;

use crate::fixture;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A deadline that no test waits for.
const HOUR: Duration = Duration::from_secs(3600);

type Socket = WebSocketStream<TcpStream>;

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.expect("the work ends in time")
}

async fn until(mut is_so: impl FnMut() -> bool) {
    umbel_testkit::until(TIMEOUT, "the condition holds", async || is_so()).await;
}

/// A module that counts its open feeds and their items.
#[derive(Clone, Default)]
#[expect(clippy::redundant_allocation, reason = "the inner `Arc` counts only the feeds")]
struct News(Arc<Arc<AtomicUsize>>);

impl News {
    fn open(&self) -> usize {
        Arc::strong_count(&*self.0) - 1
    }

    fn feed(&self, kind: &str) -> impl Stream<Item = Result<String, FeedError>> + use<> {
        let items = match kind {
            "flood" => stream::repeat("x".repeat(10_000)).boxed(),
            "short" => stream::iter(["hi".to_owned()]).boxed(),
            _ => stream::iter(["hi".to_owned()]).chain(stream::pending()).boxed(),
        };
        let count = (*self.0).clone();
        let failure = (kind == "broken").then(|| Err(FeedError::Failed("broken".into())));
        stream::iter(failure)
            .chain(items.inspect(move |_| _ = count.fetch_add(1, Ordering::SeqCst)).map(Ok))
    }

    fn router(&self) -> Router {
        let events = async |news: State<Self>, kind: Path<String>| sse(news.feed(&kind));
        Router::new()
            .route("/sse/{kind}", get(events).post(events))
            .route("/ws/{kind}", get(socket))
            .with_state(self.clone())
    }
}

async fn socket(
    news: State<News>,
    kind: Path<String>,
    upgrade: WebSocketUpgrade,
) -> impl IntoResponse {
    let socket = websocket(upgrade, news.feed(&kind));
    socket.message_bytes_max(100).on_message(async |status: u16| match status {
        200 => Ok("fine"),
        _ => Err(Problem::new(StatusCode::from_u16(status).expect("this is a status"))),
    })
}

impl Module for News {
    fn name(&self) -> &str {
        "news"
    }

    fn routes(&self, _: &ModuleContext) -> Router {
        self.router()
    }
}

/// Starts a server for one connection and three readers.
async fn serve(stall: Duration) -> (HttpServer, SocketAddr, News) {
    let (routes, news) = (Routes::new(), News::default());
    routes.mount("/news", news.router()).unwrap().keep();
    let options = HttpOptions { connections: 1, stall, ..HttpOptions::default() };
    let builder = HttpServer::builder(routes).listen("127.0.0.1:0").options(options).readers(3);
    let server = builder.origins(["https://friend.test"]).start().await.unwrap();
    let address = server.addresses()[0];
    (server, address, news)
}

async fn listen(address: SocketAddr, kind: &str) -> reqwest::Response {
    let request = reqwest::Client::new().get(format!("http://{address}/news/sse/{kind}"));
    soon(request.header("accept", "text/event-stream").send()).await.unwrap()
}

async fn listen_by_http2(address: SocketAddr, kind: &str) -> Body {
    let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let mut builder = http2::Builder::new(TokioExecutor::new());
    let (mut sender, connection) =
        builder.initial_stream_window_size(1000).handshake(io).await.unwrap();
    tokio::spawn(connection);
    let request = Request::get(format!("http://{address}/news/sse/{kind}")).body(Body::empty());
    Body::new(soon(sender.send_request(request.unwrap())).await.unwrap().into_body())
}

async fn connect(address: SocketAddr, kind: &str) -> Result<Socket, Box<Error>> {
    let stream = TcpStream::connect(address).await.unwrap();
    Ok(soon(client_async(format!("ws://{address}/news/ws/{kind}"), stream)).await?.0)
}

/// Returns the next event, or the code of a close frame.
async fn next(socket: &mut Socket) -> Value {
    loop {
        match soon(socket.next()).await.unwrap().unwrap() {
            Message::Text(text) => return serde_json::from_str(&text).unwrap(),
            Message::Close(frame) => return frame.map(|it| u16::from(it.code)).into(),
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_complete_feed_arrives_by_each_protocol() {
    let (_server, address, _) = serve(HOUR).await;
    let end = "\n\ndata: \"hi\"\nid: ~\n\nevent: end\ndata: null\nretry: 86400000\n\n";
    let response = listen(address, "short").await;
    assert_eq!(response.headers()["content-type"], "text/event-stream");
    assert_eq!(response.headers()["x-accel-buffering"], "no");
    assert!(soon(response.text()).await.unwrap().ends_with(end));
    let chunked = format!("{end}\r\n0\r\n\r\n");
    for (request, end) in [
        ("GET /news/sse/short HTTP/1.0", end),
        ("GET /news/sse/short HTTP/1.0\r\nConnection: keep-alive", end),
        ("GET /healthz HTTP/1.1\r\n\r\nGET /news/sse/short HTTP/1.1", &chunked),
        ("POST /news/sse/short HTTP/1.1\r\nConnection: close", &chunked.replace("id: ~\n", "")),
        ("HEAD /news/sse/quiet HTTP/1.0", "GMT\r\n\r\n"),
    ] {
        let mut raw = TcpStream::connect(address).await.unwrap();
        raw.write_all(format!("{request}\r\n\r\n").as_bytes()).await.unwrap();
        let mut text = String::new();
        soon(raw.read_to_string(&mut text)).await.unwrap();
        assert!(text.ends_with(end), "{request}: {text:?}");
    }
    let mut socket = connect(address, "short").await.unwrap();
    assert_eq!(next(&mut socket).await, json!({"event": "message", "data": "hi", "id": "~"}));
    assert_eq!(next(&mut socket).await["event"], "end");
    assert_eq!(next(&mut socket).await, 1000);
    let body = to_bytes(listen_by_http2(address, "short").await, 1000);
    assert!(soon(body).await.unwrap().ends_with(end.as_bytes()));
}

#[tokio::test]
async fn readers_have_their_own_limit_and_free_their_feeds_when_they_leave() {
    let (server, address, news) = serve(HOUR).await;
    let readers = (listen(address, "quiet").await, connect(address, "quiet").await.unwrap());
    let third = listen(address, "quiet").await;
    let refused = listen(address, "quiet").await;
    assert_eq!(refused.status(), 200);
    assert!(soon(refused.text()).await.unwrap().starts_with("event: unavailable\n"));
    let refused = connect(address, "quiet").await.unwrap_err();
    assert!(matches!(&*refused, Error::Http(it) if it.status() == 503), "{refused}");
    assert_eq!(
        soon(reqwest::get(format!("http://{address}/healthz"))).await.unwrap().status(),
        200
    );
    drop(third);
    until(|| (server.readers(), news.open()) == (2, 2)).await;
    let third = listen_by_http2(address, "quiet").await;
    assert_eq!(server.readers(), 3);
    drop((readers, third));
    until(|| (server.readers(), server.connections(), news.open()) == (0, 0, 0)).await;
}

#[tokio::test]
async fn a_reader_that_never_reads_gets_few_items_and_is_closed() {
    let (server, address, news) = serve(Duration::from_millis(200)).await;
    let _readers = (
        listen(address, "flood").await,
        connect(address, "flood").await.unwrap(),
        listen_by_http2(address, "flood").await,
    );
    until(|| (server.readers(), news.open()) == (0, 0)).await;
    assert!(news.0.load(Ordering::SeqCst) < 2000, "{:?}", news.0);
}

#[tokio::test]
async fn a_page_of_another_origin_cannot_open_a_websocket() {
    let (_server, address, news) = serve(HOUR).await;
    for (origin, wanted) in [
        ("http://own.test:8080", 101),
        ("https://proxy.test", 101),
        ("https://friend.test", 101),
        ("http://own.test:8081", 403),
        ("https://other.test", 403),
        ("null", 403),
    ] {
        let mut request = "ws://own.test:8080/news/ws/quiet".into_client_request().unwrap();
        request.headers_mut().insert("origin", origin.parse().unwrap());
        request.headers_mut().insert("x-forwarded-host", "proxy.test:443".parse().unwrap());
        let stream = TcpStream::connect(address).await.unwrap();
        let items = news.0.load(Ordering::SeqCst);
        let status = match soon(client_async(request, stream)).await {
            Ok((_, response)) => response.status(),
            Err(Error::Http(response)) => response.status(),
            Err(why) => panic!("{origin}: {why}"),
        };
        assert_eq!(status, wanted, "{origin}");
        until(|| news.open() == 0).await;
        assert!(wanted == 101 || news.0.load(Ordering::SeqCst) == items);
    }
}

#[tokio::test]
async fn a_websocket_that_answers_no_ping_is_closed() {
    let (server, address, news) = serve(Duration::from_secs(30)).await;
    let mut socket = connect(address, "quiet").await.unwrap();
    next(&mut socket).await;
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(47)).await;
    assert_eq!((server.readers(), news.open()), (0, 0));
}

#[tokio::test]
async fn a_websocket_outlasts_refused_messages_but_not_a_large_one() {
    let (_server, address, news) = serve(HOUR).await;
    let mut socket = connect(address, "quiet").await.unwrap();
    next(&mut socket).await;
    for message in ["200", "409", "no JSON", "0"] {
        socket.send(message.into()).await.unwrap();
    }
    assert_eq!(next(&mut socket).await, json!({"event": "handled", "number": 1, "data": "fine"}));
    for (number, status) in [(2, 409), (3, 422), (4, 500)] {
        let event = next(&mut socket).await;
        assert_eq!(event["number"], number);
        assert!(event["event"] == "refused" && event["data"]["status"] == status, "{event}");
    }
    socket.send("1".repeat(101).into()).await.unwrap();
    assert_eq!(next(&mut socket).await, 1008);
    assert_eq!(news.open(), 0);
}

#[tokio::test]
async fn a_websocket_handles_no_message_after_its_main_feed_has_failed() {
    let (_server, address, _) = serve(HOUR).await;
    let mut socket = connect(address, "broken").await.unwrap();
    socket.send("200".into()).await.unwrap();
    assert_eq!(next(&mut socket).await["event"], "failed");
    let mut last = next(&mut socket).await;
    if last["event"] == "refused" {
        last = next(&mut socket).await;
    }
    assert_eq!(last, 1001);
}

#[tokio::test]
async fn a_websocket_that_the_server_ends_answers_or_refuses_each_message() {
    for kind in ["short", "quiet"] {
        let (server, address, _) = serve(HOUR).await;
        let mut socket = connect(address, kind).await.unwrap();
        for _ in 0..200 {
            socket.feed("200".into()).await.unwrap();
        }
        socket.flush().await.unwrap();
        let reading = async {
            let mut numbers = Vec::new();
            while let Some(Ok(message)) = socket.next().await {
                let Ok(json) = message.to_text().unwrap().parse::<Value>() else { continue };
                numbers.extend(json["number"].as_u64());
                numbers.extend(json["refused_from"].as_u64().unwrap_or(201)..=200);
            }
            numbers
        };
        let (numbers, _) = tokio::join!(soon(reading), soon(server.shutdown(HOUR)));
        assert_eq!(numbers, Vec::from_iter(1..=200), "{kind}");
    }
}

#[tokio::test]
async fn a_complete_websocket_waits_for_a_slow_client_until_a_shutdown() {
    let (server, address, news) = serve(HOUR).await;
    let mut socket = connect(address, "short").await.unwrap();
    next(&mut socket).await;
    until(|| news.open() == 0).await;
    tokio::time::pause();
    tokio::time::sleep(TIMEOUT).await;
    tokio::time::resume();
    assert_eq!(server.readers(), 1);
    soon(server.shutdown(HOUR)).await;
}

#[tokio::test]
async fn only_the_repetition_of_a_feed_without_positions_begins_with_reset() {
    let (_server, address, _) = serve(HOUR).await;
    let reset = "event: reset\ndata: {\"reason\":\"repeated\"}\nid: -\n\n";
    for (last, first) in [("", ""), ("-", ""), ("~", reset)] {
        let request = reqwest::Client::new().get(format!("http://{address}/news/sse/short"));
        let response = soon(request.header("last-event-id", last).send()).await.unwrap();
        let text = soon(response.text()).await.unwrap();
        let (_retry, events) = text.split_once("\n\n").unwrap();
        assert!(events.starts_with(&format!("{first}data: \"hi\"\nid: ~\n")), "{text}");
    }
    let mut socket = connect(address, "quiet?last_event_id=%7E").await.unwrap();
    assert_eq!(next(&mut socket).await["event"], "reset");
    assert_eq!(next(&mut socket).await["data"], "hi");
}

#[tokio::test]
async fn a_websocket_with_an_endless_feed_handles_messages_and_answers_a_close() {
    let (_server, address, _) = serve(HOUR).await;
    let mut socket = connect(address, "flood").await.unwrap();
    socket.send("409".into()).await.unwrap();
    soon(async { while next(&mut socket).await["event"] != "refused" {} }).await;
    let mut socket = connect(address, "quiet").await.unwrap();
    next(&mut socket).await;
    socket.close(None).await.unwrap();
    assert_eq!(next(&mut socket).await, Value::Null);
}

#[tokio::test]
async fn the_shutdown_of_a_plain_server_ends_its_feeds_cleanly() {
    let (server, address, news) = serve(HOUR).await;
    let events = listen(address, "quiet").await;
    let mut socket = connect(address, "quiet").await.unwrap();
    next(&mut socket).await;
    let http2 = listen_by_http2(address, "quiet").await;
    assert_eq!(soon(server.shutdown(HOUR)).await, 0);
    assert_eq!(news.open(), 0);
    assert!(!soon(events.text()).await.unwrap().contains("event:"));
    soon(to_bytes(http2, 1000)).await.unwrap();
    assert_eq!(next(&mut socket).await, 1001);
}

#[tokio::test]
async fn a_reload_and_a_shutdown_do_not_wait_for_readers_that_never_read() {
    let news = News::default();
    let module = news.clone();
    let mut config = HttpConfig::new("127.0.0.1:0");
    config.stall = Some(HOUR);
    let builder = BareRuntime::new("paper").module(move || module.clone()).http(config);
    let options = RuntimeOptions { drain: HOUR, ..RuntimeOptions::default() };
    let runtime = builder.options(options).start().await.unwrap();
    let address = runtime.http_addresses()[0];
    for is_reload in [true, false] {
        let _stalled = (
            listen(address, "flood").await,
            connect(address, "flood").await.unwrap(),
            listen_by_http2(address, "flood").await,
        );
        let events = listen(address, "quiet").await;
        let mut socket = connect(address, "quiet").await.unwrap();
        next(&mut socket).await;
        match is_reload {
            true => soon(runtime.reload("news")).await.unwrap(),
            false => assert!(soon(runtime.shutdown(HOUR)).await),
        }
        until(|| news.open() == 0).await;
        assert!(!soon(events.text()).await.unwrap().contains("event:"));
        assert_eq!(next(&mut socket).await, 1001);
    }
}

#[tokio::test]
async fn only_an_event_source_with_a_position_gets_an_event_in_place_of_503() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("paper", folder.path(), "").module(News::default).durable::<Room>();
    let app = app.start().await.unwrap();
    let address = app.http_addresses()[0];
    app.runtime().unload("news", Dependents::Refuse).await.unwrap();
    let position = soon(app.get::<Room>("lobby").events(Start::Oldest).started()).await.unwrap();
    let resume = async |id: &str| {
        let request = reqwest::Client::new().get(format!("http://{address}/news/sse/quiet"));
        let request = request.header("accept", "text/event-stream").header("last-event-id", id);
        soon(request.send()).await.unwrap()
    };
    let response = resume(position.as_str()).await;
    assert_eq!(response.status(), 200);
    assert!(soon(response.text()).await.unwrap().starts_with("event: unavailable\n"));
    for other in ["", "7", "1.5"] {
        assert_eq!(resume(other).await.status(), 503);
    }
    soon(app.shutdown(HOUR)).await;
}

struct Weather;

impl Module for Weather {
    fn name(&self) -> &str {
        "weather"
    }

    fn routes(&self, _: &ModuleContext) -> Router {
        News::default().router()
    }
}

#[tokio::test]
async fn a_reload_keeps_the_readers_of_other_modules() {
    let news = News::default();
    let module = news.clone();
    let builder = BareRuntime::new("paper").module(move || module.clone()).module(|| Weather);
    let runtime = builder.http(HttpConfig::new("127.0.0.1:0")).start().await.unwrap();
    let address = runtime.http_addresses()[0];
    let _readers = (listen(address, "quiet").await, listen_by_http2(address, "quiet").await);
    let weather = soon(reqwest::get(format!("http://{address}/weather/sse/quiet"))).await.unwrap();
    assert_eq!(weather.status(), 200);
    soon(runtime.reload("weather")).await.unwrap();
    soon(weather.text()).await.unwrap();
    assert_eq!(news.open(), 2);
    soon(runtime.shutdown(HOUR)).await;
}

#[derive(Default, Serialize, Deserialize)]
struct Room;

#[umbel::actor(durable, event = u32)]
impl Room {
    pub fn say(&mut self, line: u32, turn: &mut Turn<Self>) {
        turn.record(&line);
    }
}

/// A type that the events of [`Room`] do not have.
#[derive(Serialize, Deserialize)]
enum Older {
    Line,
}

#[tokio::test]
async fn a_new_event_that_this_node_cannot_decode_is_not_skipped() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("rooms", folder.path(), "").durable::<Room>();
    let app = app.start().await.unwrap();
    app.get::<Room>("lobby").say(1_u32).await.unwrap();
    let events = app.actors::<Room>().events_of::<Older>("lobby", Start::Oldest);
    let body = soon(to_bytes(sse(events).into_response().into_body(), 1000)).await.unwrap();
    assert!(body.ends_with(b"\n\nevent: unavailable\ndata: null\n\n"), "{body:?}");
    soon(app.shutdown(HOUR)).await;
}

/// Returns the first line and the id of the first event, and disconnects.
async fn first_event(app: &App, last: &str) -> (String, String) {
    let request = reqwest::Client::new().get(format!("http://{}/", app.http_addresses()[0]));
    let mut response = soon(request.header("last-event-id", last).send()).await.unwrap();
    let mut text = String::new();
    loop {
        text.push_str(str::from_utf8(&soon(response.chunk()).await.unwrap().unwrap()).unwrap());
        let mut events = text.split_inclusive("\n\n").filter_map(|it| it.strip_suffix("\n\n"));
        if let Some((fields, id)) = events.find_map(|it| it.split_once("\nid: ")) {
            return (fields.lines().next().unwrap().to_owned(), id.to_owned());
        }
    }
}

#[tokio::test]
async fn a_client_of_a_durable_actor_resumes_without_a_gap_even_before_its_first_event() {
    let listen = async |app: State<App>, last: LastEventId| {
        let events = app.get::<Room>("lobby").events(last.or_latest(1));
        sse(events.map(|event| Ok(event?.map(|line| line * 10))))
    };
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("rooms", folder.path(), "")
        .durable::<Room>()
        .routes(Router::new().route("/", get(listen)));
    let app = app.start().await.unwrap();
    let (first, mut last) = first_event(&app, "").await;
    assert_eq!(first, "event: start");
    for line in 1..=3 {
        app.get::<Room>("lobby").say(line).await.unwrap();
    }
    for wanted in ["data: 10", "data: 20", "data: 30"] {
        let (first, id) = first_event(&app, &last).await;
        assert_eq!(first, wanted);
        last = id;
    }
    let (first, last) = first_event(&app, "false").await;
    assert_eq!(first, "event: reset");
    assert_eq!(first_event(&app, &last).await.0, "data: 30");
    soon(app.shutdown(HOUR)).await;
}
