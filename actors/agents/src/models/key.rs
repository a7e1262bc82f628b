//! The key of a client, which is fixed or renewed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;
use umbel_config::secret::Secret;

use crate::{BoxFuture, ModelError};

const RENEWAL_MAX: Duration = Duration::from_secs(30);

type Source = Box<dyn Fn() -> BoxFuture<'static, Result<Secret, String>> + Send + Sync>;

#[derive(Clone)]
pub(crate) enum Key {
    /// A key, which is empty for a server that needs none.
    Fixed(Secret),
    Renewable(Arc<Renewable>),
}

pub(crate) struct Renewable {
    source: Source,
    /// The lock is held during a renewal, so that concurrent calls share one.
    current: Mutex<Option<Secret>>,
}

impl Key {
    pub(crate) fn fixed(key: &Secret) -> Self {
        Self::Fixed(key.expose().trim().into())
    }

    pub(crate) fn renewable(source: Source) -> Self {
        Self::Renewable(Arc::new(Renewable { source, current: Mutex::default() }))
    }

    /// Returns the key. It is renewed first if it is the one that the server has refused.
    pub(crate) async fn get(&self, refused: Option<&Secret>) -> Result<Secret, ModelError> {
        let key = match self {
            Self::Fixed(key) => return Ok(key.clone()),
            Self::Renewable(key) => timeout(RENEWAL_MAX, key.get(refused)).await,
        };
        key.unwrap_or_else(|_| Err("it took more than 30 s".into())).map_err(|why| {
            let why = format!("the key was not renewed: {why}");
            ModelError::Unavailable { why, status: None, retry_after: None }
        })
    }
}

impl Renewable {
    async fn get(&self, refused: Option<&Secret>) -> Result<Secret, String> {
        let mut current = self.current.lock().await;
        current.take_if(|key| refused.is_some_and(|it| it.is(key.expose().as_bytes())));
        if let Some(key) = &*current {
            return Ok(key.clone());
        }
        let key = (self.source)().await?;
        Ok(current.insert(key.expose().trim().into()).clone())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fixed(_) => "Fixed",
            Self::Renewable(_) => "Renewable",
        })
    }
}
