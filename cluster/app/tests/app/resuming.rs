//! Responses that resume the events of durable actors through filters, other feeds and events that they cannot decode.

use std::future::ready;
use std::time::Duration;

use futures_util::future::pending;
use futures_util::{SinkExt, Stream, StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_tungstenite::client_async;
use tokio_tungstenite::tungstenite::Message;
use umbel::App;
use umbel::durable::Turn;
use umbel::http::axum::Router;
use umbel::http::axum::body::BodyDataStream;
use umbel::http::axum::extract::{FromRequestParts, State, WebSocketUpgrade};
use umbel::http::axum::http::Request;
use umbel::http::axum::response::IntoResponse;
use umbel::http::axum::routing::{get, post};
use umbel::http::{LastEventId, SseResponse, sse, websocket};
use umbel::live::{Feed, FeedError, Recorded, Start, TryStreamExt};

use crate::fixture;

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
struct Room;

#[umbel::actor(durable, event = u32)]
impl Room {
    pub fn say(&mut self, lines: Vec<u32>, turn: &mut Turn<Self>) {
        for line in lines {
            turn.record(&line);
        }
    }

    pub fn title(&self, turn: &Turn<Self>) -> String {
        turn.key().to_owned()
    }
}

struct Site {
    app: App,
    _folder: TempDir,
}

/// A page that keeps the last id, as a browser does.
#[derive(Default)]
struct Page {
    id: String,
    body: Option<BodyDataStream>,
    unread: String,
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.expect("the work ends in time")
}

impl Site {
    async fn start(routes: Router<App>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let app = fixture::app("rooms", folder.path(), "").durable::<Room>().routes(routes);
        Self { app: app.start().await.unwrap(), _folder: folder }
    }

    async fn say(&self, room: &str, lines: impl IntoIterator<Item = u32>) {
        self.app.get::<Room>(room).say(Vec::from_iter(lines)).await.unwrap();
    }

    fn events(&self, room: &str, last: &LastEventId, count: usize) -> Feed<Recorded<u32>> {
        self.app.get::<Room>(room).events(last.clone().or_latest(count))
    }

    async fn stop(self) {
        soon(self.app.shutdown(TIMEOUT)).await;
    }
}

impl Page {
    async fn connect(&mut self, respond: impl Fn(&LastEventId) -> SseResponse) {
        let request = Request::get("/").header("last-event-id", &self.id).body(()).unwrap();
        let Ok(last) = LastEventId::from_request_parts(&mut request.into_parts().0, &()).await;
        self.body = Some(respond(&last).into_response().into_body().into_data_stream());
        self.unread.clear();
    }

    /// Returns the name and the data of the next event.
    async fn next(&mut self) -> String {
        loop {
            let Some((event, rest)) = self.unread.split_once("\n\n") else {
                let piece = soon(self.body.as_mut().unwrap().next()).await;
                self.unread +=
                    str::from_utf8(&piece.expect("the response goes on").unwrap()).unwrap();
                continue;
            };
            let field = |name| event.lines().find_map(|it| it.strip_prefix(name));
            if let Some(id) = field("id: ") {
                self.id = id.to_owned();
            }
            let name = field("event: ").unwrap_or("message");
            let text = field("data: ").map(|data| format!("{name} {data}"));
            self.unread = rest.to_owned();
            if let Some(text) = text {
                return text;
            }
        }
    }

    /// Returns the next events other than `start`, in the order of their texts.
    async fn take(&mut self, count: usize) -> Vec<String> {
        let mut events = Vec::new();
        while events.len() < count {
            events.extend(Some(self.next().await).filter(|it| it != "start null"));
        }
        events.sort();
        events
    }
}

fn above(
    least: u32,
    events: Feed<Recorded<u32>>,
) -> impl Stream<Item = Result<Recorded<u32>, FeedError>> {
    events.try_filter(move |it| ready(it.event > least))
}

#[tokio::test]
async fn a_filtered_feed_that_has_sent_nothing_resumes_at_its_start() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let respond = |last: &LastEventId| sse(above(1000, site.events("board", last, 50)));
    site.say("board", 0..60).await;
    page.connect(respond).await;
    assert_eq!(page.next().await, "start null");
    site.say("board", [1001].into_iter().chain(0..60).chain([1002])).await;
    page.connect(respond).await;
    assert_eq!(page.take(2).await, ["message 1001", "message 1002"]);
    site.stop().await;
}

