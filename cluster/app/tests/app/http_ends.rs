//! WebSockets, server-sent events and gRPC when their module is reloaded, unloaded or shut down.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};
use tokio_tungstenite::{WebSocketStream, client_async};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;
use umbel::http::axum::body::Body;
use umbel::http::axum::extract::{Path, Request, State};
use umbel::http::axum::response::IntoResponse;
use umbel::http::axum::response::sse::{Event, Sse};
use umbel::http::axum::routing::{get, post};
use umbel::http::axum::{Extension, Router};
use umbel::modules::{
    Dependents, HttpConfig, Module, ModuleContext, Registration, Runtime, RuntimeOptions,
};
use umbel::services::{Failure, ServiceHost};
use umbel_testkit::modules::BareRuntime;

use crate::fixture;

/// A deadline that no test waits for.
const HOUR: Duration = Duration::from_secs(3600);
const SHORT: Duration = Duration::from_millis(100);

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), work).await.expect("the work ends in time")
}

/// A module whose handlers each take a permit before they end.
struct Chat(Arc<Semaphore>);

type Permits = Extension<Arc<Semaphore>>;

impl Module for Chat {
    fn name(&self) -> &str {
        "chat"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        module.service(ServiceHost::new("farewell", || Farewell("bye")));
        Ok(())
    }

    fn prefix(&self) -> String {
        "/".into()
    }

    fn routes(&self, context: &ModuleContext) -> Router {
        Router::new()
            .route("/socket/{kind}", get(socket))
            .route("/farewell", get(farewell))
            .route("/events", get(events).post(events))
            .route("/chat.Chat/One", post(unary))
            .route("/chat.Chat/Many", post(streaming))
            .layer(Extension(self.0.clone()))
            .with_state(context.clone())
    }
}

/// Upgrades the connection by the same calls as axum's `on_upgrade`.
async fn socket(permits: Permits, Path(kind): Path<String>, request: Request) -> impl IntoResponse {
    let response = create_response_with_body(&request, Body::empty).unwrap();
    tokio::spawn(async move {
        let io: Upgraded = hyper::upgrade::on(request).await.unwrap();
        let mut socket =
            WebSocketStream::from_raw_socket(TokioIo::new(io), Role::Server, None).await;
        if kind == "deaf" {
            pending::<()>().await;
        }
        while let Some(Ok(message)) = socket.next().await {
            if message.is_text() {
                socket.send(message).await.unwrap();
            } else if kind == "returning" {
                return;
            }
        }
        permits.acquire().await.unwrap().forget();
    });
    response
}

async fn events(State(context): State<ModuleContext>) -> impl IntoResponse {
    let last = stream::once(async move {
        context.retiring().await;
        Ok::<_, Infallible>(Event::default().data("bye"))
    });
    Sse::new(last.chain(stream::pending()))
}

