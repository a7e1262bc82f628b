//! An application whose response has a filtered feed, a second feed and presence.
//!
//! Its rooms have the chat's routes. A reader gets the lines of a room that contain its name.
//! Its inbox is the room of that name. Each name is logged in until its logout.

use std::future::ready;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::http::axum::extract::{Path, Query, State, WebSocketUpgrade};
use umbel::http::axum::http::{StatusCode, header::CONTENT_TYPE};
use umbel::http::axum::response::{Html, IntoResponse};
use umbel::http::axum::routing::{delete, get};
use umbel::http::axum::{Json, Router};
use umbel::http::{IdempotencyKey, LastEventId, Problem, sse, websocket};
use umbel::live::{FeedError, TryStreamExt, stream};
use umbel::{App, app::AppBuilder, durable::Turn};

/// The number of stored lines with which each feed of a new reader begins.
pub(crate) const HISTORY: usize = 5;

#[derive(Default, Serialize, Deserialize)]
struct Room;

#[umbel::actor(durable, event = Line)]
impl Room {
    pub fn say(&mut self, line: Line, turn: &mut Turn<Self>) {
        turn.record(&line);
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    text: String,
}

#[derive(Default, Serialize, Deserialize)]
struct Login {
    has_ended: bool,
}

#[umbel::actor(durable)]
impl Login {
    pub fn log_out(&mut self) {
        self.has_ended = true;
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended
    }
}

#[derive(Deserialize)]
struct Reader {
    name: String,
}

/// Returns the application, whose responses end after `age_max`. It has the name for which a site writes its settings.
pub(crate) fn board(age_max: Duration) -> AppBuilder {
    let read = move |app, room, reader, last| listen(app, room, reader, last, age_max);
    let script = ([(CONTENT_TYPE, "text/javascript")], include_str!("../../src/feed.js"));
    let routes = Router::new()
        .route("/", get(Html("<!doctype html><title>Board</title>")))
        .route("/feed.js", get(script))
        .route("/rooms/{room}", get(read).post(say))
        .route("/logins/{name}", delete(log_out))
        .route("/socket", get(greet));
    App::builder("chat").durable::<Room>().durable::<Login>().routes(routes)
}

/// Returns the chat's rooms with endless responses, for tests that count the readers while none of them reads.
pub(crate) fn endless_rooms() -> AppBuilder {
    #[derive(Deserialize)]
    struct Guest {
        name: Option<String>,
    }

    let read =
        async |app: State<App>, room: Path<String>, guest: Query<Guest>, last: LastEventId| {
            let events =
                sse(app.get::<Room>(&*room).events(last.or_latest(50))).age_max(Duration::MAX);
            match guest.0.name {
                Some(name) => events.and("presence", app.presence(&*room).join(name)),
                None => events,
            }
        };
    let routes = Router::new().route("/rooms/{room}", get(read).post(say));
    App::builder("chat").durable::<Room>().routes(routes)
}

async fn listen(
    app: State<App>,
    Path(room): Path<String>,
    Query(Reader { name }): Query<Reader>,
    last: LastEventId,
    age_max: Duration,
) -> Result<impl IntoResponse, Problem> {
    let login = app.get::<Login>(&name);
    if login.has_ended().await? {
        return Err(Problem::new(StatusCode::UNAUTHORIZED));
    }
    let mut has_ended = login.has_ended().watch();
    let lines = app.get::<Room>(&room).events(last.clone().or_latest(HISTORY));
    let inbox = app.get::<Room>(&name).events(last.or_latest(HISTORY));
    let member = app.presence(&room).join(name.clone());
    let events = sse(lines.try_filter(move |it| ready(it.event.text.contains(name.as_str()))))
        .and("inbox", inbox)
        .and("presence", member)
        .until(async move { while let Ok(Some(false)) = has_ended.recv().await {} })
        .age_max(age_max);
    Ok(([("x-chat-node", app.node().id().name.to_string())], events))
}

async fn say(
    app: State<App>,
    Path(room): Path<String>,
    key: IdempotencyKey,
    Json(line): Json<Line>,
) -> Result<(), Problem> {
    Ok(app.get::<Room>(room).say(line).once(key).await?)
}

async fn log_out(app: State<App>, Path(name): Path<String>) -> Result<(), Problem> {
    Ok(app.get::<Login>(name).log_out().await?)
}

async fn greet(upgrade: WebSocketUpgrade) -> impl IntoResponse {
    websocket(upgrade, stream::iter([Ok::<_, FeedError>("hello")]))
}