/// Collects the events up to a 0 into one item. It keeps only their values.
fn paragraphs(
    events: Feed<Recorded<u32>>,
) -> impl Stream<Item = Result<Recorded<Vec<u32>>, FeedError>> {
    let mut lines = Vec::new();
    events.try_filter_map(move |it| {
        lines.push(it.event);
        ready(Ok((it.event == 0).then(|| it.map(|_| std::mem::take(&mut lines)))))
    })
}

#[tokio::test]
async fn a_page_that_reconnects_gets_the_events_that_an_adapter_has_collected() {
    let site = Site::start(Router::new()).await;
    // A node keeps the latest 128 events in memory, and reads older ones from the store.
    for (stored, count) in [(2_u32, 50_usize), (5, 3), (300, 128), (300, 200), (300, 400)] {
        let (room, mut page) = (format!("{stored}-{count}"), Page::default());
        let respond = |last: &LastEventId| sse(paragraphs(site.events(&room, last, count)));
        site.say(&room, 1..=stored).await;
        page.connect(respond).await;
        assert_eq!(page.next().await, "start null");
        site.say(&room, [0, 7]).await;
        page.connect(respond).await;
        let first = stored.saturating_sub(u32::try_from(count).unwrap()) + 1;
        let lines = Vec::from_iter((first..=stored).chain([0]));
        assert_eq!(page.next().await, format!("message {}", json!(lines)));

        let id = page.id.clone();
        let idle = tokio::time::timeout(Duration::from_millis(50), page.next()).await;
        assert_eq!((idle.ok(), &page.id), (None, &id));
        site.say(&room, [8, 0]).await;
        page.connect(respond).await;
        assert_eq!(page.next().await, "message [7,8,0]");
    }
    site.stop().await;
}

#[tokio::test]
async fn the_id_does_not_pass_an_event_on_which_an_adapter_still_works() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    site.say("board", [1]).await;
    let stall_at_2 = async |it: Result<Recorded<u32>, FeedError>| {
        if it.as_ref().is_ok_and(|it| it.event == 2) {
            pending::<()>().await;
        }
        it
    };
    let other = |last: &LastEventId| site.events("other", last, 0);
    let stalled = |last: &LastEventId| site.events("board", last, 50).map(stall_at_2).buffered(8);
    page.connect(|last| sse(stalled(last)).and("other", other(last))).await;
    assert_eq!(page.take(1).await, ["message 1"]);
    site.say("board", [2, 3]).await;
    for line in [7, 8] {
        site.say("other", [line]).await;
        assert_eq!(page.take(1).await, [format!("other {line}")]);
    }
    page.connect(|last| sse(site.events("board", last, 50))).await;
    assert_eq!(page.take(2).await, ["message 2", "message 3"]);
    site.stop().await;
}

#[tokio::test]
async fn each_feed_resumes_at_its_own_position_even_if_two_follow_one_actor() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let respond = |last: &LastEventId| {
        sse(site.events("board", last, 50))
            .and("inbox", site.events("inbox", last, 50))
            .and("large", above(1, site.events("board", last, 50)))
    };
    site.say("board", 1..=3).await;
    site.say("inbox", [11]).await;
    page.connect(respond).await;
    let first = ["inbox 11", "large 2", "large 3", "message 1", "message 2", "message 3"];
    assert_eq!(page.take(6).await, first);

    site.say("board", [4, 5]).await;
    site.say("inbox", [12, 13]).await;
    let mut events = Vec::new();
    for _ in 0..6 {
        page.connect(respond).await;
        events.extend(page.take(1).await);
    }
    events.sort();
    assert_eq!(events, ["inbox 12", "inbox 13", "large 4", "large 5", "message 4", "message 5"]);
    site.stop().await;
}

