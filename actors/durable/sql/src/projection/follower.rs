//! A projection that its owner runs page by page, so that it can stop between two pages.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use umbel_database::sqlx::AnyConnection;
use umbel_durable::{Failure, Page};

use super::{Progress, ProjectError, check_name};
use crate::store::SqlStore;

/// A projection that behaves as [`SqlStore::follow`] does.
pub struct Follower {
    store: SqlStore,
    kind: &'static str,
    name: String,
    function: Function,
    progress: Progress,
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
        let progress = Progress { follows: true, ..Progress::default() };
        Ok(Self { store, kind, name: name.to_owned(), function: Function(apply), progress })
    }

    /// Tries the next page, and returns the pause before the next step. Cancelling it undoes the page.
    ///
    /// # Errors
    /// Returns the error with which [`SqlStore::follow`] would end.
    pub fn step(&mut self) -> BoxFuture<'_, Result<Duration, ProjectError>> {
        let function = self.function.clone();
        let mut apply = async move |connection: &mut AnyConnection, page: &Page| {
            function.call(connection, page).await
        };
        Box::pin(async move {
            let Self { store, kind, name, progress, .. } = self;
            store.follow_once(&*store, (kind, name), &mut apply, progress).await
        })
    }
}

impl Function {
    async fn call(&self, connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
        self.0.apply(connection, page).await
    }
}
