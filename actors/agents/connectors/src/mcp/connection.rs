//! One connection to a server.

use std::error::Error;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use rmcp::model::{
    CallToolRequestParams, ErrorCode, PaginatedRequestParams, ProtocolVersion,
    ReadResourceRequestParams,
};
use rmcp::service::{ClientInitializeError, NotificationContext, RunningService};
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{
    ClientCacheConfig, ClientHandler, ClientLifecycleMode, ClientServiceExt, RoleClient,
    ServiceError,
};
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use tokio::sync::Notify;
use umbel_agents::{ToolError, ToolOutput, ToolResult};

use crate::mcp::content;
use crate::mcp::server::Endpoint;
use crate::mcp::token::{Authorized, HttpError, NotRenewed};

/// Maximum number of pages in one listing.
const PAGES_MAX: usize = 64;

/// Length of a listing of resources after which no further page is read.
const LISTING_BYTES: usize = 256 << 10;

/// The pause after a refusal that names none, and the longest pause.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The variables that a child inherits. They describe the user and the machine, and hold no secrets.
#[cfg(not(windows))]
const INHERITED: &[&str] =
    &["HOME", "LANG", "LC_ALL", "LOGNAME", "PATH", "SHELL", "TERM", "TMPDIR", "TZ", "USER"];
#[cfg(windows)]
const INHERITED: &[&str] = &[
    "APPDATA",
    "HOMEDRIVE",
    "HOMEPATH",
    "LOCALAPPDATA",
    "PATH",
    "PATHEXT",
    "SYSTEMDRIVE",
    "SYSTEMROOT",
    "TEMP",
    "USERNAME",
    "USERPROFILE",
];

const FORMER_TRANSPORT: &str = "its type is `sse`, the former transport of MCP, which Umbel does not support; \
    use its URL for streamable HTTP, which often ends with /mcp";

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// A request that the server or its gateway has turned away. Its connection still works.
pub(crate) struct Refusal {
    pub(crate) reason: String,
    /// The time for which the server gets no further request.
    pub(crate) pause: Duration,
}

pub(crate) struct Connection {
    service: RunningService<RoleClient, Listener>,
    process: Option<Process>,
}

#[derive(Clone)]
pub(crate) struct Peer(rmcp::Peer<RoleClient>);

struct Listener(Arc<Notify>);

impl ClientHandler for Listener {
    async fn on_tool_list_changed(&self, _: NotificationContext<RoleClient>) {
        self.0.notify_one();
    }
}

/// A child with a process group of its own, because launchers such as `npx` start further processes.
struct Process(Child);

impl Drop for Process {
    fn drop(&mut self) {
        // The child is reaped only after this, so its id is still ours.
        #[cfg(unix)]
        if let Some(group) = self.0.id().and_then(|id| rustix::process::Pid::from_raw(id as i32)) {
            let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
        }
        let _ = self.0.start_kill();
    }
}

impl Connection {
    /// Connects. `changed` is notified when the server announces other tools.
    pub(crate) async fn open(endpoint: &Endpoint, changed: Arc<Notify>) -> Result<Self, Failure> {
        let attempt = |mode| Self::attempt(endpoint, Listener(changed.clone()), mode);
        let preferred_versions = vec![ProtocolVersion::LATEST];
        let discover = ClientLifecycleMode::Discover { preferred_versions };
        let connection = if endpoint.skips_handshake {
            attempt(discover).await?
        } else {
            // The handshake comes first, because an older server may ignore any other request, or exit.
            match attempt(ClientLifecycleMode::Initialize).await {
                Ok(connection) => connection,
                Err(why) => {
                    attempt(discover).await.map_err(|_| match endpoint.transport.as_deref() {
                        Some("sse") => format!("{FORMER_TRANSPORT} ({why})").into(),
                        _ => why,
                    })?
                }
            }
        };
        // A cached list would hide a changed tool, and a server that is down.
        connection.service.set_response_cache_config(ClientCacheConfig::disabled()).await;
        Ok(connection)
    }