struct Farewell(&'static str);

#[umbel::actor(service)]
impl Farewell {
    pub fn text(&self) -> String {
        self.0.to_owned()
    }
}

/// Calls the module's own service for the body of the response.
async fn farewell(permits: Permits, State(context): State<ModuleContext>) -> Body {
    Body::from_stream(stream::once(async move {
        permits.acquire().await.unwrap().forget();
        let text = FarewellRef::service(context.services(), "farewell").text().await;
        Ok::<_, Infallible>(text.unwrap_or_else(|why| why.to_string()))
    }))
}

fn codec() -> ProstCodec<String, String> {
    ProstCodec::default()
}

async fn unary(request: Request) -> impl IntoResponse {
    let echo = |request: tonic::Request<String>| async { Ok(request.into_inner().into()) };
    tonic::server::Grpc::new(codec()).unary(service_fn(echo), request).await
}

/// Repeats each message, and ends with a status that only the trailers can carry.
async fn streaming(request: Request) -> impl IntoResponse {
    let echo = |request: tonic::Request<Streaming<String>>| async {
        let end = stream::iter([Err(Status::out_of_range("no more"))]);
        let answers: BoxStream<'static, _> = request.into_inner().chain(end).boxed();
        Ok(tonic::Response::new(answers))
    };
    tonic::server::Grpc::new(codec()).streaming(service_fn(echo), request).await
}

async fn start(drain: Duration) -> (Runtime, Arc<Semaphore>) {
    let permits = Arc::new(Semaphore::new(0));
    let shared = permits.clone();
    let builder = BareRuntime::new("shop").module(move || Chat(shared.clone()));
    let builder = builder.options(RuntimeOptions { drain, ..RuntimeOptions::default() });
    (builder.http(HttpConfig::new("127.0.0.1:0")).start().await.unwrap(), permits)
}

async fn connect(runtime: &Runtime, path: &str) -> WebSocketStream<TcpStream> {
    let address = runtime.http_addresses()[0];
    let stream = TcpStream::connect(address).await.unwrap();
    soon(client_async(format!("ws://{address}{path}"), stream)).await.unwrap().0
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum End {
    Reload,
    Unload,
    Shutdown,
}

/// Ends the serving instance, and then the runtime. Returns whether the shutdown was clean.
async fn finish(runtime: Runtime, end: End) -> bool {
    match end {
        End::Reload => runtime.reload("chat").await.unwrap(),
        End::Unload => _ = runtime.unload("chat", Dependents::Refuse).await.unwrap(),
        End::Shutdown => {}
    }
    runtime.shutdown(HOUR).await
}

#[tokio::test]
async fn a_websocket_is_closed_with_1001_and_its_handler_is_awaited() {
    let check = async |end| {
        let (runtime, permits) = start(HOUR).await;
        let mut socket = connect(&runtime, "/socket/reading").await;
        // Each way to encode the length of a frame.
        for length in [0, 125, 126, 70_000] {
            socket.send("x".repeat(length).into()).await.unwrap();
            assert_eq!(socket.next().await.unwrap().unwrap().len(), length);
        }
        let ending = tokio::spawn(finish(runtime.clone(), end));
        let Some(Ok(Message::Close(Some(frame)))) = socket.next().await else { panic!("{end:?}") };
        assert_eq!(u16::from(frame.code), 1001);
        assert!(!ending.is_finished(), "{end:?}");
        permits.add_permits(1);
        assert!(ending.await.unwrap(), "{end:?}");
    };
    soon(futures_util::future::join_all([End::Reload, End::Unload, End::Shutdown].map(&check)))
        .await;
}

#[tokio::test]
async fn a_websocket_whose_handler_returns_at_the_close_frame_is_closed_with_1001() {
    let (runtime, _) = start(HOUR).await;
    let mut socket = connect(&runtime, "/socket/returning").await;
    assert!(soon(runtime.shutdown(HOUR)).await);
    let last = soon(socket.next()).await;
    let Some(Ok(Message::Close(Some(frame)))) = last else { panic!("{last:?}") };
    assert_eq!(u16::from(frame.code), 1001);
}

#[tokio::test]
async fn a_websocket_whose_handler_does_not_end_is_cut_off() {
    for end in [End::Reload, End::Unload, End::Shutdown] {
        let (runtime, _) = start(SHORT).await;
        let mut socket = connect(&runtime, "/socket/deaf").await;
        match end {
            End::Reload => runtime.reload("chat").await.unwrap(),
            End::Unload => _ = runtime.unload("chat", Dependents::Refuse).await.unwrap(),
            End::Shutdown => assert!(!runtime.shutdown(SHORT).await),
        }
        assert!(matches!(soon(socket.next()).await, Some(Err(_))), "{end:?}");
    }
}

#[tokio::test]
async fn the_events_of_a_get_end_cleanly_after_the_last_one() {
    let folder = tempfile::tempdir().unwrap();
    let app = fixture::app("shop", folder.path(), "").module(|| Chat(Arc::new(Semaphore::new(0))));
    let runtime = app.start().await.unwrap().runtime().clone();
    let url = format!("http://{}/events", runtime.http_addresses()[0]);
    let response = reqwest::get(url).await.unwrap();
    assert!(soon(runtime.shutdown(HOUR)).await);
    assert_eq!(response.text().await.unwrap(), "data: bye\n\n");
}

#[tokio::test]
async fn the_events_of_a_post_never_end_as_if_they_were_complete() {
    let (runtime, _) = start(SHORT).await;
    let url = format!("http://{}/events", runtime.http_addresses()[0]);
    let response = reqwest::Client::new().post(url).send().await.unwrap();
    runtime.reload("chat").await.unwrap();
    soon(response.text()).await.unwrap_err();
}

async fn grpc(runtime: &Runtime) -> tonic::client::Grpc<Channel> {
    let endpoint = Channel::from_shared(format!("http://{}", runtime.http_addresses()[0])).unwrap();
    tonic::client::Grpc::new(endpoint.connect().await.unwrap())
}

#[tokio::test]
async fn a_grpc_call_is_answered_and_is_unavailable_after_an_unload() {
    let (runtime, _) = start(HOUR).await;
    let mut client = grpc(&runtime).await;
    let text = "x".repeat(3 << 20);
    let mut call = async |path: &str, text: &str| {
        client.ready().await.unwrap();
        let request = tonic::Request::new(text.to_owned());
        soon(client.unary(request, path.parse().unwrap(), codec())).await.map_err(|why| why.code())
    };
    assert!(call("/chat.Chat/One", &text).await.unwrap().into_inner() == text);
    assert_eq!(call("/chat.Chat/None", "").await.unwrap_err(), Code::Unimplemented);
    runtime.unload("chat", Dependents::Refuse).await.unwrap();
    assert_eq!(call("/chat.Chat/One", "").await.unwrap_err(), Code::Unavailable);
}

#[tokio::test]
async fn a_grpc_stream_completes_with_its_trailers_during_a_shutdown() {
    let (runtime, _) = start(HOUR).await;
    let address = runtime.http_addresses()[0];
    let mut client = grpc(&runtime).await;
    let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
    let request = tonic::Request::new(stream::poll_fn(move |context| receiver.poll_recv(context)));
    client.ready().await.unwrap();
    let call = client.streaming(request, "/chat.Chat/Many".parse().unwrap(), codec());
    let mut answers = soon(call).await.unwrap().into_inner();
    let ending = tokio::spawn(finish(runtime.clone(), End::Reload));
    soon(async { while TcpStream::connect(address).await.is_ok() {} }).await;
    sender.send("late".to_owned()).unwrap();
    assert_eq!(soon(answers.message()).await.unwrap().unwrap(), "late");
    drop(sender);
    assert_eq!(soon(answers.message()).await.unwrap_err().code(), Code::OutOfRange);
    assert!(soon(ending).await.unwrap());
}

#[tokio::test]
async fn a_running_request_can_call_the_service_of_its_module_during_an_unload() {
    let (runtime, permits) = start(HOUR).await;
    let url = format!("http://{}/farewell", runtime.http_addresses()[0]);
    let response = soon(reqwest::get(url)).await.unwrap();
    let mut socket = connect(&runtime, "/socket/returning").await;
    let ending = tokio::spawn(finish(runtime, End::Unload));
    assert!(soon(socket.next()).await.unwrap().unwrap().is_close());
    permits.add_permits(1);
    assert_eq!(soon(response.text()).await.unwrap(), "bye");
    assert!(soon(ending).await.unwrap());
}
