//! A cluster whose nodes all run all kinds.

use anyhow::{Result, ensure};
use tokio::time::Instant;
use umbel::durable::store::SHARDS;

use super::node::{Calls, Order};
use super::site::{Column, Site, since, until};
use crate::options::Options;
use crate::table::Figure::{Bytes, Number, PerSecond, Seconds};

const CONNECTIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()";

pub(super) async fn measure(options: &Options, kinds: usize, nodes: u64) -> Result<Column> {
    let mut site = Site::new(kinds, 30_000 / kinds as u64).await?;
    let began = Instant::now();
    let mut column =
        vec![("start, until each shard has answered", site.start(nodes, &site.url()).await?)];
    let is_even = |shards: Vec<u64>| shards.iter().all(|it| *it >= SHARDS as u64 / nodes);
    until("even shares", async || site.order(Order::Shards).await.map(is_even)).await?;
    column.push(("start, until the shards are spread evenly", since(began)));
    column.extend(site.idle(options).await?);

    let actors = options.size(600, 6000) / nodes;
    let cold = Calls { step: 1, callers: 300 / nodes, first: 0, actors, duration: None };
    site.call(cold).await?;
    let before = site.usage().await?;
    let writes = site.call(Calls { duration: Some(6 * options.duration()), ..cold }).await?;
    let after = site.usage().await?;
    let each = |used_s: f64| Seconds(used_s / writes.calls as f64);
    column.extend([
        ("writes, 300 callers", PerSecond(writes.per_s())),
        ("their 99th percentile on the worst node", Seconds(writes.p99_s)),
        ("processor time of a write: PostgreSQL", each(after.server_s - before.server_s)),
        ("processor time of a write: nodes", each(after.nodes_s - before.nodes_s)),
        ("connections after that load", Number(site.number(CONNECTIONS).await? as f64)),
        ("memory of a node", Bytes(site.members[0].process.resident_bytes()?)),
    ]);

    let leader: String = site.order(Order::Leader).await?.swap_remove(0);
    let began = Instant::now();
    site.members.retain(|it| it.name != leader);
    ensure!(site.members.len() as u64 == nodes - 1, "no node is named {leader}");
    site.write_each_shard("kill").await?;
    column.push(("kill of the leader, until each shard has answered", since(began)));
    site.check().await?;
    Ok(column)
}
