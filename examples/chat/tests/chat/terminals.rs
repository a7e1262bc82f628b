//! The program as its guide runs it, without any setting.

use std::path::Path;

use reqwest::StatusCode;
use rustix::process::Signal;
use serde_json::json;
use tokio::process::Child;
use tokio::time::timeout;
use umbel_testkit::site::{LONG, Site, has_own_network, stop};
use umbel_testkit::until;

use crate::guest::{Guest, client};

const NODES: [&str; 2] = ["127.0.0.1:8080", "127.0.0.1:8081"];

async fn start(site: &Site, folder: &Path, number: usize) -> Child {
    let log = format!("n{number}.log");
    let mut command = site.command(env!("CARGO_BIN_EXE_chat"), &log);
    command.current_dir(folder).env_clear().env("UMBEL_STATE_DIR", folder);
    let child = command.env("UMBEL_RUN_DIR", folder.join("run")).spawn().unwrap();
    let ready = format!("chat is ready at http://{}", NODES[number]);
    until(LONG, &ready, async || site.read(&log).contains(&ready)).await;
    child
}

#[tokio::test]
async fn a_second_terminal_has_the_same_rooms_and_keeps_them_when_the_first_is_killed() {
    if !has_own_network(&[]).await {
        return;
    }
    let (site, folder) = (Site::new("chat", None), tempfile::tempdir().unwrap());
    let test = async {
        let mut first = start(&site, folder.path(), 0).await;
        let mut ada = Guest::new(&site.http, &NODES[..1], 0, "tea?name=Ada");
        ada.say(0, "before the second node").await;
        ada.until(|it| it.lines == [0] && it.names() == ["Ada"]).await;

        let mut second = start(&site, folder.path(), 1).await;
        let mut bo = Guest::new(&site.http, &NODES[1..], 0, "tea?name=Bo");
        Guest::new(&site.http, &NODES, 0, "coffee").say(9, "in another room").await;
        ada.say(1, "repeated").await;
        bo.say(1, "repeated").await;
        for guest in [&mut bo, &mut ada] {
            guest.until(|it| it.lines == [0, 1] && it.names() == ["Ada", "Bo"]).await;
        }

        first.kill().await.unwrap();
        bo.say(2, "after the kill").await;
        bo.until(|it| it.lines == [0, 1, 2] && it.names() == ["Bo"]).await;
        // The processes of a background job ignore SIGINT.
        stop(&mut second, Signal::TERM).await;
    };
    timeout(2 * LONG, test).await.unwrap();
}

#[tokio::test]
async fn rooms_names_and_lines_beyond_their_bounds_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let app = chat::chat().isolated(folder.path()).start().await.unwrap();
    let rooms = format!("http://{}/rooms", app.http_addresses()[0]);
    let http = client().timeout(LONG).build().unwrap();
    let of = |characters| "🌼".repeat(characters);
    for (room, name, text, statuses) in [
        (of(40), of(40), of(2000), [200, 200]),
        (of(41), of(1), of(1), [400, 400]),
        ("%00".into(), of(1), of(1), [400, 400]),
        (of(1), of(41), of(1), [422, 400]),
        (of(1), of(0), of(1), [422, 400]),
        (of(1), of(1), of(2001), [422, 200]),
        (of(1), of(1), of(0), [422, 200]),
    ] {
        let say = http.post(format!("{rooms}/{room}")).header("Idempotency-Key", "1");
        let say = say.json(&json!({ "name": name, "text": text })).send().await.unwrap();
        let listen = http.get(format!("{rooms}/{room}?name={name}")).send().await.unwrap();
        assert_eq!([say, listen].map(|it| it.status().as_u16()), statuses, "{room}, {name}");
    }
    assert!(app.shutdown(LONG).await.is_clean());
}

#[tokio::test]
async fn a_logout_ends_the_responses_of_its_session_and_refuses_further_ones() {
    let folder = tempfile::tempdir().unwrap();
    let app = chat::chat().isolated(folder.path()).start().await.unwrap();
    let address = app.http_addresses()[0].to_string();
    let http = client().timeout(LONG).build().unwrap();
    let listen = |session: &str| {
        http.get(format!("http://{address}/rooms/tea?name=Ada&session={session}")).send()
    };
    let ada = listen("1").await.unwrap();
    assert_eq!(ada.headers()["x-chat-node"], app.node().id().name.to_string());
    let mut bo = Guest::new(&http, &[address.as_str()], 0, "tea?name=Bo&session=2");
    timeout(LONG, bo.until(|it| it.names() == ["Ada", "Bo"])).await.unwrap();

    let logout = http.delete(format!("http://{address}/sessions/1")).send().await.unwrap();
    assert_eq!(logout.status(), StatusCode::OK);
    // The end of `age_max` would have a second `retry`.
    assert_eq!(ada.text().await.unwrap().matches("retry:").count(), 1);
    assert_eq!(listen("1").await.unwrap().status(), StatusCode::UNAUTHORIZED);
    timeout(LONG, bo.until(|it| it.names() == ["Bo"])).await.unwrap();
    bo.disconnect();
    assert!(app.shutdown(LONG).await.is_clean());
}
