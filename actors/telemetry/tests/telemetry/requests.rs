//! HTTP requests, the actors that they call, and the spans that a real collector receives.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::MatchedPath;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{any, get};
use tokio::net::TcpListener;
use tracing::subscriber::DefaultGuard;
use tracing_subscriber::Registry;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Address, Message, Reply, System};
use umbel_telemetry::{HttpTraces, Telemetry, inject_current};
use umbel_testkit::receiver::{Received, Receiver, TIMEOUT};

const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
const SPAN: &str = "b7ad6b7169203331";

#[derive(Message)]
enum Ask {
    /// Returns the trace headers that the handler would send with an outgoing request.
    Headers(Reply<(Option<String>, Option<String>)>),
    Tick,
}

struct Sender;

impl Actor for Sender {
    type Msg = Ask;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Ask>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Ask>,
        ask: Ask,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        // The trace must still be current after the handler was suspended.
        tokio::task::yield_now().await;
        if let Ask::Headers(reply) = ask {
            let mut headers = HeaderMap::new();
            inject_current(&mut headers);
            let text = |name| headers.get(name).map(|it| it.to_str().unwrap().to_owned());
            reply.send((text("traceparent"), text("tracestate")));
        }
        Ok(())
    }
}

/// An HTTP server whose requests are traced, with a collector. Its subscriber is set for this
/// thread only, so that tests do not see each other's spans.
struct TracedServer {
    receiver: Receiver,
    address: SocketAddr,
    sender: Address<Ask>,
    _subscriber: DefaultGuard,
}

impl TracedServer {
    async fn start() -> Self {
        let receiver = Receiver::start().await;
        let telemetry = Telemetry::builder("front")
            .endpoint(receiver.url())
            .export_every(Duration::from_millis(20))
            .start()
            .unwrap();
        let subscriber = Registry::default().with(telemetry.layer()).set_default();
        let system = System::builder("front").traces(telemetry.traces()).start();
        let sender = system.spawn(Sender, ()).await.unwrap();
        let ask = |State(sender): State<Address<Ask>>| async move {
            let (parent, state) = sender.ask(Ask::Headers).await.unwrap();
            format!("{}|{}", parent.unwrap_or_default(), state.unwrap_or_default())
        };
        let broken = || async { StatusCode::BAD_GATEWAY };
        let layer = HttpTraces::new()
            .route(|found| found.get::<MatchedPath>().map(|path| path.as_str().to_owned()))
            .except(["/healthz"])
            // A second call must keep the first.
            .except(["/readyz"]);
        let stranger = get(|| async { "hello" }).layer(HttpTraces::new().of_strangers());
        let router = Router::new()
            .route("/ask/{who}", any(ask))
            .route("/broken", get(broken))
            .route("/healthz", get(|| async { "well" }))
            .layer(layer)
            .route("/stranger", stranger)
            .with_state(sender.clone());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        Self { receiver, address, sender, _subscriber: subscriber }
    }

