//! A node with default settings and a shared log, in a process of its own.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use umbel::Node;
use umbel::durable::store::{shard_of, shards};
use umbel::durable::{Durables, SqlStore, Store, StoreLog};
use umbel::ownership::Ownership;

use super::counter::{self, Counter, Counters, key};
use crate::load::{Load, Sample, scatter};
use crate::process::{answer, orders};

type Kinds = Arc<[Box<dyn Counters>]>;

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// Calls some of this number of stored actors.
    Call(Calls, u64),
    /// Writes to one actor in each shard of each kind, with this id.
    EachShard(String),
    /// Answers with the lowest number of shards that the node holds of any kind.
    Shards,
    Leader,
    /// Answers with the seconds for the reads of an operator.
    Views,
}

/// A load on a range of actors, which are scattered over all kinds and keys.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Calls {
    /// 1 for writes, and 0 for reads.
    pub(super) step: u64,
    pub(super) callers: u64,
    pub(super) first: u64,
    pub(super) actors: u64,
    /// Without a duration, each actor is called once.
    pub(super) duration: Option<Duration>,
}

/// Runs a node. It answers with its address and its process id, and again when its kinds run.
#[tokio::main]
pub(crate) async fn child(arguments: &[&str]) -> Result<()> {
    let mut orders = orders();
    let [name, url, kinds, ref seeds @ ..] = *arguments else {
        bail!("a node needs a name, a URL and its kinds")
    };
    let node = Node::dev(name).listen("127.0.0.1:0").join(seeds.iter().copied()).start().await?;
    answer((node.address(), std::process::id()));
    let store = SqlStore::open(url).await?;
    let owned = Ownership::builder(&node).shared_log(StoreLog::new(store.clone())).start().await?;
    let durables = Durables::start(&owned, store.clone()).await?;
    let kinds: Kinds = counter::run(&durables, kinds.parse()?).await?.into();
    answer(());
    while let Some(order) = orders.recv().await {
        match serde_json::from_str(&order)? {
            Order::Call(calls, stored) => answer(call(&kinds, calls, stored).await?),
            Order::EachShard(id) => answer(each_shard(&kinds, id).await?),
            Order::Shards => {
                let views = node.system().views().into_iter().filter_map(|(_, it)| it.durable());
                answer(views.flat_map(|it| it.read().kinds).map(|it| it.shards).min());
            }
            Order::Leader => answer(owned.leader()),
            Order::Views => {
                let counters = durables.actors::<Counter<0>>();
                let began = Instant::now();
                ensure!(counters.keys(Some(&key(5000))).await?.len() == 100);
                ensure!(counters.inspect(&key(5000)).await?.mail.len() == 1);
                ensure!(counters.dead(None).await?.is_empty());
                ensure!(
                    store.survey(node.system().clock().now().as_millis() as i64).await?.len() == 1
                );
                answer(began.elapsed().as_secs_f64());
            }
        }
    }
    Ok(())
}

async fn call(kinds: &Kinds, calls: Calls, stored: u64) -> Result<Sample> {
    let Calls { step, callers, first, actors, duration } = calls;
    let load = Load::new(kinds, move |kinds, number| async move {
        let actor = scatter(first + number % actors, stored);
        let kind = &kinds[actor as usize % kinds.len()];
        let count = kind.add(&key(actor / kinds.len() as u64), None, step).await?;
        ensure!(count > 0, "a write is lost");
        Ok(())
    });
    match duration {
        Some(duration) => load.run_for(callers, duration).await,
        None => load.run_each(callers, actors).await,
    }
}

async fn each_shard(kinds: &Kinds, id: String) -> Result<Sample> {
    let first_key = |shard| (0..u64::MAX).map(key).find(|it| shard_of(it) == shard);
    let keys: Arc<[String]> = shards().filter_map(first_key).collect();
    let calls = (kinds.len() * keys.len()) as u64;
    let load = Load::new(&(kinds.clone(), keys, id), |(kinds, keys, id), number| async move {
        let number = number as usize;
        kinds[number / keys.len()].add(&keys[number % keys.len()], Some(&id), 1).await.map(drop)
    });
    load.run_each(calls, calls).await
}
