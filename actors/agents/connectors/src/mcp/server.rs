//! The configuration of a server.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use umbel_config::secret::{Secret, if_name, without_value};

use crate::mcp::token::{Token, by_client_credentials};
use crate::mcp::{ClientCredentials, McpError, Signatures};

/// The description of an MCP server. Its results are untrusted, and its tools count as sending.
///
/// ```
/// use umbel::agents::mcp::{McpError, McpServer};
///
/// fn main() -> Result<(), McpError> {
///     let json = r#"{ "mcpServers": { "time": { "command": "mcp-server-time" } } }"#;
///     let mut servers = McpServer::from_json(json)?;
///     servers.push(McpServer::url("wiki", "https://wiki.example.org/mcp").idempotent("search"));
///     assert_eq!(servers.len(), 2);
///     Ok(())
/// }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct McpServer {
    pub(crate) name: String,
    pub(crate) endpoint: Endpoint,
    pub(crate) idempotent: BTreeSet<String>,
    pub(crate) deadline: Duration,
    pub(crate) connect_within: Duration,
    pub(crate) signatures: Signatures,
    pub(crate) sends: bool,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Endpoint {
    pub(crate) command: String,
    pub(crate) args: Vec<String>,
    pub(crate) env: BTreeMap<String, Secret>,
    pub(crate) cwd: Option<PathBuf>,
    #[serde(rename = "type")]
    pub(crate) transport: Option<String>,
    pub(crate) url: String,
    pub(crate) headers: BTreeMap<String, Secret>,
    #[serde(skip)]
    pub(crate) token: Option<Arc<Token>>,
    #[serde(skip)]
    pub(crate) skips_handshake: bool,
    disabled: bool,
    #[serde(flatten)]
    unknown: BTreeMap<String, IgnoredAny>,
}

impl Endpoint {
    /// Returns the first word of the command. The rest may be arguments or a variable's value, with a key.
    pub(crate) fn program(&self) -> &str {
        self.command.split(|it: char| it.is_whitespace() || it == '=').next().unwrap_or_default()
    }
}

/// Omits the URL and the arguments, which may have a key.
impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Endpoint").field("command", &self.program()).finish_non_exhaustive()
    }
}

impl McpServer {
    /// Describes a child process. It is not sandboxed.
    ///
    /// On Unix it inherits only `HOME`, `LANG`, `LC_ALL`, `LOGNAME`, `PATH`, `SHELL`, `TERM`, `TMPDIR`, `TZ` and
    /// `USER`. [`env`](Self::env) sets further variables.
    pub fn command(
        name: &str,
        program: &str,
        arguments: impl IntoIterator<Item: Into<String>>,
    ) -> Self {
        let args = arguments.into_iter().map(Into::into).collect();
        Self::new(name, Endpoint { command: program.into(), args, ..Endpoint::default() })
    }

    /// Describes a server with streamable HTTP.
    pub fn url(name: &str, url: &str) -> Self {
        Self::new(name, Endpoint { url: url.into(), ..Endpoint::default() })
    }

