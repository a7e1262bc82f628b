//! The events that a page gets from feeds.

use std::collections::BTreeMap;
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};

use futures_util::stream::{self, iter, pending};
use futures_util::{FutureExt, StreamExt};
use serde_json::value::RawValue;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use umbel::System;
use umbel::http::axum::body::to_bytes;
use umbel::http::axum::extract::FromRequestParts;
use umbel::http::axum::http::Request;
use umbel::http::axum::response::IntoResponse;
use umbel::http::{LastEventId, Problem, SseResponse, sse};
use umbel::live::{FeedError, Recorded, Start};
use umbel_actors::live::Progress;

const SECOND: Duration = Duration::from_secs(1);

type Number = Result<u32, FeedError>;

const UNAVAILABLE: &str = "event: unavailable\ndata: null";

fn recorded<E>(event: E, position: impl ToString) -> Result<Recorded<E>, FeedError> {
    Ok(Recorded::new(event, position.to_string().into(), UNIX_EPOCH))
}

fn interrupted<T>() -> Result<T, FeedError> {
    Err(FeedError::Interrupted("secret".into()))
}

/// Returns the body without its fields `retry`, and the last of them.
async fn read(response: SseResponse) -> (String, u32) {
    let body = to_bytes(response.into_response().into_body(), 64 << 20);
    let body = timeout(Duration::from_secs(600), body).await.unwrap().unwrap();
    let lines = str::from_utf8(&body).unwrap().split_inclusive('\n');
    let (retries, rest): (Vec<_>, Vec<_>) = lines.partition(|it| it.starts_with("retry: "));
    (rest.concat().trim().to_owned(), retries.last().unwrap()[7..].trim().parse().unwrap())
}

#[tokio::test(start_paused = true)]
async fn each_end_of_a_feed_has_its_event_and_shows_no_detail() {
    let reset = |reason| format!("event: reset\ndata: {{\"reason\":\"{reason}\"}}\nid: -");
    let undecodable = |is_recent| FeedError::undecodable("7".into(), "secret".into(), is_recent);
    let failed = "event: failed\ndata: {\"feed\":\"message\"}".to_owned();
    for (why, wanted, wait, status) in [
        (FeedError::Interrupted("secret".into()), String::new(), 500..3000, 503),
        (FeedError::InvalidPosition, reset("invalid"), 500..3000, 422),
        (FeedError::Expired, reset("expired"), 500..3000, 410),
        (FeedError::Restored, reset("restored"), 500..3000, 410),
        (undecodable(true), UNAVAILABLE.to_owned(), 500..3000, 500),
        (undecodable(false), "event: skipped\ndata: null\nid: 7".to_owned(), 500..3000, 500),
        (FeedError::Failed("secret".into()), failed, 15_000..30_000, 500),
    ] {
        let (text, retry) = read(sse(iter([Number::Err(why.clone()), Ok(1)]))).await;
        assert_eq!(text, wanted);
        assert!(wait.contains(&retry), "{why}: {retry}");
        let problem = Problem::from(why);
        assert_eq!(problem.status(), status);
        assert!(!format!("{problem:?}").contains("secret"));
    }
    let complete = read(sse(iter([Ok(1)])).and("other", pending::<Number>())).await;
    assert_eq!(complete, ("data: 1\n\nevent: end\ndata: null".to_owned(), 86_400_000));
}

