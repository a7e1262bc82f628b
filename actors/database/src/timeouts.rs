//! Logs why PostgreSQL takes no connection. A pool of sqlx repeats such an attempt until its timeout, and drops the errors.

use std::sync::Arc;
use std::time::Duration;

use sqlx::{AnyConnection, Connection};
use tokio::time::{sleep, timeout};

use crate::driver_error;
use crate::options::DatabaseOptions;
use crate::pools::Pools;

/// The pause after each search for the cause of a timeout.
const PAUSE: Duration = Duration::from_secs(10);

/// Starts a task that tries a connection of its own after a timeout. It runs until the pools are closed or dropped.
pub(crate) fn explain(options: Arc<DatabaseOptions>, pools: &Arc<Pools>) {
    let mut closed = pools.any.close_event();
    let timed_out = pools.timed_out.clone();
    let pools = Arc::downgrade(pools);
    let explain = async move {
        loop {
            timed_out.notified().await;
            let Some(connect) = pools.upgrade().map(|it| it.any.connect_options()) else { return };
            let attempt = async { AnyConnection::connect_with(&connect).await?.close().await };
            if let Ok(Err(why)) = timeout(options.acquire_within, attempt).await {
                let why = driver_error::of_connection(why);
                tracing::warn!(url = %options.url, %why, "the database refuses new connections");
            }
            sleep(PAUSE).await;
        }
    };
    tokio::spawn(async move { closed.do_until(explain).await });
}