    /// Reads the usual JSON with `mcpServers`: `command`, `args`, `env`, `cwd`, `url`, `headers`, `type` and
    /// `disabled`. Each other key of a server is ignored with a warning in the log.
    ///
    /// In `env` and `headers`, `${NAME}` stands for a variable of this process. It stays, with a warning, if that is not set.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if the text is not such JSON.
    pub fn from_json(text: &str) -> Result<Vec<Self>, McpError> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct File {
            mcp_servers: BTreeMap<String, Endpoint>,
        }
        let file: File = serde_json::from_str(text.trim_start_matches('\u{feff}'))
            .map_err(|why| McpError::Invalid(without_value(&why.to_string())))?;
        Ok(file
            .mcp_servers
            .into_iter()
            .filter(|it| !it.1.disabled)
            .map(|(server, mut it)| {
                for key in it.unknown.keys().map(|key| if_name(key)) {
                    tracing::warn!(target: "umbel::mcp", server, key, "ignoring a key of an MCP server");
                }
                for value in it.env.values_mut().chain(it.headers.values_mut()) {
                    *value = expanded(value.expose(), &server).into();
                }
                Self::new(&server, it)
            })
            .collect())
    }

    fn new(name: &str, endpoint: Endpoint) -> Self {
        let minute = Duration::from_secs(60);
        Self {
            name: name.into(),
            endpoint,
            idempotent: BTreeSet::new(),
            deadline: minute,
            connect_within: minute,
            signatures: Signatures::default(),
            sends: true,
        }
    }

    /// Sets a variable of the child process.
    pub fn env(mut self, name: &str, value: impl Into<Secret>) -> Self {
        self.endpoint.env.insert(name.into(), value.into());
        self
    }

    /// Sets the working directory of the child process. Default: that of this process.
    pub fn cwd(mut self, folder: impl Into<PathBuf>) -> Self {
        self.endpoint.cwd = Some(folder.into());
        self
    }

    /// Sets an HTTP header.
    pub fn header(mut self, name: &str, value: impl Into<Secret>) -> Self {
        self.endpoint.headers.insert(name.into(), value.into());
        self
    }

    /// Sets a function that returns a bearer token which expires. It replaces a header `Authorization`.
    ///
    /// The client calls it before the first request, and again after the status 401. If the function fails or takes
    /// more than 30 s, the server is unavailable. Operators see the text of its error.
    pub fn renewable_token<F, T, E>(
        mut self,
        source: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Secret>,
        E: std::fmt::Display,
    {
        self.endpoint.token = Some(Arc::new(Token::new(Arc::new(move || {
            let token = source();
            Box::pin(async move { token.await.map(T::into).map_err(|why| why.to_string()) })
        }))));
        self
    }

    /// Gets and renews a token by OAuth's client credentials.
    ///
    /// If the MCP server names another issuer than that of the credentials, the secret is not sent, and the server is
    /// unavailable. The server need not name any issuer.
    pub fn client_credentials(self, credentials: ClientCredentials) -> Self {
        let url = self.endpoint.url.clone();
        self.renewable_token(move || by_client_credentials(url.clone(), credentials.clone()))
    }

    /// Skips the handshake, and speaks only the protocol's version 2026-07-28, which has none.
    ///
    /// By default the client tries the handshake of the earlier versions first, and uses 2026-07-28 if that fails.
    /// With this option, a server that has only earlier versions is unavailable.
    pub fn without_handshake(mut self) -> Self {
        self.endpoint.skips_handshake = true;
        self
    }

    /// Believes the server if it declares this tool as idempotent or read-only.
    pub fn idempotent(mut self, tool: &str) -> Self {
        self.idempotent.insert(tool.into());
        self
    }

    /// Declares that this server passes no data to outsiders.
    pub fn keeps_data(self) -> Self {
        Self { sends: false, ..self }
    }

    /// Sets the maximum time for a call. Default: 60 s.
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Sets the maximum time to connect, and to list the tools. Default: 60 s.
    pub fn connect_within(self, connect_within: Duration) -> Self {
        Self { connect_within, ..self }
    }

    /// Sets the check of signatures.
    pub fn signatures(self, signatures: Signatures) -> Self {
        Self { signatures, ..self }
    }

    /// Returns whether a connection to this server would serve for another description, whatever renews their tokens.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        fn exposed(secrets: &BTreeMap<String, Secret>) -> Vec<(&String, &str)> {
            secrets.iter().map(|(name, value)| (name, value.expose())).collect()
        }
        let (own, new) = (&self.endpoint, &other.endpoint);
        (&self.name, &self.idempotent, self.sends) == (&other.name, &other.idempotent, other.sends)
            && self.signatures.is_like(&other.signatures)
            && (self.deadline, self.connect_within) == (other.deadline, other.connect_within)
            && (&own.command, &own.args, &own.cwd, &own.url)
                == (&new.command, &new.args, &new.cwd, &new.url)
            && (exposed(&own.env), exposed(&own.headers))
                == (exposed(&new.env), exposed(&new.headers))
            && own.skips_handshake == new.skips_handshake
            && own.token.is_some() == new.token.is_some()
    }
}

/// Replaces each `${NAME}` by that variable of this process.
fn expanded(mut text: &str, server: &str) -> String {
    let mut done = String::new();
    while let Some((before, rest)) = text.split_once("${")
        && let Some((name, rest)) = rest.split_once('}')
    {
        let value = std::env::var(name).unwrap_or_else(|_| {
            // The name may be a part of a key that only looks like a variable.
            tracing::warn!(target: "umbel::mcp", server, "`env` or `headers` names a variable that is not set");
            format!("${{{name}}}")
        });
        done.extend([before, &value]);
        text = rest;
    }
    done + text
}
