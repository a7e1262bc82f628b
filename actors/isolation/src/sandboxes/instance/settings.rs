//! The hand-over of a sandbox's own settings to its init process.

use std::sync::Arc;

use tokio::time::timeout;

use super::{Instance, STEP_WITHIN};
use crate::sandboxes::SandboxError;
use crate::sandboxes::create::Settings;
use crate::sandboxes::link::{Item, Request};

impl Instance {
    /// Sends the settings at once, so that they precede every later command. The future waits for the answer.
    pub(crate) fn assign(
        self: &Arc<Self>,
        settings: &Settings,
    ) -> impl Future<Output = Result<(), SandboxError>> + Send + use<> {
        let (Settings { env, directory, .. }, instance) = (settings.clone(), self.clone());
        let is_needed = !env.is_empty() || directory.is_some();
        let stream = is_needed.then(|| self.link.open(Request::Assign { env, directory }));
        async move {
            let Some(stream) = stream else { return Ok(()) };
            match timeout(STEP_WITHIN, stream.receive()).await.unwrap_or_default() {
                Some(Item::Done) => Ok(()),
                Some(Item::Failed(why)) => Err(SandboxError::Invalid(why)),
                other => Err(instance.failure(other).await),
            }
        }
    }
}
