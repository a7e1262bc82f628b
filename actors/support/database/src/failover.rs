//! Follows the primary among the hosts of a URL.
//!
//! A pool of sqlx connects to one host, and has no hook for a failed attempt. So a task watches that host on
//! a connection of its own, and redirects the pools.

use std::sync::{Arc, Weak};
use std::time::Duration;

use sqlx::Any;
use tokio::time::{sleep, timeout};

use crate::open::{self, Reached};
use crate::options::DatabaseOptions;
use crate::pool;
use crate::pools::Pools;

/// The pause between two checks of the primary, and between two searches for one.
const PAUSE: Duration = Duration::from_millis(500);

/// Starts a task that runs until the pools are closed or dropped.
pub(crate) fn spawn(options: Arc<DatabaseOptions>, pools: &Arc<Pools>, primary: Reached) {
    let mut closed = pools.any.close_event();
    let pools = Arc::downgrade(pools);
    tokio::spawn(async move { closed.do_until(follow(&options, &pools, primary)).await });
}

async fn follow(options: &DatabaseOptions, pools: &Weak<Pools>, mut primary: Reached) {
    let Some(hosts) = options.url.hosts() else { return };
    let mut is_lost = false;
    loop {
        sleep(PAUSE).await;
        let Some(pools) = pools.upgrade() else { return };
        let within = hosts.connect_within;
        if !is_lost
            && let Ok(Ok(())) =
                timeout(within, pool::check_writable::<Any>(&mut primary.connection)).await
        {
            continue;
        }
        let last = Some((&primary.url, primary.is_pooled));
        let found = open::search(options, hosts, last).await.and_then(|found| {
            if found.url != primary.url {
                pools.redirect(&found.connect)?;
                tracing::warn!(from = %primary.url, to = %found.url, "the database has another primary");
            }
            Ok(found)
        });
        match found {
            Ok(found) => {
                primary = found;
                is_lost = false;
            }
            Err(why) if !is_lost => {
                tracing::warn!(url = %options.url, %why, "the database has no primary");
                is_lost = true;
            }
            Err(_) => {}
        }
    }
}
