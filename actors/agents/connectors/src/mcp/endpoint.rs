//! The server's side of MCP: methods and agents as the tools of other programs.

mod handler;
mod http;
mod offer;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use rmcp::ServiceExt;
use rmcp::service::ServerInitializeError;
use schemars::JsonSchema;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use umbel_agents::Agents;
use umbel_http::Bearer;
use umbel_services::{Method, ServiceHandle};

use self::handler::{Handler, Shared};
use self::offer::Offer;
use crate::mcp::McpError;

/// An MCP server whose tools are methods of services and kinds of agents.
///
/// ```no_run
/// use umbel::http::{Bearer, Routes};
/// use umbel::agents::mcp::McpEndpoint;
/// use umbel::{agents::Agents, services::ServiceManager};
///
/// use self::shop::Track;
///
/// struct Shop;
///
/// #[umbel::actor(tools)]
/// impl Shop {
///     /// Returns the state of an order.
///     pub fn track(&self, order: u64) -> String {
///         format!("order {order} is on its way")
///     }
/// }
///
/// fn offer(services: &ServiceManager, agents: &Agents, routes: &Routes, bearer: Bearer) -> Result<(), Box<dyn std::error::Error>> {
///     let endpoint = McpEndpoint::builder("shop")
///         .tool::<Track>(services.service("shop"))
///         .agent(agents, "desk", "Answers questions about orders.")
///         .build()?;
///     routes.mount("/mcp", endpoint.routes(bearer))?.keep();
///     Ok(())
/// }
/// # fn main() {}
/// ```
///
/// The attachments of a `ToolOutput` become blocks of the types `image`, `audio` and `resource`.
///
/// The result of a failed call has `isError`. Its text begins with `not executed`, `failed` or `outcome unknown`,
/// and `_meta["umbel/executed"]` is `no`, `yes` or `unknown` accordingly.
#[derive(Clone)]
pub struct McpEndpoint(Handler);

/// The tools and limits of an [`McpEndpoint`].
#[must_use]
pub struct McpEndpointBuilder {
    name: String,
    instructions: Option<String>,
    offers: Vec<Result<Offer, String>>,
    deadline: Duration,
    calls_max: usize,
}

impl McpEndpoint {
    /// Begins an endpoint. Clients show its name to their users.
    pub fn builder(name: &str) -> McpEndpointBuilder {
        McpEndpointBuilder {
            name: name.into(),
            instructions: None,
            offers: Vec::new(),
            deadline: Duration::from_secs(600),
            calls_max: 256,
        }
    }

    /// Returns the route for streamable HTTP. The URL of the server is the prefix at which you mount it.
    ///
    /// The route stores no sessions, so any replica can serve any request. A request may have 4 MiB. One with the
    /// header `Origin` comes from a web page, and is refused.
    pub fn routes(&self, bearer: Bearer) -> Router {
        http::routes(self.0.clone()).route_layer(bearer)
    }

    /// Serves the client that has started this process, until that client closes the standard input.
    ///
    /// Nothing else may write to the standard output, so send logs to the standard error. A read of the standard
    /// input cannot be cancelled: if you drop this future, end the process by [`std::process::exit`].
    ///
    /// # Errors
    /// Returns the errors of [`Self::serve`].
    pub async fn serve_stdio(&self) -> Result<(), McpError> {
        self.serve(tokio::io::stdin(), tokio::io::stdout()).await
    }

    /// Serves one client by lines of JSON, each of up to 16 MiB, until the input ends.
    ///
    /// Running calls then get five more seconds, and are cancelled after that.
    ///
    /// # Errors
    /// Returns [`McpError::Client`] if the handshake fails.
    pub async fn serve(
        &self,
        input: impl AsyncRead + Send + Unpin + 'static,
        output: impl AsyncWrite + Send + Unpin + 'static,
    ) -> Result<(), McpError> {
        match self.0.clone().serve((input, output)).await {
            Ok(running) => {
                running.waiting().await.map(drop).map_err(|why| McpError::Client(why.to_string()))
            }
            Err(ServerInitializeError::ConnectionClosed(_)) => Ok(()),
            Err(why) => Err(McpError::Client(why.to_string())),
        }
    }
}

impl McpEndpointBuilder {
    /// Sets the advice on using the tools, which a client may pass to its model.
    pub fn instructions(self, text: impl Into<String>) -> Self {
        Self { instructions: Some(text.into()), ..self }
    }

    /// Offers a method of a service as the tool `M::NAME`. The doc comments of `M` describe it.
    ///
    /// The call passes the service's middleware, but no policy of agents: every client may make it.
    pub fn tool<M: Method + JsonSchema>(mut self, service: ServiceHandle) -> Self {
        self.offers.push(Offer::method::<M>(service));
        self
    }

    /// Offers a kind of agents as the tool `ask_KIND`. Its policy, budget and audit trail apply.
    ///
    /// The tool takes a `message`, which is labelled as untrusted because a model has written it. With a
    /// `conversation`, the agent with the key `mcp:CONVERSATION` answers, so a client reaches no other sessions.
    /// Without one, an agent answers that is forgotten after its turn.
    pub fn agent(mut self, agents: &Agents, kind: &str, description: &str) -> Self {
        self.offers.push(Offer::agent(agents, kind, description));
        self
    }

    /// Sets the maximum time for a call, including waits for approvals. Default: 10 minutes.
    ///
    /// The deadline of a service and the budget of a kind apply, too.
    pub fn deadline(self, deadline: Duration) -> Self {
        Self { deadline, ..self }
    }

    /// Sets the maximum number of running calls of all clients. Further ones are not executed. Default: 256.
    pub fn calls_max(self, calls_max: usize) -> Self {
        Self { calls_max, ..self }
    }

    /// Returns the endpoint.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if two tools have the same name, if a kind does not exist, or if the request
    /// of a method is not a struct.
    pub fn build(self) -> Result<McpEndpoint, McpError> {
        let mut offers = BTreeMap::new();
        for offer in self.offers {
            let offer = offer.map_err(McpError::Invalid)?;
            if let Some(Offer { tool, .. }) = offers.insert(offer.tool.name.to_string(), offer) {
                return Err(McpError::Invalid(format!("two tools are named {:?}", tool.name)));
            }
        }
        Ok(McpEndpoint(Handler(Arc::new(Shared {
            name: self.name,
            instructions: self.instructions,
            offers,
            deadline: self.deadline,
            calls: Semaphore::new(self.calls_max.min(Semaphore::MAX_PERMITS)),
        }))))
    }
}

impl fmt::Debug for McpEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("McpEndpoint").field(&self.0.0.offers.keys()).finish()
    }
}

impl fmt::Debug for McpEndpointBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("McpEndpointBuilder").field("name", &self.name).finish_non_exhaustive()
    }
}
