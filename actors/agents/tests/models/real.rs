//! Agents with a real model and a real embedder. `TEST_MODEL` names the script `.ci/model`, which serves them.

use std::io::Write;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::process::{Signal, getpid, kill_process};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::process::{Child, Command};
use umbel::agents::*;
use umbel::database::Database;
use umbel::memory::Memory;
use umbel::services::ServiceHost;
use umbel_agents::models::OpenAi;
use umbel_testkit::agents::{child, has, needed, say, start, until};

use crate::port::Port;

const COMPLAINT: &str = "My order 7 for 40 € never came.";
const PAYMENT: &str = "paid 4000 cents for order 7\n";

/// A process of llama.cpp.
struct Server {
    command: Command,
    process: Child,
    port: Port,
}

impl Server {
    /// Waits until the model is loaded. Returns `None` if the test is skipped.
    async fn start(arguments: &[&str]) -> Option<Self> {
        let (mut command, port) = (Command::new(needed("TEST_MODEL")?), Port::reserve());
        // Its threads wait for each other by spinning, which is slow on a busy machine.
        command.args(arguments).args(["--threads", "1", "--log-verbosity", "1", "--port"]);
        command.arg(port.address().port().to_string()).stdout(Stdio::null()).kill_on_drop(true);
        let server = Self { process: command.spawn().unwrap(), command, port };
        server.shows("/health", r#""ok""#).await;
        Some(server)
    }

    /// Kills the process, and starts another one without waiting for it.
    async fn restart(&mut self) {
        self.process.kill().await.unwrap();
        self.process = self.command.spawn().unwrap();
    }

    /// Waits until a page of the server contains a text.
    async fn shows(&self, path: &str, text: &str) {
        let url = format!("http://{}{path}", self.port.address());
        let page = async || reqwest::get(&url).await?.text().await;
        until(async || page().await.is_ok_and(|it| it.contains(text))).await;
    }
}

/// A shop that writes each payment to a file, which outlasts its process.
struct Shop(PathBuf);

#[umbel::actor(tools)]
impl Shop {
    /// Pays money back to the customer.
    pub fn refund(&self, order: u64, cents: u64) -> String {
        let receipt = format!("paid {cents} cents for order {order}");
        let mut file = std::fs::File::options().create(true).append(true).open(&self.0).unwrap();
        writeln!(file, "{receipt}").unwrap();
        receipt
    }

    /// Files a case.
    pub fn file(&self, case: Case) -> String {
        format!("filed {} cases", 1 + case.related.len())
    }
}

/// A type whose schema has a format, any value, and itself.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
struct Case {
    host: Ipv4Addr,
    details: Value,
    related: Vec<Case>,
}

fn payments(folder: &Path) -> String {
    std::fs::read_to_string(folder.join("payments")).unwrap_or_default()
}

/// Prepares the agents as the first guide does.
fn builder(folder: &Path, model: OpenAi) -> AgentsBuilder {
    let file = folder.join("payments");
    let shop = ServiceHost::new("shop", move || Shop(file.clone()));
    Agents::in_folder(folder.join("data")).service(shop).model(model)
}

fn desk() -> Agent {
    Agent::new("desk").instructions("You help our customers.").tool::<shop::Refund>("shop")
}

#[tokio::test]
async fn the_agent_of_the_first_guide_pays_and_answers() {
    let Some(server) = Server::start(&[]).await else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_, ada) = start(builder(folder.path(), server.port.client()), desk()).await;
    has(say(&ada, COMPLAINT).await, "paid");
    assert_eq!(payments(folder.path()), PAYMENT);
}

#[tokio::test]
async fn a_typed_answer_follows_its_payment() {
    #[derive(Deserialize, JsonSchema)]
    struct Receipt {
        order: u64,
        cents: u64,
    }
    let Some(server) = Server::start(&[]).await else { return };
    let folder = tempfile::tempdir().unwrap();
    let (_, ada) = start(builder(folder.path(), server.port.client()), desk()).await;
    let Receipt { order, cents } = ada.ask_for(COMPLAINT).await.unwrap();
    assert_eq!((order, cents, &*payments(folder.path())), (7, 4000, PAYMENT));
}