#[tokio::test(start_paused = true)]
async fn no_value_position_or_name_can_forge_a_field() {
    let raw = RawValue::from_string("[1,\r\n\n\"\\nid: 9\"\r]".into()).unwrap();
    let (text, _) = read(sse(iter([recorded(raw, "1\revent: end"), interrupted()]))).await;
    assert_eq!(text, "data: [1,   \"\\nid: 9\" ]\nid: ?");
    for name in ["", "a\nid: 9", "message", "reset", "error"] {
        let response = sse(pending::<Number>()).and(name, pending::<Number>());
        assert_eq!(response.into_response().status(), 500, "{name}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_event_that_is_no_json_is_reported_as_skipped() {
    let (text, _) = read(sse(iter([recorded(BTreeMap::from([((1, 2), 3)]), 4)]))).await;
    assert_eq!(text, "event: skipped\ndata: null\nid: 4");
}

#[tokio::test(start_paused = true)]
async fn feeds_take_turns_and_a_further_one_that_cannot_resume_has_no_ids() {
    let response = sse(iter([recorded(1, 1), recorded(2, 2), interrupted()]))
        .and("busy", stream::repeat(recorded(0, 9)))
        .and("short", iter([Ok(5)]));
    let busy = "event: busy\ndata: 0";
    let wanted = ["data: 1\nid: 1", busy, "event: short\ndata: 5", "data: 2\nid: 2", busy];
    assert_eq!(read(response).await.0, wanted.join("\n\n"));
}

#[tokio::test(start_paused = true)]
async fn after_a_further_feed_has_failed_the_main_one_goes_on_for_a_while() {
    let response = sse(iter([Ok(1), Ok(2)]).chain(pending()))
        .and("other", iter([Number::Err(FeedError::Expired)]));
    let wanted = "data: 1\n\nevent: failed\ndata: {\"feed\":\"other\"}\n\ndata: 2\n\n:\n\n:";
    assert_eq!(read(response).await.0, wanted);
    let response = sse(pending::<Number>()).and("other", iter([interrupted::<u32>()]));
    assert_eq!(read(response).await.0, "");
}

#[tokio::test(start_paused = true)]
async fn when_the_main_feed_fails_no_other_feed_sends_another_item() {
    let recent = FeedError::undecodable("7".into(), "secret".into(), true);
    for why in [recent, FeedError::Failed("logged out".into())] {
        let (text, _) = read(sse(iter([Number::Err(why)])).and("price", iter([Ok(5)]))).await;
        assert!(text.starts_with("event: ") && !text.contains("price"), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_response_ends_after_much_history_but_not_after_many_live_events() {
    for (is_history, bytes, wanted) in [(true, 1, 10_000), (true, 1 << 20, 16), (false, 1, 10_100)]
    {
        let feed = iter(1..=10_100).map(move |number| {
            if is_history {
                Progress::report_history();
            }
            recorded("x".repeat(bytes), number)
        });
        let (text, _) = read(sse(feed.chain(iter([interrupted()])))).await;
        assert_eq!(text.lines().next_back().unwrap(), format!("id: {wanted}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_feed_without_positions_that_is_interrupted_after_an_item_says_so() {
    let (text, _) = read(sse(iter([Number::Ok(1), interrupted()]))).await;
    assert_eq!(text, format!("data: 1\n\n{UNAVAILABLE}"));
}

#[tokio::test(start_paused = true)]
async fn when_the_first_future_of_until_resolves_no_feed_sends_another_item() {
    let ticks = || iter(1..).then(|it| sleep(SECOND).map(move |()| Number::Ok(it)));
    let response = sse(ticks()).and("other", ticks());
    let (text, retry) = read(response.until(sleep(60 * SECOND)).until(sleep(2 * SECOND))).await;
    assert_eq!(text, format!("data: 1\n\nevent: other\ndata: 1\n\n{UNAVAILABLE}"));
    assert!(retry < 3000, "{retry}");
}

#[tokio::test(start_paused = true)]
async fn a_response_that_lasts_a_minute_ends_in_its_last_quarter_and_keeps_its_feeds_for_a_reconnection()
 {
    let (member, room) = oneshot::channel::<()>();
    let presence = pending::<Number>().inspect(move |_| _ = &member);
    let response = sse(iter([recorded(1, 7)]).chain(pending())).and("presence", presence);
    let began = Instant::now();
    let (text, retry) = read(response.age_max(60 * SECOND)).await;
    let lasted = began.elapsed();
    assert!((45 * SECOND..=60 * SECOND).contains(&lasted), "{lasted:?}");
    assert!(text.ends_with("event: start\ndata: null\nid: 7") && retry < 200, "{text}, {retry}");
    room.await.unwrap_err();
    assert_eq!(began.elapsed() - lasted, 5 * SECOND);
}

#[derive(Default)]
struct Price;

#[umbel::actor]
impl Price {
    pub fn cents(&self) -> u32 {
        250
    }
}

/// Returns whether a response ends after 37 to 50 s. Panics if it ends at another time within an hour.
async fn expires(response: SseResponse) -> bool {
    let began = Instant::now();
    let body = to_bytes(response.into_response().into_body(), 64 << 20);
    let has_ended = timeout(3600 * SECOND, body).await.is_ok();
    assert!(!has_ended || (37 * SECOND..=50 * SECOND).contains(&began.elapsed()));
    has_ended
}

#[tokio::test(start_paused = true)]
async fn by_default_a_response_expires_if_it_can_resume_or_has_a_member() {
    let system = System::new("shop");
    let price = PriceRef::start(&system, Price).await.unwrap();
    let room = system.presence::<u32>("lobby");
    let events = || iter([recorded(1, 7)]).chain(pending());
    let rows = || iter(1..).then(|it| sleep(SECOND).map(move |()| Number::Ok(it)));

    assert!(expires(sse(events())).await);
    assert!(expires(sse(price.cents().watch().map(|it| Ok(it? * 2)))).await);
    assert!(expires(sse(events()).and("price", price.cents().watch())).await);
    assert!(expires(sse(room.watch())).await);
    assert!(expires(sse(room.join(1))).await);
    assert!(expires(sse(rows()).and("presence", room.join(1))).await);

    assert!(!expires(sse(events()).age_max(Duration::MAX)).await);
    assert!(!expires(sse(rows())).await);
    assert!(!expires(sse(events()).and("rows", rows())).await);
    assert!(!expires(sse(rows().take_until(price.cents().watch().count()))).await);
}

#[tokio::test]
async fn an_endless_feed_is_sent_in_batches_and_yields() {
    let mut body = sse(stream::repeat(Ok(1))).into_response().into_body().into_data_stream();
    assert!(body.next().await.unwrap().unwrap().len() > 100);
    assert!((0..1000).any(|_| body.next().now_or_never().is_none()));
}

#[tokio::test]
async fn a_feed_without_events_sends_its_start_once() {
    let feed = stream::poll_fn(|_| {
        Progress::report_start("3".into());
        Poll::<Option<Number>>::Pending
    });
    let mut body = sse(feed).into_response().into_body().into_data_stream();
    let first = body.next().await.unwrap().unwrap();
    let (_retry, rest) = str::from_utf8(&first).unwrap().split_once("\n\n").unwrap();
    assert_eq!(rest, "event: start\ndata: null\nid: 3\n\n");
}

#[tokio::test]
async fn the_last_id_is_that_of_the_header_or_else_of_the_query() {
    let after = |id: &str| Start::After(id.into());
    for (header, query, wanted) in [
        (&b""[..], "", Start::Latest(5)),
        (b"", "last_event_id=", Start::Latest(5)),
        (b"", "a=%ff&b&last_event_id=1%2E2", after("1.2")),
        (b"7", "last_event_id=1", after("7")),
        (b"-", "last_event_id=1", Start::Latest(5)),
        (b"a,b:c,5f:1.2.3.4", "", after("a,b:c")),
        (b"\xff", "", after("\u{fffd}")),
    ] {
        let request = Request::get(format!("/?{query}")).header("last-event-id", header);
        let (mut parts, ()) = request.body(()).unwrap().into_parts();
        let Ok(last) = LastEventId::from_request_parts(&mut parts, &()).await;
        assert_eq!(last.or_latest(5), wanted, "{query}");
    }
}
