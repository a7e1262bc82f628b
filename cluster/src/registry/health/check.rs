use std::fmt;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use umbel_actors::wire::Deliver;

/// Method to find out whether an actor is healthy. An actor between two incarnations is never
/// healthy, whatever the method.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum HealthCheck {
    /// Through its mailbox: the check fails if the actor handles the same message for too long. It
    /// costs nothing while the actor makes progress. [`Node::follow`](crate::Node::follow) still sends
    /// to such an actor if no other one is healthy.
    #[default]
    Mailbox,
    /// A custom check: see [`HealthCheck::custom`].
    Custom(CustomCheck),
    /// No check: the actor is healthy while it runs.
    None,
}

/// A custom check, created by [`HealthCheck::custom`].
#[derive(Clone)]
pub struct CustomCheck(Arc<dyn Fn() -> BoxFuture<'static, bool> + Send + Sync>);

impl HealthCheck {
    /// Creates a custom check. `check` is called for each health check and returns `true` if the
    /// actor is healthy. A call that panics or exceeds the timeout fails; after the timeout, its
    /// future is dropped.
    ///
    /// ```
    /// use umbel::cluster::{HealthCheck, Offer};
    ///
    /// # async fn ping() -> std::io::Result<()> { Ok(()) }
    /// let check = HealthCheck::custom(|| async { ping().await.is_ok() });
    /// let offer = Offer { check, ..Offer::default() };
    /// # let _ = offer;
    /// ```
    pub fn custom<F>(check: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = bool> + Send + 'static,
    {
        Self::Custom(CustomCheck(Arc::new(move || Box::pin(check()))))
    }

    pub(super) async fn run(self, actor: Arc<dyn Deliver>) -> bool {
        match self {
            Self::Mailbox => {
                actor.gets_on().await;
                true
            }
            Self::Custom(CustomCheck(check)) => check().await,
            Self::None => true,
        }
    }
}

impl fmt::Debug for HealthCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Mailbox => "Mailbox",
            Self::Custom(_) => "Custom",
            Self::None => "None",
        })
    }
}

impl fmt::Debug for CustomCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Custom")
    }
}