    async fn attempt(
        endpoint: &Endpoint,
        listener: Listener,
        mode: ClientLifecycleMode,
    ) -> Result<Self, Failure> {
        if endpoint.command.is_empty() {
            let mut config = StreamableHttpClientTransportConfig::with_uri(&*endpoint.url)
                .reinit_on_expired_session(true);
            let is_replaced =
                |name: &str| endpoint.token.is_some() && name.eq_ignore_ascii_case("authorization");
            for (name, value) in endpoint.headers.iter().filter(|it| !is_replaced(it.0)) {
                config.custom_headers.insert(name.parse()?, value.expose().parse()?);
            }
            let mut client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
            if endpoint.url.starts_with("http:") {
                client = client.no_proxy().tls_certs_only([]);
            }
            let service = match (client.build()?, endpoint.token.clone()) {
                (client, None) => {
                    let transport = StreamableHttpClientTransport::with_client(client, config);
                    listener.serve_with_lifecycle(transport, mode).await
                }
                (client, Some(token)) => {
                    let transport = StreamableHttpClientTransport::with_client(
                        Authorized { client, token },
                        config,
                    );
                    listener.serve_with_lifecycle(transport, mode).await
                }
            };
            return Ok(Self { service: service.map_err(refused)?, process: None });
        }
        let mut command = Command::new(&endpoint.command);
        command.args(&endpoint.args).env_clear();
        command.envs(INHERITED.iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        command.envs(endpoint.env.iter().map(|(name, value)| (name, value.expose())));
        let mut shown = endpoint.program().to_owned();
        if shown != endpoint.command {
            shown += " … (arguments belong in `args`, and variables in `env`)";
        }
        if let Some(folder) = endpoint.cwd.as_ref().filter(|it| !it.as_os_str().is_empty()) {
            command.current_dir(folder);
            shown += &format!(" in {}", folder.display());
        }
        #[cfg(unix)]
        command.process_group(0);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process = Process(child.map_err(|why| format!("cannot run {shown}: {why}"))?);
        let pipes = process.0.stdout.take().zip(process.0.stdin.take()).expect("both are pipes");
        let service = listener.serve_with_lifecycle(pipes, mode).await.map_err(refused)?;
        Ok(Self { service, process: Some(process) })
    }

    pub(crate) fn peer(&self) -> Peer {
        Peer(self.service.peer().clone())
    }

    pub(crate) async fn closed(self) {
        let _ = self.service.waiting().await;
        drop(self.process);
    }
}

impl Peer {
    pub(crate) fn is_open(&self) -> bool {
        !self.0.is_transport_closed()
    }

    pub(crate) async fn tools(&self) -> Result<Vec<Value>, ServiceError> {
        if self.0.peer_info().is_some_and(|it| it.capabilities.tools.is_none()) {
            return Ok(Vec::new());
        }
        let listed = self.0.list_all_tools_with_max_pages(PAGES_MAX).await?;
        Ok(listed.items.iter().map(|it| json!(it)).collect())
    }

    pub(crate) fn has_resources(&self) -> bool {
        self.0.peer_info().is_some_and(|it| it.capabilities.resources.is_some())
    }

    pub(crate) fn instructions(&self) -> Option<String> {
        self.0.peer_info()?.instructions.clone()
    }

    pub(crate) async fn call(
        &self,
        tool: &str,
        arguments: &Value,
    ) -> Result<ToolResult, ServiceError> {
        let request = CallToolRequestParams::new(tool.to_owned())
            .with_arguments(arguments.as_object().cloned().unwrap_or_default());
        Ok(content::of_call(&json!(self.0.call_tool(request).await?)))
    }

    pub(crate) async fn read(&self, uri: &str) -> Result<ToolOutput, ServiceError> {
        let read = self.0.read_resource(ReadResourceRequestParams::new(uri)).await;
        Ok(content::of_resource(&json!(read?.contents)))
    }

