//! A client that behaves as the page does. Each line begins with a number.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::{Client, ClientBuilder, Response, StatusCode};
use serde_json::{Value, json};
use tokio::time::sleep;
use umbel::live::{Change, MemberId};

const RETRY: Duration = Duration::from_millis(200);

pub(crate) fn client() -> ClientBuilder {
    Client::builder().no_proxy().tls_certs_only([]).pool_max_idle_per_host(0)
}

/// A guest of one room. After each failure, it goes to the next node.
pub(crate) struct Guest {
    http: Client,
    urls: Vec<String>,
    response: Option<Response>,
    unread: Vec<u8>,
    position: String,
    members: BTreeMap<MemberId, String>,
    pub(crate) lines: Vec<usize>,
    /// The lines of a board's second feed.
    pub(crate) inbox: Vec<usize>,
    pub(crate) connections: usize,
}

impl Guest {
    /// Creates a guest that begins at the node `first`. `room` may end with `?name=NAME`.
    pub(crate) fn new(http: &Client, nodes: &[&str], first: usize, room: &str) -> Self {
        let mut urls: Vec<_> = nodes.iter().map(|it| format!("http://{it}/rooms/{room}")).collect();
        urls.rotate_left(first % nodes.len());
        Self {
            http: http.clone(),
            urls,
            response: None,
            unread: Vec::new(),
            position: String::new(),
            members: BTreeMap::new(),
            lines: Vec::new(),
            inbox: Vec::new(),
            connections: 0,
        }
    }

    /// Repeats a line under one key until it is stored. Returns the number of failed attempts.
    pub(crate) async fn say(&self, number: usize, text: &str) -> usize {
        let line = json!({ "name": "guest", "text": format!("{number} {text}") });
        for (failures, url) in self.urls.iter().cycle().enumerate() {
            let request = self.http.post(url).header("Idempotency-Key", number).json(&line);
            if let Ok(answer) = request.send().await
                && !answer.status().is_server_error()
            {
                assert_eq!(answer.status(), StatusCode::OK);
                return failures;
            }
            sleep(RETRY).await;
        }
        unreachable!("a guest knows a node")
    }

    pub(crate) fn has_position(&self) -> bool {
        !self.position.is_empty()
    }

    /// Returns the number of feeds for which the last id has a position.
    pub(crate) fn positions(&self) -> usize {
        self.position.split(',').filter(|it| !it.is_empty() && !it.ends_with(':')).count()
    }

    pub(crate) fn names(&self) -> Vec<&str> {
        let mut names: Vec<_> = self.members.values().map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    /// Closes the connection. The next read resumes at the next node.
    pub(crate) fn disconnect(&mut self) {
        self.response = None;
        self.unread.clear();
        self.members.clear();
        self.urls.rotate_left(1);
    }

    /// Reads events until a condition holds. This method is cancel safe.
    pub(crate) async fn until(&mut self, holds: impl Fn(&Self) -> bool) {
        while !holds(self) {
            if self.read().await.is_none() {
                self.disconnect();
                sleep(RETRY).await;
            }
        }
    }

    async fn read(&mut self) -> Option<()> {
        if self.response.is_none() {
            let request = self.http.get(&self.urls[0]).header("Last-Event-ID", &self.position);
            let response = request.header("Accept", "text/event-stream").send().await.ok()?;
            assert!(!response.status().is_client_error(), "{response:?}");
            self.response = Some(response.error_for_status().ok()?);
            self.connections += 1;
        }
        self.unread.extend_from_slice(&self.response.as_mut()?.chunk().await.ok()??);
        if let Some(end) = self.unread.windows(2).rposition(|it| it == b"\n\n") {
            let rest = self.unread.split_off(end + 2);
            let events = String::from_utf8(std::mem::replace(&mut self.unread, rest)).unwrap();
            for event in events.split("\n\n") {
                self.apply(event);
            }
        }
        Some(())
    }

    fn apply(&mut self, event: &str) {
        let field = |name: &str| event.lines().find_map(|it| it.strip_prefix(name)).map(str::trim);
        if let Some(id) = field("id:") {
            self.position = id.into();
        }
        let Some(data) = field("data:") else { return };
        match field("event:") {
            None => self.lines.push(number_of(data)),
            Some("inbox") => self.inbox.push(number_of(data)),
            Some("presence") => {
                serde_json::from_str::<Change<String>>(data).unwrap().apply(&mut self.members)
            }
            Some("start" | "unavailable") => {}
            Some(_) => panic!("the feed has lost something: {event}"),
        }
    }
}

fn number_of(json: &str) -> usize {
    let line: Value = serde_json::from_str(json).unwrap();
    let (number, _) = line["text"].as_str().unwrap().split_once(' ').unwrap();
    number.parse().unwrap()
}
