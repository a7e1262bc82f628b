//! SchemaPin signatures of tools.

use schemapin::pinning::KeyPinStore;
use schemapin::types::discovery::WellKnownResponse;
use schemapin::verification::verify_schema_offline;
use serde_json::Value;

use crate::mcp::McpError;

/// The check of a server's signatures. By default a signed tool is withheld until its key is known.
///
/// MCP has no field for a signature. Umbel reads `_meta["schemapin/signature"]` of a tool. It must cover the
/// object of the tool's `name`, `description`, `inputSchema` and `outputSchema`, as far as they exist.
#[derive(Clone, Debug, Default)]
pub struct Signatures {
    publisher: Option<WellKnownResponse>,
    is_required: bool,
    is_off: bool,
}

impl Signatures {
    /// Returns whether another check accepts the same tools.
    pub(crate) fn is_like(&self, other: &Self) -> bool {
        let parts = |it: &Self| (serde_json::json!(it.publisher), it.is_required, it.is_off);
        parts(self) == parts(other)
    }

    /// Ignores signatures.
    pub fn off() -> Self {
        Self { is_off: true, ..Self::default() }
    }

    /// Verifies signed tools by a copy of the publisher's `.well-known/schemapin.json`. Nothing is fetched.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if the text is no SchemaPin document.
    pub fn known(document: &str) -> Result<Self, McpError> {
        let publisher = serde_json::from_str(document.trim_start_matches('\u{feff}'));
        let publisher =
            publisher.map_err(|why| McpError::Invalid(format!("the SchemaPin document: {why}")))?;
        Ok(Self { publisher: Some(publisher), ..Self::default() })
    }

    /// Verifies as [`Signatures::known`] does, and also withholds unsigned tools.
    ///
    /// # Errors
    /// Returns [`McpError::Invalid`] if the text is no SchemaPin document.
    pub fn required(document: &str) -> Result<Self, McpError> {
        Ok(Self { is_required: true, ..Self::known(document)? })
    }

    pub(crate) fn check(&self, definition: &Value, listed: &Value) -> Result<(), String> {
        match (listed["_meta"].get("schemapin/signature"), &self.publisher) {
            _ if self.is_off => Ok(()),
            (None, _) if self.is_required => Err("it has no signature".into()),
            (None, _) => Ok(()),
            (Some(_), None) => Err("it is signed, but no key is known; call `signatures`".into()),
            (Some(signature), Some(publisher)) => {
                let signature = signature.as_str().unwrap_or_default();
                let found = verify_schema_offline(
                    definition,
                    signature,
                    "",
                    "",
                    publisher,
                    None,
                    &mut KeyPinStore::new(),
                );
                found.valid.then_some(()).ok_or(format!(
                    "its signature is refused: {}",
                    found.error_message.unwrap_or_default()
                ))
            }
        }
    }
}
