//! One connection to a server. No other file uses rmcp.

use std::error::Error;
use std::process::Stdio;
use std::sync::Arc;

use rmcp::model::{CallToolRequestParams, ProtocolVersion, ReadResourceRequestParams};
use rmcp::service::{NotificationContext, RunningService};
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{
    ClientCacheConfig, ClientHandler, ClientLifecycleMode, ClientServiceExt, RoleClient,
    ServiceError,
};
use serde_json::{Value, json};
use tokio::process::{Child, Command};
use tokio::sync::Notify;
use umbel_agents::{ToolError, ToolResult};

use crate::server::Endpoint;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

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
        // The handshake comes first, because an older server may ignore any other request, or exit.
        let connection = match attempt(ClientLifecycleMode::Initialize).await {
            Ok(connection) => connection,
            Err(why) => {
                let preferred_versions = vec![ProtocolVersion::LATEST];
                attempt(ClientLifecycleMode::Discover { preferred_versions }).await.or(Err(why))?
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
            for (name, value) in &endpoint.headers {
                config.custom_headers.insert(name.parse()?, value.expose().parse()?);
            }
            let mut client = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none());
            if endpoint.url.starts_with("http:") {
                client = client.no_proxy().tls_certs_only([]);
            }
            let transport = StreamableHttpClientTransport::with_client(client.build()?, config);
            let service = listener.serve_with_lifecycle(transport, mode).await?;
            return Ok(Self { service, process: None });
        }
        let mut command = Command::new(&endpoint.command);
        command
            .args(&endpoint.args)
            .env_clear()
            .envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        command.envs(endpoint.env.iter().map(|(name, value)| (name, value.expose())));
        #[cfg(unix)]
        command.process_group(0);
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut process =
            Process(child.map_err(|why| format!("cannot run {}: {why}", endpoint.command))?);
        let pipes = process.0.stdout.take().zip(process.0.stdin.take()).expect("both are pipes");
        let service = listener.serve_with_lifecycle(pipes, mode).await?;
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
    pub(crate) async fn tools(&self) -> Result<Vec<Value>, Failure> {
        if self.0.peer_info().is_some_and(|it| it.capabilities.tools.is_none()) {
            return Ok(Vec::new());
        }
        Ok(self
            .0
            .list_all_tools_with_max_pages(64)
            .await?
            .items
            .iter()
            .map(|it| json!(it))
            .collect())
    }

    pub(crate) fn has_resources(&self) -> bool {
        self.0.peer_info().is_some_and(|it| it.capabilities.resources.is_some())
    }

    pub(crate) async fn call(&self, tool: &str, arguments: &Value) -> ToolResult {
        let request = CallToolRequestParams::new(tool.to_owned())
            .with_arguments(arguments.as_object().cloned().unwrap_or_default());
        let result = json!(self.0.call_tool(request).await.map_err(failed)?);
        let text = match (texts(&result["content"]), result.get("structuredContent")) {
            (text, Some(structured)) if text.is_empty() => structured.to_string(),
            (text, _) => text,
        };
        if result["isError"] == true { Err(ToolError::Failed(text)) } else { Ok(text.into()) }
    }

    /// Reads a resource, or lists the first page of them.
    pub(crate) async fn resource(&self, uri: Option<&str>) -> ToolResult {
        let Some(uri) = uri else {
            return Ok(json!(self.0.list_resources(None).await.map_err(failed)?.resources)
                .to_string()
                .into());
        };
        let read =
            self.0.read_resource(ReadResourceRequestParams::new(uri)).await.map_err(failed)?;
        Ok(texts(&json!(read.contents)).into())
    }
}

fn texts(parts: &Value) -> String {
    let parts = parts
        .as_array()
        .into_iter()
        .flatten()
        .map(|it| [&it["text"], &it["resource"]["text"], &it["uri"]]);
    let texts = parts
        .map(|it| it.into_iter().find_map(Value::as_str).unwrap_or("[a part that is not text]"));
    Vec::from_iter(texts).join("\n")
}

fn failed(why: ServiceError) -> ToolError {
    match why {
        // JSON-RPC: an invalid request, method or parameter.
        ServiceError::McpError(why) if (-32602..=-32600).contains(&why.code.0) => {
            ToolError::Failed(why.message.into())
        }
        // The error of a transport contains the URL, which may have a key.
        ServiceError::TransportSend(_) => {
            ToolError::Unknown("the connection to the server has failed".into())
        }
        other => ToolError::Unknown(other.to_string()),
    }
}
