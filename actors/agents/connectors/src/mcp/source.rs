//! A set of servers as a source of tools.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use umbel_actors::{Backoff, Strategy, Supervisor, SupervisorRef, System};
use umbel_agents::{BoxFuture, Permit, Tool, ToolError, ToolResult, ToolSource};

use crate::mcp::link::{Connector, Link, Lost};
use crate::mcp::pins::is_invisible;
use crate::mcp::{McpError, McpServer, Pins, Withheld};

const SERVERS_MAX: usize = 100;

/// The delay before a connection's actor is restarted. It keeps the restarts below the limit of their supervisor.
const RESTART_AFTER: Backoff =
    Backoff::exponential(Duration::from_millis(100), Duration::from_secs(30));

/// Up to 100 MCP servers. Each has a supervised actor that reconnects it with back-off, until the system shuts down.
///
/// ```no_run
/// use umbel::agents::{Agent, ToolSource};
/// use umbel::agents::mcp::{Mcp, McpServer, Pins};
/// use umbel::{System, tokio};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let system = System::new("shop");
///     let git = McpServer::command("git", "mcp-server-git", ["--repository", "."]);
///     let mcp = Mcp::start(&system, Pins::open("pins.toml")?, [git]).await?;
///     for problem in mcp.problems() {
///         eprintln!("{problem}");
///     }
///
///     // Pass `mcp` to `AgentsBuilder::tools`. A kind then selects its tools by name.
///     let reviewer = Agent::new("reviewer").tools("git.git_diff*");
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Mcp(Arc<BTreeMap<String, Arc<Link>>>);

impl Mcp {
    /// Starts the servers, and waits for the first attempt of each. [`ToolSource::problems`] lists the failed ones.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if a name is empty, has `.` or `*`, or occurs twice, or if there are
    /// more than 100 servers. It is also returned if a server has not exactly one of a command and a URL, or
    /// if the system has stopped. A server that does not connect is no error.
    pub async fn start(
        system: &System,
        pins: Pins,
        servers: impl IntoIterator<Item = McpServer>,
    ) -> Result<Self, McpError> {
        let (mcp, _) = Self::supervise(system, "mcp", pins, servers).await?;
        mcp.first_attempts().await;
        Ok(mcp)
    }

    async fn supervise(
        system: &System,
        name: &str,
        pins: Pins,
        servers: impl IntoIterator<Item = McpServer>,
    ) -> Result<(Self, SupervisorRef), McpError> {
        let (pins, mut links) = (Arc::new(pins), BTreeMap::new());
        for server in servers {
            let name = server.name.clone();
            let why = if name.is_empty() || name.contains(['.', '*']) {
                "needs a name without `.` and `*`"
            } else if server.endpoint.command.is_empty() == server.endpoint.url.is_empty() {
                "needs either a command or a URL"
            } else if links
                .insert(name.clone(), Arc::new(Link::new(server, pins.clone())))
                .is_some()
            {
                "is defined twice"
            } else if links.len() > SERVERS_MAX {
                "exceeds the limit of 100 servers"
            } else {
                continue;
            };
            return Err(McpError::Invalid(format!("the server {name:?} {why}")));
        }
        let is_free = |tree: &String| {
            links.keys().all(|it| system.whereis::<Lost>(&format!("{tree}/{it}")).is_none())
        };
        let mut names = [name.to_owned()].into_iter().chain((2..).map(|it| format!("{name}~{it}")));
        let name = names.find(is_free).expect("the range has no end");
        let mut tree = Supervisor::new(&*name, Strategy::OneForOne)
            .intensity(10 * SERVERS_MAX as u32, Duration::from_secs(1));
        for (server, link) in links.clone() {
            let child =
                system.supervised(format!("{name}/{server}"), move || Connector::new(link.clone()));
            tree = tree.child(child.backoff(RESTART_AFTER));
        }
        let tree =
            system.supervise(tree).await.map_err(|why| McpError::Invalid(why.to_string()))?;
        Ok((Self(Arc::new(links)), tree))
    }

    async fn first_attempts(&self) {
        for link in self.0.values() {
            let mut view = link.view.subscribe();
            let _ = view.wait_for(|it| it.peer.is_some() || it.failure.is_some()).await;
        }
    }

    /// Returns a server's advice on using its tools, if the server is connected and has any.
    ///
    /// No model reads this text unless the program adds it to a kind's instructions. It is not pinned, so do that
    /// only for a server that you trust. Invisible characters are removed.
    pub fn instructions(&self, server: &str) -> Option<String> {
        let text = self.0.get(server)?.view.borrow().peer.as_ref()?.instructions()?;
        Some(text.replace(is_invisible, ""))
    }

    /// Returns the tools that are withheld.
    pub fn withheld(&self) -> Vec<Withheld> {
        self.0.values().flat_map(|it| it.view.borrow().withheld.clone()).collect()
    }

