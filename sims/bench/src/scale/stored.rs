//! One node on a database with many actors, of which every twentieth has a reminder.

use anyhow::Result;
use tokio::time::Instant;
use umbel::database::sqlx::{self, Executor};
use umbel::durable::store::shard_of;

use super::counter::key;
use super::node::{Calls, Order};
use super::site::{Column, Site, since, until};
use crate::load::scatter;
use crate::options::Options;
use crate::table::Figure::{Bytes, PerSecond, Seconds};

/// Stores reminders that add 1, and that are due in `$3` days.
const REMIND: &str = "
    INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, name, layout)
    SELECT 'kind0', (w->>0)::int, now + $3 * 86400000, 2 * ((w->>1)::bigint * 100 + $3), now, 0, w->>1, '1', $2, 3
    FROM json_array_elements($1::json) w, (SELECT (extract(epoch FROM now()) * 1000)::bigint AS now) t";

const SHARDS_WITH_DUE_MAIL: &str = "
    SELECT count(*) FROM generate_series(0, 63) w
    WHERE (SELECT min(due) FROM umbel_mail WHERE (kind, shard) = ('kind0', w)) < extract(epoch FROM now()) * 1000 + 1";

pub(super) async fn measure(options: &Options, actors: u64) -> Result<Column> {
    let mut site = Site::new(1, actors).await?;
    remind(&mut site, (0..actors).step_by(20), 30).await?;
    // Otherwise the server would do this during the measurements.
    site.admin.execute("VACUUM ANALYZE").await?;
    site.admin.execute("CHECKPOINT").await?;
    let states = site.number("SELECT pg_total_relation_size('umbel_state')").await?;
    let reminders = site.number("SELECT pg_total_relation_size('umbel_mail')").await?;
    let mut column = vec![
        ("states on disk", Bytes(states as f64)),
        ("reminders on disk", Bytes(reminders as f64)),
        ("start of a node", site.start(1, &site.url()).await?),
    ];
    column.extend(site.idle(options).await?);
    let one =
        Calls { step: 1, callers: 1, first: 0, actors: options.size(20, 500), duration: None };
    let many = Calls { callers: 64, first: one.actors, actors: 19 * one.actors, ..one };
    let warm = Calls { duration: Some(4 * options.duration()), ..many };
    column.extend([
        ("write to an actor that is not in memory", Seconds(site.call(one).await?.median_s)),
        ("the same, 64 callers", PerSecond(site.call(many).await?.per_s())),
        ("write", Seconds(site.call(one).await?.median_s)),
        ("writes, 64 callers", PerSecond(site.call(warm).await?.per_s())),
        ("memory of the node", Bytes(site.members[0].process.resident_bytes()?)),
        ("an operator's four views together", Seconds(site.order(Order::Views).await?[0])),
    ]);
    let due = options.size(100, 10_000);
    remind(&mut site, (0..due).map(|it| scatter(it, actors)), 0).await?;
    site.writes += due;
    let began = Instant::now();
    until("the reminders", async || Ok(site.number(SHARDS_WITH_DUE_MAIL).await? == 0)).await?;
    column.push((
        options.size("100 reminders, due at once", "10,000 reminders, due at once"),
        since(began),
    ));
    site.check().await?;
    Ok(column)
}

async fn remind(site: &mut Site, actors: impl Iterator<Item = u64>, days: i64) -> Result<()> {
    let rows = Vec::from_iter(actors.map(key).map(|key| (shard_of(&key), key)));
    let insert = sqlx::query(REMIND).bind(serde_json::to_string(&rows)?);
    insert.bind(format!("day {days}")).bind(days).execute(&mut site.admin).await?;
    Ok(())
}
