//! The actor that keeps one server connected, and vets its tools.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Backoff, Message};
use umbel_agents::{Permit, Tool, ToolError, ToolResult, UNTRUSTED};

use crate::mcp::connection::{Connection, Failure, Peer, Refusal, failed};
use crate::mcp::pins::{Definitions, difference, is_invisible};
use crate::mcp::{McpServer, Pins};

const CALLS_MAX: usize = 16;
const TOOLS_MAX: usize = 1000;

/// The delay before a server is connected again.
const RECONNECT: Backoff =
    Backoff::exponential(Duration::from_millis(100), Duration::from_secs(30));

/// Minimum time between two listings, however often a server announces changes.
const RELIST_PAUSE: Duration = Duration::from_millis(100);

/// Interval of listing the tools again. It finds silent changes, and servers that hang.
const RELIST_EVERY: Duration = Duration::from_secs(60);

/// Interval of listing the tools after a failure, while running calls keep the connection open.
const RELIST_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// The tool that reads a server's resources. No tool of a server can have this name.
const RESOURCES: &str = "@resources";

/// A tool that no agent sees.
#[derive(Clone, Debug)]
pub struct Withheld {
    /// The name, as `server.tool`.
    pub tool: String,
    /// The reason, with the lines that have changed.
    pub reason: String,
    pub(crate) definition: Option<String>,
}

pub(crate) struct Link {
    pub(crate) server: McpServer,
    pub(crate) pins: Arc<Pins>,
    pub(crate) view: watch::Sender<View>,
    changed: Arc<Notify>,
    calls: Semaphore,
    listing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
pub(crate) struct View {
    pub(crate) peer: Option<Peer>,
    pub(crate) failure: Option<String>,
    /// The reason for the last refusal and the end of its pause, until the server takes a request again.
    refusal: Option<(String, Instant)>,
    pub(crate) tools: BTreeMap<String, Arc<Tool>>,
    pub(crate) withheld: Vec<Withheld>,
}

pub(crate) struct Connector {
    link: Arc<Link>,
    /// Number of connections in a row that were lost.
    failures: u32,
}

/// The end of a connection, after this time.
#[derive(Message)]
pub(crate) struct Lost(Duration);

impl Connector {
    pub(crate) fn new(link: Arc<Link>) -> Self {
        Self { link, failures: 0 }
    }

    fn connect(&self, delay: Duration, context: &Context<Self>) {
        let link = self.link.clone();
        let serve = async move {
            sleep(delay).await;
            let since = Instant::now();
            let why = link.serve().await.map_or_else(
                |why| shown(&why.to_string()),
                |()| "the connection was closed".into(),
            );
            tracing::warn!(target: "umbel::mcp", server = link.server.name, why, "an MCP server is unavailable");
            link.view.send_modify(|view| (view.peer, view.failure) = (None, Some(why)));
            since.elapsed()
        };
        context.pipe_to_self(serve, Lost);
    }
}

impl Actor for Connector {
    type Message = Lost;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.connect(Duration::ZERO, context);
        Ok(())
    }

    async fn handle(&mut self, Lost(uptime): Lost, context: &mut Context<Self>) -> ActorResult {
        let was_stable = uptime > RECONNECT.stable_after();
        self.failures = if was_stable { 1 } else { self.failures.saturating_add(1) };
        self.connect(RECONNECT.ceiling(self.failures), context);
        Ok(())
    }
}

impl Drop for Connector {
    fn drop(&mut self) {
        self.link
            .view
            .send_modify(|view| (view.peer, view.failure) = (None, Some("it was stopped".into())));
    }
}

impl Link {
    pub(crate) fn new(server: McpServer, pins: Arc<Pins>) -> Self {
        let link = Self {
            server,
            pins,
            view: watch::Sender::default(),
            changed: Arc::default(),
            calls: Semaphore::new(CALLS_MAX),
            listing: tokio::sync::Mutex::default(),
        };
        link.view.send_modify(|view| view.tools = link.pinned_tools());
        link
    }

    /// Returns the tools that are offered until the server has listed its own. Their calls wait for that.
    fn pinned_tools(&self) -> BTreeMap<String, Arc<Tool>> {
        let pinned = self.pins.of(&self.server.name).unwrap_or_default().into_iter();
        let tools = pinned.filter_map(|(name, text)| {
            let mut tool = self.described(&name, &text).ok()?;
            tool.is_idempotent = self.server.idempotent.contains(&name);
            Some((name, Arc::new(tool)))
        });
        tools.collect()
    }

