//! The responses that a server ends after their default age.

use std::time::{Duration, UNIX_EPOCH};

use axum::Router;
use axum::routing::get;
use futures_util::StreamExt;
use futures_util::stream::{iter, pending};
use reqwest::Client;
use umbel::live::{FeedError, Recorded};
use umbel_http::{HttpOptions, LastEventId, Routes, sse};
use umbel_testkit::clock;

use crate::support::{serve, url};

#[tokio::test]
async fn only_a_get_whose_handler_takes_the_last_id_expires() {
    let events = || {
        let event = Recorded::new(1, "7".into(), UNIX_EPOCH);
        sse(iter([Ok::<_, FeedError>(event)]).chain(pending()))
    };
    let resuming = async move |_: LastEventId| events();
    let router = Router::new()
        .route("/resuming", get(resuming).post(resuming))
        .route("/fixed", get(async move || events()));
    let routes = Routes::new();
    routes.mount("/m", router).unwrap().keep();
    let server = serve(&routes, HttpOptions::default()).await;
    for (request, expires) in [
        (Client::new().get(url(&server, "/m/resuming")), true),
        (Client::new().post(url(&server, "/m/resuming")), false),
        (Client::new().get(url(&server, "/m/fixed")), false),
    ] {
        let mut response = request.send().await.unwrap();
        response.chunk().await.unwrap();
        clock::jump(Duration::from_secs(51)).await;
        // One piece has the comment that is due, and the last event if there is one.
        let piece = response.chunk().await.unwrap().unwrap();
        assert_eq!(str::from_utf8(&piece).unwrap().contains("event: "), expires, "{piece:?}");
    }
}
