//! The first process of a network namespace. It starts one contender, and loads and checks it.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tokio::time::{Instant, sleep};

use super::server::{self, Server};
use super::workload::{Counters, WORKLOADS};
use super::{RESTATE, client, restate, start_loopback};
use crate::process::{answer, orders};

/// The time for the start. A slow machine does not reach it.
const DEADLINE: Duration = Duration::from_secs(60);

/// Reports the seconds until the first answer, and then takes orders until `end`.
#[tokio::main]
pub(super) async fn child(contender: &str, url: &str, keys: u64) -> Result<()> {
    let served = serve(contender, url, keys).await;
    served
        .with_context(|| format!("{contender} has failed; its log:\n{}", server::last_lines()))?;
    answer(());
    Ok(())
}

async fn serve(contender: &str, url: &str, keys: u64) -> Result<()> {
    let mut orders = orders();
    start_loopback()?;
    let commands = Server::commands(contender, url)?;
    let began = Instant::now();
    let mut servers = commands.into_iter().map(Server::start).collect::<Result<Vec<_>>>()?;
    if contender == RESTATE {
        repeat(&mut servers, restate::register).await?;
    }
    let first = || client::call("first", "add", Some("first"));
    let count = repeat(&mut servers, first).await?;
    let start = began.elapsed();
    ensure!([count, first().await?] == [1, 1], "a repeated id has counted again");
    let mut counters = Counters::create(keys).await?;
    answer(start.as_secs_f64());
    while let Some(order) = orders.recv().await {
        answer(match order.split(' ').collect::<Vec<_>>()[..] {
            ["load", index, seconds] => {
                counters.run(&WORKLOADS[index.parse::<usize>()?], seconds.parse()?).await?
            }
            ["memory"] => servers.iter().map(Server::resident_bytes).sum::<Result<f64>>()?,
            ["end"] => break,
            _ => bail!("there is no order `{order}`"),
        });
    }
    Ok(())
}

/// Repeats a request until the starting servers answer it.
async fn repeat<T, F>(servers: &mut [Server], request: impl Fn() -> F) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let began = Instant::now();
    loop {
        let result = request().await;
        if result.is_ok() || began.elapsed() > DEADLINE {
            return result;
        }
        servers.iter_mut().try_for_each(Server::ensure_running)?;
        sleep(Duration::from_millis(1)).await;
    }
}
