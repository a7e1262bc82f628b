//! Keeps the pools on the primary among the hosts of a URL, and on the password in its file.
//!
//! A pool of sqlx has one host and one password, and no hook for a failed attempt. So a task watches
//! both, and changes the pools.

use std::sync::{Arc, Weak};
use std::time::Duration;

use sqlx::any::AnyConnectOptions;
use sqlx::{Any, Connection};
use tokio::time::{sleep, timeout};

use crate::open::{self, Reached};
use crate::options::DatabaseOptions;
use crate::pool;
use crate::pools::Pools;
use crate::url::{DatabaseUrl, Hosts};

/// The pause between two checks, and between two searches for a primary.
const PAUSE: Duration = Duration::from_millis(500);

/// Starts a task if there is something to watch. It runs until the pools are closed or dropped.
pub(crate) async fn start(options: Arc<DatabaseOptions>, pools: &Arc<Pools>, reached: Reached) {
    let mut closed = pools.any.close_event();
    let pools = Arc::downgrade(pools);
    if let Some(hosts) = options.url.hosts().cloned() {
        tokio::spawn(async move {
            closed.do_until(follow_primary(&options, &hosts, &pools, reached)).await
        });
        return;
    }
    let Reached { mut connect, connection, .. } = reached;
    let _ = connection.close().await;
    if options.url.server().is_some_and(|it| it.password_file.is_some() && it.password().is_ok()) {
        let follow_password = async move {
            while let Some(pools) = after_pause(&pools).await {
                renew_password(&options, &options.url, &mut connect, &pools);
            }
        };
        tokio::spawn(async move { closed.do_until(follow_password).await });
    }
}

async fn after_pause(pools: &Weak<Pools>) -> Option<Arc<Pools>> {
    sleep(PAUSE).await;
    pools.upgrade()
}

/// Changes `connect` and the pools if the file has another password for `host`.
fn renew_password(
    options: &DatabaseOptions,
    host: &DatabaseUrl,
    connect: &mut AnyConnectOptions,
    pools: &Pools,
) {
    if let Ok(now) = options.connect(host)
        && now.database_url != connect.database_url
    {
        connect.database_url = now.database_url;
        if let Err(why) = pools.renew(connect) {
            tracing::warn!(url = %host, %why, "the pools could not get the new password");
        }
    }
}

async fn follow_primary(
    options: &DatabaseOptions,
    hosts: &Hosts,
    pools: &Weak<Pools>,
    mut primary: Reached,
) {
    let mut is_lost = false;
    while let Some(pools) = after_pause(pools).await {
        renew_password(options, &primary.url, &mut primary.connect, &pools);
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
            } else {
                pools.renew(&found.connect)?;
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
