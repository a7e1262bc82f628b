//! The calls of a database that belongs to the application's runtime.
//!
//! Its pool must not get connections of the control thread, and its store may be code of the user.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use umbel_cluster::__private::run_on;

use crate::holding::database::Marks;
use crate::log::shared::{Found, LogError, SharedLog, Write};

/// A database whose calls run on the application's runtime, whichever task makes them.
#[derive(Debug)]
pub(crate) struct OnApplication<D: ?Sized> {
    database: Arc<D>,
    runtime: Handle,
}

type Call<'a, T> = BoxFuture<'a, Result<T, LogError>>;

impl<D: ?Sized> OnApplication<D> {
    pub(crate) fn new(database: Box<D>, runtime: Handle) -> Box<Self> {
        Box::new(Self { database: database.into(), runtime })
    }

    fn call<T: Send + 'static>(
        &self,
        call: impl FnOnce(Arc<D>) -> Call<'static, T>,
    ) -> Call<'_, T> {
        let outcome = run_on(&self.runtime, call(self.database.clone()));
        Box::pin(async {
            outcome.await.unwrap_or_else(|| Err(LogError::Failed("the runtime has stopped".into())))
        })
    }
}

impl SharedLog for OnApplication<dyn SharedLog> {
    fn attach(&self, is_dev: bool) -> Result<(), String> {
        self.database.attach(is_dev)
    }

    fn claim(&self, stamp: i64) -> Call<'_, ()> {
        self.call(|log| Box::pin(async move { log.claim(stamp).await }))
    }

    fn read<'a>(&'a self, keys: &'a [Arc<str>]) -> Call<'a, Found> {
        let keys = keys.to_vec();
        self.call(|log| Box::pin(async move { log.read(&keys).await }))
    }

    fn write<'a>(&'a self, write: &'a Write) -> Call<'a, ()> {
        let write = write.clone();
        self.call(|log| Box::pin(async move { log.write(&write).await }))
    }
}

impl Marks for OnApplication<dyn Marks> {
    fn is_revocable(&self) -> bool {
        self.database.is_revocable()
    }

    fn address(&self) -> usize {
        self.database.address()
    }

    fn write(&self, mark: i64) -> Call<'_, ()> {
        self.call(|marks| Box::pin(async move { marks.write(mark).await }))
    }

    fn has(&self, mark: i64) -> Call<'_, bool> {
        self.call(|marks| Box::pin(async move { marks.has(mark).await }))
    }

    fn check_writable(&self) -> Call<'_, ()> {
        self.call(|marks| Box::pin(async move { marks.check_writable().await }))
    }

    fn is_used(&self) -> Call<'_, bool> {
        self.call(|marks| Box::pin(async move { marks.is_used().await }))
    }
}