#[tokio::test]
async fn a_page_follows_two_loaded_states_from_their_positions_and_then_from_its_id() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let [board, inbox] = ["board", "inbox"].map(|it| site.app.get::<Room>(it));
    site.say("board", [1]).await;
    site.say("inbox", [11]).await;
    let (_, in_board) = board.title().with_position().await.unwrap();
    let (_, in_inbox) = inbox.title().with_position().await.unwrap();
    let respond = |last: &LastEventId| {
        sse(board.events(last.clone().or(in_board.clone())))
            .and("inbox", inbox.events(last.clone().or(in_inbox.clone())))
    };
    for (line, mail) in [(2, 12), (3, 13)] {
        site.say("board", [line]).await;
        site.say("inbox", [mail]).await;
        page.connect(respond).await;
        assert_eq!(page.take(2).await, [format!("inbox {mail}"), format!("message {line}")]);
    }
    site.stop().await;
}

#[tokio::test]
async fn a_page_gets_reset_if_the_number_of_feeds_with_one_name_has_changed() {
    let site = Site::start(Router::new()).await;
    site.say("board", 1..=3).await;
    let respond = |last: &LastEventId, count: u32| {
        (0..count).fold(sse(site.events("empty", last, 50)), |response, least| {
            response.and("large", above(least, site.events("board", last, 1)))
        })
    };
    for count in [1, 3] {
        let mut page = Page::default();
        page.connect(|last| respond(last, 2)).await;
        assert_eq!(page.take(2).await, ["large 3", "large 3"]);
        page.connect(|last| respond(last, count)).await;
        assert_eq!(page.take(1).await, [r#"reset {"reason":"invalid"}"#]);
    }
    site.stop().await;
}

#[tokio::test]
async fn a_page_resumes_if_only_one_of_two_feeds_with_one_name_has_positions() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let respond = |last: &LastEventId| {
        sse(site.events("board", last, 50))
            .and("news", site.events("news", last, 50))
            .and("news", stream::pending::<Result<u32, FeedError>>())
    };
    for (line, news) in [(1, 11), (2, 12)] {
        site.say("board", [line]).await;
        site.say("news", [news]).await;
        page.connect(respond).await;
        assert_eq!(page.take(2).await, [format!("message {line}"), format!("news {news}")]);
    }
    site.stop().await;
}

#[tokio::test]
async fn a_feed_that_has_not_begun_keeps_its_position_in_the_id() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let both = |last: &LastEventId| {
        sse(site.events("board", last, 50)).and("inbox", site.events("inbox", last, 50))
    };
    site.say("board", [1]).await;
    site.say("inbox", [11]).await;
    page.connect(both).await;
    page.take(2).await;
    site.say("board", [2]).await;
    site.say("inbox", [12]).await;
    let late = stream::pending::<Result<u32, FeedError>>;
    page.connect(|last| sse(site.events("board", last, 50)).and("inbox", late())).await;
    assert_eq!(page.take(1).await, ["message 2"]);
    page.connect(both).await;
    assert_eq!(page.take(1).await, ["inbox 12"]);
    site.stop().await;
}

#[tokio::test]
async fn a_plain_position_resumes_the_feeds_of_its_actor_and_others_begin_as_for_a_new_client() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    site.say("board", [1, 2]).await;
    site.say("inbox", [11, 12]).await;
    let first = site.app.get::<Room>("board").events(Start::Oldest).recv().await.unwrap().unwrap();
    page.id = first.position.to_string();
    let respond = |last: &LastEventId| {
        sse(site.events("board", last, 50))
            .and("inbox", site.events("inbox", last, 1))
            .and("copy", site.events("board", last, 0))
    };
    page.connect(respond).await;
    assert_eq!(page.take(3).await, ["copy 2", "inbox 12", "message 2"]);
    site.stop().await;
}