    /// Returns the reason why the server takes no calls, or may not take the next one.
    pub(crate) fn problem(&self) -> Option<String> {
        let view = self.view.borrow();
        let unconnected = view.peer.is_none().then(|| "it has not connected yet".into());
        view.failure.clone().or(unconnected).or(view.refusal.as_ref().map(|it| it.0.clone()))
    }

    fn pause(&self, Refusal { reason, pause }: Refusal) {
        let reason = shown(&reason);
        self.view.send_modify(|view| {
            if view.refusal.is_none() {
                tracing::warn!(target: "umbel::mcp", server = self.server.name, reason, "an MCP server refuses requests");
            }
            view.refusal = Some((reason, Instant::now() + pause));
        });
    }

    /// Lets new calls wait until a listing succeeds. Running calls go on.
    fn suspend(&self, reason: &str) {
        self.view.send_modify(|view| {
            if view.peer.take().is_some() {
                view.failure = Some(shown(reason));
            }
        });
    }

    async fn serve(self: &Arc<Self>) -> Result<(), Failure> {
        let open = Connection::open(&self.server.endpoint, self.changed.clone());
        let connection = timeout(self.server.connect_within, open)
            .await
            .map_err(|_| "it did not connect in time")??;
        let peer = connection.peer();
        let listing = async {
            loop {
                if let Err(why) = self.list(&peer).await {
                    self.suspend(&why.to_string());
                    // The end of the connection would leave the running calls without an outcome.
                    let idle = self.calls.acquire_many(CALLS_MAX as u32);
                    if timeout(RELIST_AFTER_FAILURE, idle).await.is_ok() {
                        return Err(why);
                    }
                    continue;
                }
                self.view
                    .send_modify(|view| (view.peer, view.failure) = (Some(peer.clone()), None));
                sleep(RELIST_PAUSE).await;
                let _ = timeout(RELIST_EVERY, self.changed.notified()).await;
            }
        };
        tokio::select! {
            () = connection.closed() => Ok(()),
            failed = listing => failed,
        }
    }

    pub(crate) async fn list(self: &Arc<Self>, peer: &Peer) -> Result<(), Failure> {
        let _alone = self.listing.lock().await;
        let listed = timeout(self.server.connect_within, peer.tools())
            .await
            .map_err(|_| "it did not list its tools in time")?;
        let is_connected = self.view.borrow().peer.is_some();
        if let Some(refusal) = listed.as_ref().err().and_then(Refusal::of).filter(|_| is_connected)
        {
            self.pause(refusal);
            return Ok(());
        }
        let listed = listed.map_err(|why| -> Failure {
            Refusal::of_gateway(&why).map_or_else(|| why.into(), |it| it.reason.into())
        })?;
        if listed.len() > TOOLS_MAX {
            return Err(format!("it has more than {TOOLS_MAX} tools").into());
        }
        let link = self.clone();
        let View { mut tools, withheld, .. } =
            tokio::task::spawn_blocking(move || link.vet(&listed)).await??;
        if peer.has_resources() {
            let text = json!({ "type": "string" });
            let schema = json!({ "type": "object", "properties": { "uri": text, "cursor": text } });
            let mut tool = self.tool(
                RESOURCES,
                "Reads the resource with a URI. Without one, lists the resources and the templates of URIs. \
                 A cursor from a listing continues it.",
                schema,
            );
            tool.is_idempotent = true;
            tools.insert(RESOURCES.into(), Arc::new(tool));
        }
        self.view.send_modify(|view| {
            (view.tools, view.withheld) = (tools, withheld);
            view.refusal.take_if(|it| it.1 <= Instant::now());
        });
        Ok(())
    }

    /// Sorts the listed tools into offered and withheld ones.
    fn vet(&self, listed: &[Value]) -> Result<View, Failure> {
        let (mut view, pinned, mut first) =
            (View::default(), self.pins.of(&self.server.name), Definitions::new());
        let by_name: BTreeMap<_, _> =
            listed.iter().map(|it| (it["name"].as_str().unwrap_or_default(), it)).collect();
        for (name, listed) in by_name {
            let (reason, definition) = match (self.read(name, listed), &pinned) {
                (Err(why), _) => (why, None),
                (Ok((_, text)), Some(pinned))
                    if let Some(lines) =
                        difference(pinned.get(name).map_or("", |it| it), &text) =>
                {
                    (format!("it differs from its pin:{lines}"), Some(text))
                }
                (Ok((tool, text)), _) => {
                    first.insert(name.into(), text);
                    view.tools.insert(name.into(), Arc::new(tool));
                    continue;
                }
            };
            let tool = format!("{}.{:.128}", self.server.name, name.escape_default().to_string());
            view.withheld.push(Withheld { tool, reason, definition });
        }
        if pinned.is_none() {
            self.pins.accept_first(&self.server.name, first)?;
            // The pins may be those of another user of the file.
            return self.vet(listed);
        }
        Ok(view)
    }