    async fn get(&self, path: &str, headers: &[(&'static str, &str)]) -> String {
        self.send("GET", path, headers).await
    }

    async fn send(&self, method: &str, path: &str, headers: &[(&'static str, &str)]) -> String {
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let url = format!("http://{}{path}", self.address);
        let mut request = client.request(method.parse().unwrap(), url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.send().await.unwrap().text().await.unwrap()
    }

    /// Sends one last request, waits until its span has arrived, and returns all spans. Spans are
    /// exported in order.
    async fn received(&self) -> Vec<Received> {
        self.get("/broken", &[]).await;
        self.receiver.until("the last request", |all| named(all, "GET /broken").is_some()).await
    }
}

fn named<'a>(all: &'a [Received], name: &str) -> Option<&'a Received> {
    all.iter().find(|span| span.name == name)
}

fn parent(flags: &str) -> String {
    format!("00-{TRACE}-{SPAN}-{flags}")
}

#[tokio::test]
async fn a_request_and_the_messages_it_causes_continue_the_trace_of_its_headers() {
    let front = TracedServer::start().await;
    let headers = [("traceparent", &*parent("01")), ("tracestate", "a=1,b=2")];
    let answer = front.get("/ask/ada?password=secret", &headers).await;
    let all = front.received().await;
    let request = named(&all, "GET /ask/{who}").unwrap();
    assert_eq!((&*request.trace, &*request.parent), (TRACE, SPAN));
    assert_eq!((request.kind, request.is_error, &*request.state), (2, false, "a=1,b=2"));
    assert_eq!(request.service, "front");
    let attributes = &request.attributes;
    assert_eq!(attributes["http.request.method"], "GET");
    assert_eq!(attributes["http.route"], "/ask/{who}");
    assert_eq!(attributes["url.path"], "/ask/ada");
    assert_eq!(attributes["http.response.status_code"], "200");
    assert!(!format!("{request:?}").contains("secret"));
    assert_eq!(attributes["url.scheme"], "http");
    assert_eq!(attributes["network.protocol.version"], "1.1");
    assert!(!attributes.contains_key("http.request.method_original"));
    // The status must be an integer: the condition `status >= 500` does not match strings.
    assert_eq!(request.integers.iter().collect::<Vec<_>>(), ["http.response.status_code"]);

    let message = all.iter().find(|span| span.name.starts_with("handle ")).unwrap();
    assert_eq!((&message.trace, &message.parent), (&request.trace, &request.span));
    // The outgoing headers name the actor's span as the parent.
    assert_eq!(answer, format!("00-{TRACE}-{}-01|a=1,b=2", message.span));
}

#[tokio::test]
async fn behind_a_proxy_the_scheme_is_the_one_that_the_client_used() {
    let front = TracedServer::start().await;
    for (proto, path) in [("https", "/ask/a"), ("HTTPS, http", "/ask/b"), ("gopher", "/ask/c")] {
        front.get(path, &[("x-forwarded-proto", proto)]).await;
    }
    front.get("/stranger", &[("x-forwarded-proto", "https")]).await;
    let all = front.received().await;
    for (path, scheme) in
        [("/ask/a", "https"), ("/ask/b", "https"), ("/ask/c", "http"), ("/stranger", "http")]
    {
        let span =
            all.iter().find(|span| span.attributes.get("url.path").is_some_and(|it| it == path));
        assert_eq!(span.unwrap().attributes["url.scheme"], scheme, "{path}");
    }
}

#[tokio::test]
async fn a_trace_that_is_not_sampled_is_continued_but_not_recorded() {
    let front = TracedServer::start().await;
    let answer = front.get("/ask/ada", &[("traceparent", &*parent("00"))]).await;
    assert!(answer.starts_with(&format!("00-{TRACE}-")), "{answer}");
    assert!(answer.ends_with("-00|") && !answer.contains(SPAN), "{answer}");
    assert!(front.received().await.iter().all(|span| span.trace != TRACE));
}

#[tokio::test]
async fn a_request_with_invalid_trace_headers_starts_a_new_trace() {
    let front = TracedServer::start().await;
    let upper = parent("01").to_uppercase();
    for bad in ["", "00", &*upper, "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"] {
        let answer = front.get("/ask/ada", &[("traceparent", bad), ("tracestate", "a=1")]).await;
        assert!(answer.starts_with("00-") && answer.ends_with("-01|"), "{bad:?}: {answer}");
    }
    let all = front.received().await;
    let requests: Vec<_> = all.iter().filter(|span| span.name == "GET /ask/{who}").collect();
    assert_eq!(requests.len(), 4);
    assert!(requests.iter().all(|span| span.parent.is_empty() && span.trace != TRACE));
}

#[tokio::test]
async fn trace_headers_of_untrusted_callers_are_ignored() {
    let front = TracedServer::start().await;
    for flags in ["00", "01"] {
        front.get("/stranger", &[("traceparent", &*parent(flags))]).await;
    }
    let all = front.received().await;
    let requests: Vec<_> =
        all.iter().filter(|span| span.attributes["url.path"] == "/stranger").collect();
    assert_eq!(requests.len(), 2);
    assert!(requests.iter().all(|span| span.parent.is_empty() && span.trace != TRACE));
}

#[tokio::test]
async fn server_errors_are_marked_and_nonstandard_methods_share_one_name() {
    let front = TracedServer::start().await;
    front.send("MADEUP", "/ask/ada", &[]).await;
    front.get("/nowhere", &[]).await;
    let all = front.received().await;
    let broken = named(&all, "GET /broken").unwrap();
    assert!(broken.is_error);
    assert_eq!(broken.attributes["error.type"], "502");
    let made_up = named(&all, "HTTP /ask/{who}").unwrap();
    assert_eq!(made_up.attributes["http.request.method"], "_OTHER");
    assert_eq!(made_up.attributes["http.request.method_original"], "MADEUP");
    // Without a route the name has only the method: clients must not be able to create span names.
    let nowhere =
        all.iter().find(|span| span.attributes.get("url.path").is_some_and(|it| it == "/nowhere"));
    assert_eq!(nowhere.map(|span| (&*span.name, span.is_error)), Some(("GET", false)));
}

#[tokio::test]
async fn excluded_paths_and_messages_without_a_trace_start_no_trace() {
    let front = TracedServer::start().await;
    front.get("/healthz", &[("traceparent", &*parent("01"))]).await;
    front.sender.tell(Ask::Tick).await.unwrap();
    let (headers, _) = front.sender.ask(Ask::Headers).await.unwrap();
    assert_eq!(headers, None);
    let names: Vec<_> = front.received().await.into_iter().map(|span| span.name).collect();
    assert_eq!(names, ["GET /broken"]);
}

#[tokio::test]
async fn shutdown_exports_the_queued_spans() {
    let receiver = Receiver::start().await;
    let hour = Duration::from_secs(3600);
    let telemetry = Telemetry::builder("front").endpoint(receiver.url()).export_every(hour);
    let telemetry = telemetry.attribute("umbel.node", "a").start().unwrap();
    let subscriber = Registry::default().with(telemetry.layer());
    tracing::subscriber::with_default(subscriber, || tracing::info_span!("work").in_scope(|| ()));
    assert_eq!(telemetry.figures().waiting, 1);
    assert_eq!(telemetry.shutdown(TIMEOUT).await, Ok(()));
    assert_eq!(receiver.spans().iter().map(|span| &*span.name).collect::<Vec<_>>(), ["work"]);
}

#[tokio::test]
async fn a_sampled_trace_is_recorded_with_all_its_spans() {
    let receiver = Receiver::start().await;
    let telemetry = Telemetry::builder("front").endpoint(receiver.url()).sample(0.5);
    let telemetry = telemetry.start().unwrap();
    let subscriber = Registry::default().with(telemetry.layer());
    tracing::subscriber::with_default(subscriber, || {
        for _ in 0..400 {
            tracing::info_span!("outer").in_scope(|| tracing::info_span!("inner").in_scope(|| ()));
        }
    });
    telemetry.shutdown(TIMEOUT).await.unwrap();
    let all = receiver.spans();
    let traces = |name: &str| {
        let named = all.iter().filter(|span| span.name == name);
        named.map(|span| span.trace.clone()).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(traces("outer"), traces("inner"));
    // The expected number is 200 with a standard deviation of 10, so this allows for ten of them.
    assert!((100..=300).contains(&traces("outer").len()), "{}", traces("outer").len());
}

#[tokio::test]
async fn without_a_subscriber_no_span_is_recorded_and_no_header_is_sent() {
    let receiver = Receiver::start().await;
    let telemetry = Telemetry::builder("front").endpoint(receiver.url()).start().unwrap();
    let system = System::builder("front").traces(telemetry.traces()).start();
    let sender = system.spawn(Sender, ()).await.unwrap();
    assert_eq!(sender.ask(Ask::Headers).await.unwrap(), (None, None));
    assert_eq!(telemetry.figures(), umbel_telemetry::TelemetryFigures::default());
}
