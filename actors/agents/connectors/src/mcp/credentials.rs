//! The credentials with which a client gets its tokens.

use umbel_config::secret::Secret;

/// OAuth's client credentials, for [`McpServer::client_credentials`](crate::mcp::McpServer::client_credentials).
///
/// `Debug` does not show the secret.
///
/// ```
/// use umbel::agents::mcp::{ClientCredentials, McpServer};
///
/// let credentials = ClientCredentials::new("https://login.example.com", "shop", "sesame").scopes(["tickets.read"]);
/// assert!(!format!("{credentials:?}").contains("sesame"));
/// let tickets = McpServer::url("tickets", "https://tickets.example.com/mcp").client_credentials(credentials);
/// # drop(tickets);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct ClientCredentials {
    pub(crate) issuer: String,
    pub(crate) client_id: String,
    pub(crate) secret: Secret,
    pub(crate) scopes: Vec<String>,
}

impl ClientCredentials {
    /// Creates credentials without scopes. `issuer` is the URL of the authorization server that knows the client.
    pub fn new(issuer: &str, client_id: &str, secret: impl Into<Secret>) -> Self {
        Self {
            issuer: issuer.into(),
            client_id: client_id.into(),
            secret: secret.into(),
            scopes: Vec::new(),
        }
    }

    /// Sets the scopes. The client asks for exactly these. Without any, the issuer grants its default for the client.
    pub fn scopes(self, scopes: impl IntoIterator<Item: Into<String>>) -> Self {
        Self { scopes: scopes.into_iter().map(Into::into).collect(), ..self }
    }
}