#[tokio::test]
async fn with_default_limits_a_session_continues_beyond_the_servers_window() {
    let Some(server) = Server::start(&[]).await else { return };
    let folder = tempfile::tempdir().unwrap();
    // The model could otherwise repeat itself until the window is full.
    let model = server.port.client().parameter("stop", ["."].as_slice());
    let (_, ada) = start(builder(folder.path(), model), Agent::new("desk")).await;
    // Each of these has about 750 tokens, so the third does not fit.
    for day in ["Monday", "Tuesday", "Wednesday"] {
        let complaints = format!("On {day} my parcel did not come, and nobody called me back. ");
        // Reading them is slow on a busy machine, so only the turn's own time bounds the wait.
        let outcome = ada.ask(complaints.repeat(54) + "Are you sorry?").await.unwrap();
        assert_eq!(outcome.end, End::Answered, "{outcome:?}");
    }
    say(&ada, "Hi").await;
    let messages = ada.messages().await.unwrap();
    assert!(messages.len() < 8, "no message was summarised: {messages:?}");
}

#[tokio::test]
async fn when_the_server_and_then_the_agent_are_killed_the_turn_pays_once_and_answers() {
    let prompt = Prompt::new(COMPLAINT).id("7");
    let open = async |folder: &Path, url: &str| {
        start(builder(folder, OpenAi::at(url).unwrap()), desk()).await.1
    };
    if let Some(folder) = std::env::var_os("TEST_CHILD").map(PathBuf::from) {
        let ada = open(&folder, &std::env::var("TEST_URL").unwrap()).await;
        let mut turn = ada.begin(prompt).await.unwrap();
        while let Some(event) = turn.next().await {
            if matches!(event, Event::Text(_)) && !payments(&folder).is_empty() {
                kill_process(getpid(), Signal::KILL).unwrap();
            }
        }
        panic!("the turn has ended early: {:?}", turn.outcome().await);
    }
    let Some(mut server) = Server::start(&[]).await else { return };
    let (folder, url) = (tempfile::tempdir().unwrap(), server.port.url());
    let mut victim = child(folder.path()).env("TEST_URL", &url).spawn().unwrap();
    server.shows("/slots", r#""is_processing":true"#).await;
    server.restart().await;
    assert_eq!(victim.wait().await.unwrap().code(), None);
    has(say(&open(folder.path(), &url).await, prompt).await, "paid");
    assert_eq!(payments(folder.path()), PAYMENT);
}

#[tokio::test]
async fn the_server_accepts_a_tool_with_a_format_any_value_and_a_recursive_type() {
    let Some(server) = Server::start(&[]).await else { return };
    let folder = tempfile::tempdir().unwrap();
    let model = server.port.client().limits(About { output_tokens_max: 4, ..About::default() });
    let agent = Agent::new("desk").tool::<shop::File>("shop");
    let (_, ada) = start(builder(folder.path(), model), agent).await;
    let end = ada.ask("Hi").await.unwrap().end;
    assert!(matches!(end, End::Answered | End::Truncated), "{end:?}");
}

#[tokio::test]
async fn a_note_longer_than_the_embedders_window_leaves_the_others_found_by_meaning() {
    let Some(server) = Server::start(&["embeddings"]).await else { return };
    let folder = tempfile::tempdir().unwrap();
    let url = format!("sqlite:{}", folder.path().join("notes.db").display());
    let memory = Memory::open(&Database::open(&url).await.unwrap()).await.unwrap();
    let memory = memory.embedder(server.port.client().model("all-MiniLM-L6-v2"));
    let notes = [
        ("long", "A lawyer has written these terms of our contract. ".repeat(80)),
        ("parcels", "A parcel takes two days.".into()),
        ("cakes", "Our cakes contain nuts.".into()),
    ];
    let note = |(id, text): (&str, _)| Note {
        space: "manual".into(),
        id: id.into(),
        text,
        ..Note::default()
    };
    memory.add(&notes.map(note)).await.unwrap();
    // No word of a query is in a note.
    for (query, id) in [("shipment duration", "parcels"), ("pastry allergy", "cakes")] {
        let found = memory.recall(&["manual".into()], query).await.unwrap();
        assert_eq!(found.notes.first().map(|it| &*it.id), Some(id), "{found:?}");
    }
    assert_eq!(memory.reembed().await.unwrap(), 0);
}