#[tokio::test]
async fn a_long_history_does_not_end_a_response_that_would_only_begin_again() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    for _ in 0..101 {
        site.say("log", 0..100).await;
    }
    site.say("inbox", [11]).await;
    let log = || site.app.get::<Room>("log").events(Start::Oldest);
    page.connect(|last| sse(site.events("inbox", last, 1)).and("log", log())).await;
    page.take(10_101).await;
    page.id.clear();
    let without_positions =
        |last: &LastEventId| site.events("inbox", last, 1).map_ok(|it| it.event);
    page.connect(|last| sse(log()).and("inbox", without_positions(last))).await;
    page.take(10_101).await;
    site.stop().await;
}

#[tokio::test]
async fn ids_of_format_1_keep_their_form() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let position = async |room| site.events(room, &LastEventId::default(), 0).started().await;
    let (board, inbox) = (position("board").await.unwrap(), position("inbox").await.unwrap());
    let respond = |last: &LastEventId| {
        sse(site.events("board", last, 0)).and("inbox", site.events("inbox", last, 0))
    };
    page.connect(respond).await;
    assert_eq!([page.next().await, page.next().await], ["start null", "start null"]);
    assert_eq!(page.id, format!("{board},9b26b75b:{inbox}"));
    site.stop().await;
}