    /// Returns a tool, and the text of its pin.
    fn read(&self, name: &str, listed: &Value) -> Result<(Tool, String), String> {
        let fields = ["name", "description", "inputSchema", "outputSchema"];
        let mut definition: Value =
            fields.iter().filter_map(|it| Some((*it, listed.get(it)?.clone()))).collect();
        definition.sort_all_objects();
        let text = format!("{definition:#}\n");
        if !(1..=128).contains(&name.len())
            || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-./".contains(&it))
        {
            return Err("its name is invalid".into());
        } else if text.len() > 64 << 10 {
            return Err("its definition is longer than 64 KiB".into());
        }
        self.server.signatures.check(&definition, listed)?;
        let mut tool = self.described(name, &text)?;
        let is_declared =
            ["idempotentHint", "readOnlyHint"].iter().any(|it| listed["annotations"][it] == true);
        tool.is_idempotent = is_declared && self.server.idempotent.contains(name);
        Ok((tool, text))
    }

    /// Returns the tool that the text of a pin describes.
    fn described(&self, name: &str, text: &str) -> Result<Tool, String> {
        let visible: Value =
            serde_json::from_str(&text.replace(is_invisible, "")).map_err(|why| why.to_string())?;
        let description = visible["description"].as_str().unwrap_or_default();
        let description = &description[..description.floor_char_boundary(4096)];
        Ok(self.tool(name, description, visible["inputSchema"].clone()))
    }

    fn tool(&self, name: &str, description: &str, schema: Value) -> Tool {
        let mut tool = Tool::new(&format!("{}.{name}", self.server.name), description, schema);
        (tool.deadline, tool.sends, tool.labels) =
            (self.server.deadline, self.server.sends, [UNTRUSTED.into()].into());
        tool
    }

    pub(crate) fn peer(&self) -> Result<Peer, ToolError> {
        let view = self.view.borrow();
        if view.refusal.as_ref().is_some_and(|it| Instant::now() < it.1) {
            return Err(self.refused());
        }
        let peer = view.peer.clone().filter(Peer::is_open);
        peer.ok_or_else(|| ToolError::unavailable(self.reason("is not connected")))
    }

    /// Returns the error after a refusal. The model reads it, so only the health has the reason.
    fn refused(&self) -> ToolError {
        ToolError::unavailable(self.reason("refuses requests"))
    }

    fn reason(&self, why: &str) -> String {
        format!("the server {} {why}", self.server.name)
    }

    pub(crate) async fn call(&self, name: &str, permit: &Permit) -> ToolResult {
        let _slot = timeout(self.server.deadline / 2, self.calls.acquire())
            .await
            .map_err(|_| ToolError::unavailable(self.reason("is busy")))?;
        // A new connection is published after its tools, so the tools are checked second.
        let peer = self.peer()?;
        if !self.view.borrow().tools.contains_key(name) {
            return Err(ToolError::NotExecuted(self.reason("has changed this tool")));
        }
        // Models fill unused parameters with empty texts.
        let argument = |name: &str| permit.arguments()[name].as_str().filter(|it| !it.is_empty());
        let answer = match (name, argument("uri")) {
            (RESOURCES, Some(uri)) => peer.read(uri).await.map(Ok),
            (RESOURCES, None) => peer.resources(argument("cursor")).await.map(Ok),
            (name, _) => peer.call(name, permit.arguments()).await,
        };
        if let Some(refusal) = answer.as_ref().err().and_then(Refusal::of) {
            self.pause(refusal);
            return Err(self.refused());
        }
        self.view.send_modify(|view| _ = view.refusal.take_if(|it| it.1 <= Instant::now()));
        if let Some(outage) = answer.as_ref().err().and_then(Refusal::of_gateway) {
            self.suspend(&outage.reason);
            self.pause(outage);
        }
        let result = answer.unwrap_or_else(|why| Err(failed(why)));
        if !matches!(result, Ok(_) | Err(ToolError::Failed(_))) {
            // Listing shows whether the connection still works.
            self.changed.notify_one();
        }
        result
    }
}

/// Shortens an error, and removes its URLs, because they may have a key.
fn shown(text: &str) -> String {
    let words = Vec::from_iter(text.split(' ').filter(|word| !word.contains("://")));
    words.join(" ").chars().take(500).collect()
}