    /// Pins exactly the definition that `withheld` has shown. A wrong signature cannot be approved.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if the tool was withheld for another reason than its pin, and
    /// [`McpError::Pins`] if the file cannot be written.
    pub async fn approve(&self, withheld: &Withheld) -> Result<(), McpError> {
        let invalid = || {
            McpError::Invalid(format!("{} cannot be approved: {}", withheld.tool, withheld.reason))
        };
        let ((link, name), text) =
            self.find(&withheld.tool).zip(withheld.definition.clone()).ok_or_else(invalid)?;
        let (link, definitions) = (link.clone(), [(name.into(), text)].into());
        let accepted =
            tokio::task::spawn_blocking(move || link.pins.accept(&link.server.name, definitions));
        accepted.await.map_err(|why| McpError::Pins(why.to_string()))??;
        self.refresh().await;
        Ok(())
    }

    /// Lists the tools of all connected servers again. This also happens once a minute.
    pub async fn refresh(&self) {
        let connected: Vec<_> =
            self.0.values().filter_map(|it| Some((it, it.view.borrow().peer.clone()?))).collect();
        join_all(connected.iter().map(|(link, peer)| link.list(peer))).await;
    }

    fn find<'a>(&self, tool: &'a str) -> Option<(&Arc<Link>, &'a str)> {
        tool.split_once('.').and_then(|(server, name)| Some((self.0.get(server)?, name)))
    }
}

impl ToolSource for Mcp {
    fn tools(&self) -> Vec<Arc<Tool>> {
        self.0
            .values()
            .flat_map(|it| Vec::from_iter(it.view.borrow().tools.values().cloned()))
            .collect()
    }

    fn call(&self, permit: Permit) -> BoxFuture<'_, ToolResult> {
        Box::pin(async move {
            let (link, name) = self
                .find(&permit.tool().name)
                .ok_or(ToolError::NotExecuted("there is no such server".into()))?;
            link.call(name, &permit).await
        })
    }

    fn outage(&self, tool: &str, _: Option<Duration>) -> Option<ToolError> {
        self.find(tool)?.0.peer().err()
    }

    fn remote_prefixes(&self) -> Vec<String> {
        self.0.keys().map(|server| format!("{server}.")).collect()
    }

    fn pinned_tools(&self) -> Vec<String> {
        let names = self.0.iter().flat_map(|(server, link)| {
            let pinned = link.pins.of(server).unwrap_or_default().into_keys();
            pinned.map(move |tool| format!("{server}.{tool}"))
        });
        names.collect()
    }

    fn problems(&self) -> Vec<String> {
        let failed = self
            .0
            .iter()
            .filter_map(|(name, it)| Some(format!("the MCP server {name}: {}", it.problem()?)));
        failed
            .chain(
                self.withheld()
                    .iter()
                    .map(|it| format!("{} is withheld: {:.500}", it.tool, it.reason)),
            )
            .collect()
    }
}

/// Servers that run until this is dropped.
pub struct Running {
    mcp: Mcp,
    tree: SupervisorRef,
}

/// Starts servers under a supervisor with a name, and waits for their first attempts for a limited time.
///
/// # Errors
/// Returns the errors of [`Mcp::start`].
pub async fn start_within(
    system: &System,
    name: &str,
    pins: Pins,
    servers: &[McpServer],
    within: Duration,
) -> Result<Running, McpError> {
    let (mcp, tree) = Mcp::supervise(system, name, pins, servers.to_vec()).await?;
    let running = Running { mcp, tree };
    let _ = timeout(within, running.mcp.first_attempts()).await;
    Ok(running)
}

impl Running {
    /// Returns the servers as a source of tools.
    pub fn mcp(&self) -> &Mcp {
        &self.mcp
    }

    /// Returns the supervisor of the connections.
    pub fn tree(&self) -> &SupervisorRef {
        &self.tree
    }

    /// Returns whether the connections would serve for other descriptions and pins.
    pub fn is_like(&self, pins: &Pins, servers: &[McpServer]) -> bool {
        let links = &self.mcp.0;
        let fits = |new: &McpServer| {
            let link = links.get(&new.name);
            link.is_some_and(|it| it.server.is_like(new) && it.pins.is_like(pins, &new.name))
        };
        links.len() == servers.len() && servers.iter().all(fits)
    }

    /// Takes the tokens of all later requests from other descriptions.
    pub fn renew_like(&self, servers: &[McpServer]) {
        for new in servers {
            let own = self.mcp.0.get(&new.name).and_then(|it| it.server.endpoint.token.as_ref());
            if let Some((own, new)) = own.zip(new.endpoint.token.as_ref()) {
                own.renew_like(new);
            }
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.tree.cell().stop(None);
    }
}