#[tokio::test]
async fn a_further_feed_that_cannot_resume_resets_the_page() {
    let site = Site::start(Router::new()).await;
    site.say("board", [1]).await;
    site.say("inbox", [11]).await;
    let board = |last: &LastEventId| sse(site.events("board", last, 50));
    let inbox = |last: &LastEventId| board(last).and("inbox", site.events("inbox", last, 50));
    let another = |last: &LastEventId| board(last).and("inbox", site.events("other", last, 50));
    let without_positions = |last: &LastEventId| {
        board(last).and("inbox", site.events("inbox", last, 50).map_ok(|it| it.event))
    };
    type Respond<'a> = &'a dyn Fn(&LastEventId) -> SseResponse;
    let cases: [[Respond<'_>; 2]; 2] =
        [[&inbox, &another], [&without_positions, &without_positions]];
    for [first, second] in cases {
        let mut page = Page::default();
        page.connect(first).await;
        assert_eq!(page.take(2).await, ["inbox 11", "message 1"]);
        page.connect(second).await;
        assert_eq!(page.take(1).await, [r#"reset {"reason":"invalid"}"#]);
        assert_eq!(page.id, "-");
    }
    site.stop().await;
}

#[tokio::test]
async fn a_page_gets_reset_if_the_loaded_position_of_a_further_feed_is_invalid() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    site.say("board", [1]).await;
    let board = |last: &LastEventId| sse(site.events("board", last, 50));
    page.connect(board).await;
    assert_eq!(page.take(1).await, ["message 1"]);
    let (_, foreign) = site.app.get::<Room>("board").title().with_position().await.unwrap();
    let inbox =
        |last: &LastEventId| site.app.get::<Room>("inbox").events(last.clone().or(foreign.clone()));
    page.connect(|last| board(last).and("inbox", inbox(last))).await;
    assert_eq!(page.take(1).await, [r#"reset {"reason":"invalid"}"#]);
    site.stop().await;
}

#[tokio::test]
async fn a_feed_that_only_ends_the_main_one_does_not_change_its_position() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    let respond = |last: &LastEventId| {
        let mut kick = above(1000, site.events("board", &LastEventId::default(), 0));
        sse(site.events("board", last, 50).take_until(async move { kick.next().await }))
    };
    site.say("board", 1..=3).await;
    for line in 1..=3 {
        page.connect(respond).await;
        assert_eq!(page.take(1).await, [format!("message {line}")]);
    }
    site.stop().await;
}

#[tokio::test]
async fn an_error_that_a_filter_drops_does_not_complete_the_response() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    page.id = "false".into();
    page.connect(|last| sse(site.events("board", last, 50).filter(|it| ready(it.is_ok())))).await;
    assert_eq!(page.take(1).await, [r#"reset {"reason":"invalid"}"#]);
    site.stop().await;
}

#[tokio::test]
async fn one_response_skips_all_old_events_that_it_cannot_decode() {
    let (site, mut page) = (Site::start(Router::new()).await, Page::default());
    site.say("board", [300, 1, 301, 302, 2]).await;
    let age = "UPDATE umbel_event SET at = 1";
    umbel::database::sqlx::query(age).execute(site.app.database().pool()).await.unwrap();
    let bytes = |last: &LastEventId| {
        site.app.actors::<Room>().events_of::<u8>("board", last.clone().or_oldest())
    };
    let respond = |last: &LastEventId| sse(bytes(last)).and("copy", bytes(last));
    page.connect(respond).await;
    let (own, copy) = ("skipped null", r#"skipped {"feed":"copy"}"#);
    let wanted = ["copy 1", "copy 2", "message 1", "message 2", own, own, own, copy, copy, copy];
    assert_eq!(page.take(10).await, wanted);
    site.say("board", [3]).await;
    page.connect(respond).await;
    assert_eq!(page.take(2).await, ["copy 3", "message 3"]);

    let mut outside = bytes(&LastEventId::default());
    assert!(matches!(outside.recv().await, Err(FeedError::Undecodable { .. })));
    assert_eq!(outside.recv().await, Ok(None));
    site.stop().await;
}

#[tokio::test]
async fn an_interrupted_answer_to_a_post_says_so_although_it_has_positions() {
    let export = async |app: State<App>| {
        let first = app.get::<Room>("board").events(Start::Oldest).take(1);
        sse(first.chain(stream::iter([Err(FeedError::Interrupted("moved".into()))])))
    };
    let site = Site::start(Router::new().route("/", post(export))).await;
    site.say("board", [1]).await;
    let request = reqwest::Client::new().post(format!("http://{}/", site.app.http_addresses()[0]));
    let text = soon(soon(request.send()).await.unwrap().text()).await.unwrap();
    assert!(
        text.contains("data: 1\n") && text.ends_with("event: unavailable\ndata: null\n\n"),
        "{text}"
    );
    site.stop().await;
}

#[tokio::test]
async fn after_a_logout_a_websocket_handles_no_message_even_if_it_is_waiting() {
    let is_logged_in = watch::Sender::new(true);
    let talk = move |upgrade: WebSocketUpgrade| {
        let (mut watched, is_logged_in) = (is_logged_in.subscribe(), is_logged_in.clone());
        let socket = websocket(upgrade, stream::pending::<Result<u32, FeedError>>())
            .until(async move { _ = watched.wait_for(|it| !it).await })
            .on_message(move |stays: bool| ready(Ok(is_logged_in.send_replace(stays))));
        ready(socket)
    };
    let site = Site::start(Router::new().route("/", get(talk))).await;
    let address = site.app.http_addresses()[0];
    let stream = TcpStream::connect(address).await.unwrap();
    let mut socket = soon(client_async(format!("ws://{address}/"), stream)).await.unwrap().0;
    for message in ["true", "false", "true", "true"] {
        socket.feed(message.into()).await.unwrap();
    }
    socket.flush().await.unwrap();
    let mut handled = Vec::new();
    let code = loop {
        match soon(socket.next()).await.unwrap().unwrap() {
            Message::Text(text) => {
                let event: Value = text.parse().unwrap();
                handled.extend((event["event"] == "handled").then(|| event["number"].clone()));
            }
            Message::Close(frame) => break frame.map(|it| u16::from(it.code)),
            _ => {}
        }
    };
    assert_eq!((handled, code), (vec![json!(1), json!(2)], Some(1001)));
    drop(socket);
    site.stop().await;
}
