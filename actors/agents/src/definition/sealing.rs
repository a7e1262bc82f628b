//! The setting that seals the messages of agents between nodes.

use std::fmt;
use std::sync::Arc;

use crate::StartError;

const SECRET_BYTES_MIN: usize = 32;

/// The secrets by which a cluster signs and encrypts all that passes between its agents.
///
/// Give them only to the nodes that host agents. Each such node can derive the Ed25519 key of any agent, because
/// agents move. The manual is `docs/guides/agents/sealing.md` in the repository.
///
/// ```
/// use umbel::agents::{AgentsBuilder, Sealing};
///
/// fn sealed(builder: AgentsBuilder) -> Result<AgentsBuilder, Box<dyn std::error::Error>> {
///     let secret = std::fs::read_to_string("/run/secrets/agents")?;
///     Ok(builder.sealed(Sealing::new(secret.trim())?))
/// }
/// ```
#[derive(Clone)]
#[must_use]
pub struct Sealing {
    secrets: Vec<Arc<[u8]>>,
    stage: SealingStage,
}

/// A step of the introduction of sealing. Nodes of neighbouring stages work together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SealingStage {
    /// The node opens sealed messages, but sends and accepts plain ones.
    Opens,
    /// The node seals its messages, but still accepts plain ones, which any member can forge.
    Seals,
    /// The node seals its messages, and refuses plain ones.
    #[default]
    Demands,
}

impl Sealing {
    /// Seals with a secret of random bytes, such as the output of `openssl rand -hex 32`. A password is too weak.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] if the secret is shorter than 32 bytes.
    pub fn new(secret: impl AsRef<[u8]>) -> Result<Self, StartError> {
        Self { secrets: Vec::new(), stage: SealingStage::default() }.also_opening(secret)
    }

    /// Also opens messages that were sealed with another secret: the next or the former one of a rotation.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] if the secret is shorter than 32 bytes.
    pub fn also_opening(mut self, secret: impl AsRef<[u8]>) -> Result<Self, StartError> {
        if secret.as_ref().len() < SECRET_BYTES_MIN {
            return Err(StartError::Invalid(format!(
                "a secret for sealing needs {SECRET_BYTES_MIN} bytes; `openssl rand -hex 32` makes one"
            )));
        }
        self.secrets.push(secret.as_ref().into());
        Ok(self)
    }

    /// Sets the stage, while a running cluster begins to seal. Default: [`SealingStage::Demands`].
    pub fn stage(self, stage: SealingStage) -> Self {
        Self { stage, ..self }
    }

    /// Returns the secrets, the one that seals first, and the stage.
    #[doc(hidden)]
    pub fn parts(&self) -> (&[Arc<[u8]>], SealingStage) {
        (&self.secrets, self.stage)
    }
}

impl fmt::Debug for Sealing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealing").field("stage", &self.stage).finish_non_exhaustive()
    }
}
