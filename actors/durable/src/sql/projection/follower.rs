//! A projection that its owner runs page by page, so that it can stop between two pages.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_database::sqlx::AnyConnection;

use super::{PAUSES, Progress, ProjectError, check_name};
use crate::sql::store::SqlStore;
use crate::{Failure, Page};

/// The number of failures in a row after which a projection counts as stalled. They take a third of a second.
const ATTEMPTS: u32 = 4;

/// A projection that behaves as [`SqlStore::follow`] does, but names the event that fails, and keeps trying.
pub struct Follower {
    store: SqlStore,
    kind: &'static str,
    name: String,
    function: Function,
    progress: Progress,
    /// The cursor of the stall that was logged, so that further tries add no line.
    logged: Option<String>,
}

/// The function of a projection.
pub trait Apply: Send + Sync + 'static {
    /// Runs the SQL for a page, in the transaction that moves the cursor.
    fn apply<'a>(
        &'a self,
        connection: &'a mut AnyConnection,
        page: &'a Page,
    ) -> BoxFuture<'a, Result<(), Failure>>;
}

/// A type without lifetimes, with which the compiler can prove that the future of a step is `Send`.
#[derive(Clone)]
struct Function(Arc<dyn Apply>);

impl Follower {
    /// Creates the projection `name` of a kind.
    ///
    /// # Errors
    /// Returns [`ProjectError::Name`].
    pub fn new(
        store: SqlStore,
        kind: &'static str,
        name: &str,
        apply: Arc<dyn Apply>,
    ) -> Result<Self, ProjectError> {
        check_name(name)?;
        let progress = Progress { follows: true, narrows: true, ..Progress::default() };
        Ok(Self {
            store,
            kind,
            name: name.to_owned(),
            function: Function(apply),
            progress,
            logged: None,
        })
    }

    /// Returns whether the last step has failed, so that its pause should not be cut short.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.progress.failures > 0 || self.progress.outages > 0
    }

    /// Tries the next page, and returns the pause before the next step. Cancelling it undoes the page.
    ///
    /// # Errors
    /// Returns an error only if the database was closed.
    pub fn step(&mut self) -> BoxFuture<'_, Result<Duration, ProjectError>> {
        let function = self.function.clone();
        let mut apply = async move |connection: &mut AnyConnection, page: &Page| {
            function.call(connection, page).await
        };
        Box::pin(async move {
            let Self { store, kind, name, progress, logged, .. } = self;
            let step =
                store.follow_once(&*store, (kind, name), &mut apply, progress, ATTEMPTS).await;
            match step {
                Err(why) if !store.database().is_closed() => {
                    if logged.as_ref() != Some(&progress.cursor) {
                        *logged = Some(progress.cursor.clone());
                        let (kind, name) = (*kind, name.as_str());
                        tracing::error!(kind, name, %why, "a projection is stalled, and keeps trying");
                    }
                    Ok(PAUSES.ceiling(progress.failures))
                }
                step => step,
            }
        })
    }
}

impl Function {
    async fn call(&self, connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
        self.0.apply(connection, page).await
    }
}