    /// Lists the resources and the templates. A listing that reaches a limit ends with the cursor of the rest.
    pub(crate) async fn resources(&self, cursor: Option<&str>) -> Result<ToolOutput, ServiceError> {
        let templates = if cursor.is_none() { self.templates().await } else { Vec::new() };
        let (mut entries, mut cursor) = (Vec::new(), cursor.map(String::from));
        for _ in 0..PAGES_MAX {
            let request = PaginatedRequestParams::default().with_cursor(cursor);
            let page = self.0.list_resources(Some(request)).await?;
            entries.extend(page.resources.iter().map(|it| json!(it).to_string()));
            cursor = page.next_cursor;
            if cursor.is_none() || entries.iter().map(String::len).sum::<usize>() > LISTING_BYTES {
                break;
            }
        }
        let rest = cursor.map(|it| json!({ "note": "there are more resources", "cursor": it }));
        entries.extend(templates.into_iter().chain(rest.map(|it| it.to_string())));
        Ok(format!("[{}]", entries.join(",")).into())
    }

    async fn templates(&self) -> Vec<String> {
        match self.0.list_all_resource_templates_with_max_pages(PAGES_MAX).await {
            Ok(listed) => listed.items.iter().map(|it| json!(it).to_string()).collect(),
            Err(ServiceError::McpError(why)) if why.code == ErrorCode::METHOD_NOT_FOUND => {
                Vec::new()
            }
            Err(why) => {
                let note = format!("the templates are missing: {}", failed(why));
                vec![json!({ "note": note }).to_string()]
            }
        }
    }
}

/// Returns the reason for a failed handshake, without the names of rmcp's types.
fn refused(why: ClientInitializeError) -> Failure {
    match why {
        ClientInitializeError::TransportError { error, .. } => error.error,
        other => other.into(),
    }
}

impl Refusal {
    /// Returns the refusal, if the error shows that the request has not run.
    pub(crate) fn of(why: &ServiceError) -> Option<Self> {
        let ServiceError::TransportSend(why) = why else { return None };
        let (reason, retry_after) = match why.error.downcast_ref()? {
            HttpError::HttpStatus(it) if it.status == 429 => {
                ("it limits the rate of requests (status 429)".into(), it.retry_after.as_deref())
            }
            HttpError::AuthRequired(_) => ("it refuses the credentials (status 401)".into(), None),
            HttpError::Io(why) => (why.get_ref()?.downcast_ref::<NotRenewed>()?.to_string(), None),
            _ => return None,
        };
        Some(Self::new(reason, retry_after))
    }

    /// Returns the outage that the status 502, 503 or 504 shows. The request itself may have run.
    ///
    /// A proxy also answers 503 if it loses the server during a request, and `Retry-After` does not rule that out.
    pub(crate) fn of_gateway(why: &ServiceError) -> Option<Self> {
        let ServiceError::TransportSend(why) = why else { return None };
        let HttpError::HttpStatus(it) = why.error.downcast_ref()? else { return None };
        let reason = format!("it is unavailable (status {})", it.status);
        (502..=504).contains(&it.status).then(|| Self::new(reason, it.retry_after.as_deref()))
    }

    fn new(reason: String, retry_after: Option<&str>) -> Self {
        let seconds = retry_after.and_then(|it| it.trim().parse().ok());
        Self { reason, pause: seconds.map_or(PAUSE, Duration::from_secs).min(PAUSE_MAX) }
    }
}

fn was_not_sent(why: &Failure) -> bool {
    matches!(why.downcast_ref(), Some(HttpError::Client(why)) if why.is_connect())
}

fn is_forbidden(why: &Failure) -> bool {
    match why.downcast_ref() {
        Some(HttpError::InsufficientScope(_)) => true,
        Some(HttpError::HttpStatus(it)) => it.status == 403,
        _ => false,
    }
}

/// Returns the error of a request for which [`Refusal::of`] has found nothing.
pub(crate) fn failed(why: ServiceError) -> ToolError {
    match why {
        // JSON-RPC: an invalid request, method or parameter.
        ServiceError::McpError(why) if (-32602..=-32600).contains(&why.code.0) => {
            ToolError::Failed(why.message.into())
        }
        ServiceError::TransportSend(why) if was_not_sent(&why.error) => {
            ToolError::unavailable("the server cannot be reached")
        }
        ServiceError::TransportSend(why) if is_forbidden(&why.error) => {
            ToolError::NotExecuted("the server forbids this call (status 403)".into())
        }
        // The error of a transport contains the URL, which may have a key.
        ServiceError::TransportSend(_) => {
            ToolError::Unknown("the connection to the server has failed".into())
        }
        other => ToolError::Unknown(other.to_string()),
    }
}
