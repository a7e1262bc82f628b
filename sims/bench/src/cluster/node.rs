//! A node of Umbel with its default settings. `erlang/cluster.erl` takes the same orders.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::Receiver;
use umbel::cluster::ClusterTopic;
use umbel::ownership::{Entities, EntityContext, EntityOptions, Ownership};
use umbel::{Message, Node};

use crate::load::{Load, scatter};
use crate::process::{answer, orders};

pub(super) const CALLER: &str = "a";
pub(super) const HOLDERS: [&str; 2] = ["b", "c"];

/// Maximum time to wait for the other nodes. A slow machine does not reach it.
pub(super) const DEADLINE: Duration = Duration::from_secs(60);

const POST_BYTES: usize = 100;

/// The number of tells and posts that the actors of a node have handled since its last report.
type Handled = Arc<AtomicU64>;

#[tokio::main]
pub(crate) async fn child(name: &str, seeds: &[&str]) -> Result<()> {
    let orders = orders();
    let node = Node::dev(name).listen("127.0.0.1:0").join(seeds.iter().copied()).start().await?;
    let owned = Ownership::start(&node).await?;
    if name == CALLER {
        let counters = owned.find_entities("counters").await?.context("no node has counters")?;
        return tokio::spawn(call(node, counters, orders)).await?;
    }
    let handled = Handled::default();
    let options = EntityOptions::with_resources(handled.clone());
    let _counters = owned.entities_with::<Counter>("counters", options).await?;
    let shop = ShopRef::start(node.system(), Shop(handled.clone())).await?;
    shop.register(&node, name).await?;
    hold(node, handled, orders).await
}

async fn hold(node: Node, handled: Handled, mut orders: Receiver<String>) -> Result<()> {
    answer(node.address());
    let mut forwardings = Vec::new();
    while let Some(order) = orders.recv().await {
        match order.split(' ').collect::<Vec<_>>()[..] {
            ["handled"] => answer(handled.swap(0, Ordering::Relaxed)),
            ["subscribe", topics, readers] => {
                for topic in open(&node, topics.parse()?)?.iter().cycle().take(readers.parse()?) {
                    let address = node.system().start(Reader(handled.clone())).await?;
                    let reader = ReaderRef::of(address.clone());
                    forwardings.push(topic.forward(&address, move |it| reader.read(it).message())?);
                }
                let last = forwardings.last().context("there is no reader")?;
                ensure!(last.wait_until_known(DEADLINE).await, "the subscriptions do not spread");
                answer(());
            }
            _ => bail!("a holder has no order `{order}`"),
        }
    }
    Ok(())
}

async fn call(node: Node, counters: Entities<Counter>, mut orders: Receiver<String>) -> Result<()> {
    let shops =
        [ShopRef::resolve(&node, HOLDERS[0]).await?, ShopRef::resolve(&node, HOLDERS[1]).await?];
    answer(node.address());
    let mut topics = Vec::new();
    while let Some(order) = orders.recv().await {
        match order.split(' ').collect::<Vec<_>>()[..] {
            ["ask", subject, size, callers, milliseconds] => {
                let load = asks(subject, size.parse()?, &shops[0], &counters)?;
                let duration = Duration::from_millis(milliseconds.parse()?);
                answer(load.run_for(callers.parse()?, duration).await?.per_s());
            }
            ["tell", "entities", keys, tells] => {
                let keys = keys.parse()?;
                for number in 0..tells.parse()? {
                    CounterRef::entity(&counters, scatter(number, keys)).add(1).tell().await?;
                }
                answer(());
            }
            ["tell", "actors", tells] => {
                for shop in shops.iter().cycle().take(tells.parse()?) {
                    shop.add(1).tell().await?;
                }
                answer(());
            }
            ["publish", count, posts] => {
                let count: u64 = count.parse()?;
                if topics.len() as u64 != count {
                    topics = open(&node, count)?;
                }
                for id in 0..posts.parse()? {
                    let post = Post { id, text: "x".repeat(POST_BYTES) };
                    topics[scatter(id, count) as usize].publish(post).await?;
                }
                answer(());
            }
            _ => bail!("the caller has no order `{order}`"),
        }
    }
    Ok(())
}

/// Returns a load of asks. `size` is a number of lines, bytes or entities.
fn asks(subject: &str, size: u64, shop: &ShopRef, counters: &Entities<Counter>) -> Result<Load> {
    Ok(match subject {
        "order" => Load::new(shop, move |shop, id| async move {
            let line = Line { article: "green tea, 250 g".into(), count: 2, cents: 450 };
            let lines = vec![line; size as usize];
            let order = Order { id, customer: "ada@example.org".into(), lines };
            ensure!(shop.price(order).await? == (id, 900 * size), "a price is wrong");
            Ok(())
        }),
        "bytes" => Load::new(shop, move |shop, _| async move {
            ensure!(shop.store(vec![1; size as usize]).await? == size, "a length is wrong");
            Ok(())
        }),
        "entities" => Load::new(counters, move |counters, number| async move {
            let key = scatter(number, size);
            let (answered, _) = CounterRef::entity(&counters, key).read().await?;
            ensure!(answered == key, "another entity has answered");
            Ok(())
        }),
        _ => bail!("there is no ask of {subject}"),
    })
}

fn open(node: &Node, count: u64) -> Result<Vec<ClusterTopic<Post>>> {
    (0..count).map(|number| Ok(node.topic(&format!("rooms-{count}/{number}"))?)).collect()
}

#[derive(Serialize, Deserialize)]
struct Order {
    id: u64,
    customer: String,
    lines: Vec<Line>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Line {
    article: String,
    count: u64,
    cents: u64,
}

struct Shop(Handled);

#[umbel::actor(remote)]
impl Shop {
    pub fn price(&self, order: Order) -> (u64, u64) {
        (order.id, order.lines.iter().map(|it| it.count * it.cents).sum())
    }

    pub fn store(&self, bytes: Vec<u8>) -> u64 {
        bytes.len() as u64
    }

    pub fn add(&mut self, step: u64) {
        self.0.fetch_add(step, Ordering::Relaxed);
    }
}

#[derive(Default)]
struct Counter(u64);

#[umbel::actor(entity(key = u64, resources = Handled))]
impl Counter {
    pub fn add(&mut self, step: u64, context: &mut EntityContext<'_, Self>) {
        self.0 += step;
        context.resources().fetch_add(step, Ordering::Relaxed);
    }

    pub fn read(&self, context: &mut EntityContext<'_, Self>) -> (u64, u64) {
        (*context.key(), self.0)
    }
}

#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
struct Post {
    id: u64,
    text: String,
}

struct Reader(Handled);

#[umbel::actor]
impl Reader {
    pub fn read(&mut self, post: Post) {
        if post.text.len() == POST_BYTES {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}
