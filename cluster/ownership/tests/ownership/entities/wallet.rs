//! The asynchronous entity of these tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Message, Reply};
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_ownership::{Entities, EntityContext, EntityOptions};

use crate::cluster::{Cluster, Member, SECOND};

/// The key of the wallet whose hook `stopped` panics.
pub(super) const PANICS: u64 = u64::MAX;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Order {
    /// Appends a number after so many milliseconds.
    Add(u64, u64),
    /// Appends a number after 10 ms, and answers.
    Write(u64, Reply<()>),
    Read(Reply<Vec<u64>>),
    /// Waits for 10 ms, asks another wallet, and appends its key.
    Pay(u64, Reply<Result<(), String>>),
    /// Tells another wallet so many numbers, and answers with the count of those that were accepted.
    Flood(u64, u64, Reply<u64>),
    After(Duration, u64),
    Every(Duration),
    /// Answers by a timer.
    ReadAfter(Duration, Reply<Vec<u64>>),
    Cancel,
    /// Records a step every 10 ms, for ever.
    Spin,
    Fail,
    Stop,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Wallet(Vec<u64>);

/// The resources of wallets: a slow database that may be down, and a record of their hooks.
#[derive(Clone, Default)]
pub(super) struct Bank {
    is_down: Arc<AtomicBool>,
    events: Arc<Mutex<Vec<(u64, String)>>>,
}

impl Bank {
    pub(super) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }

    fn check(&self) -> ActorResult {
        if self.is_down.load(Ordering::Relaxed) { Err("the bank is down".into()) } else { Ok(()) }
    }

    pub(super) fn events(&self, key: u64) -> Vec<String> {
        self.events.lock().iter().filter(|it| it.0 == key).map(|it| it.1.clone()).collect()
    }

    pub(super) fn options(&self) -> EntityOptions<Wallet> {
        EntityOptions::with_resources(self.clone()).shards(1)
    }
}

fn record(context: &EntityContext<'_, Wallet>, event: &str) {
    let event = format!("{event} on {}", context.system().name());
    context.resources().events.lock().push((*context.key(), event));
}

impl AsyncEntity for Wallet {
    type Key = u64;
    type Message = Order;
    type Resources = Bank;

    async fn start(context: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        record(context, "start");
        sleep(SECOND / 1000).await;
        context.resources().check()?;
        Ok(Self(Vec::new()))
    }

    async fn handle(&mut self, order: Order, context: &mut EntityContext<'_, Self>) -> ActorResult {
        match order {
            Order::Add(number, 0) => self.0.push(number),
            Order::Add(number, millis) => {
                sleep(Duration::from_millis(millis)).await;
                self.0.push(number);
            }
            Order::Write(number, reply) => {
                sleep(SECOND / 100).await;
                self.0.push(number);
                reply.send(());
            }
            Order::Read(reply) => reply.send(self.0.clone()),
            Order::Pay(to, reply) => {
                sleep(SECOND / 100).await;
                let paid = context.entities().ask(to, Order::Read).await;
                reply.send(paid.map(|_| self.0.push(to)).map_err(|why| why.to_string()));
            }
            Order::Flood(to, count, reply) => {
                let mut sent = 0;
                while sent < count && context.entities().tell(to, Order::Add(sent, 0)).await.is_ok()
                {
                    sent += 1;
                }
                reply.send(sent);
            }
            Order::After(delay, number) => context.send_after("once", delay, Order::Add(number, 0)),
            Order::Every(period) => context.send_interval("tick", period, Order::Add(0, 0))?,
            Order::ReadAfter(delay, reply) => context.send_after("read", delay, Order::Read(reply)),
            Order::Cancel => context.cancel_timer("tick"),
            Order::Spin => loop {
                record(context, "step");
                sleep(SECOND / 100).await;
            },
            Order::Fail => return Err("as ordered".into()),
            Order::Stop => context.stop(),
        }
        Ok(())
    }

    async fn arrived(&mut self, context: &mut EntityContext<'_, Self>) -> ActorResult {
        record(context, "arrived");
        Ok(())
    }

    /// Takes a second for even keys.
    async fn stopped(
        &mut self,
        why: Parting,
        context: &mut EntityContext<'_, Self>,
    ) -> ActorResult {
        if context.key().is_multiple_of(2) {
            sleep(SECOND).await;
        }
        assert_ne!(*context.key(), PANICS, "as ordered");
        record(context, &format!("{why:?}"));
        context.resources().check()
    }
}

/// Starts a single node with wallets.
pub(super) async fn alone(options: EntityOptions<Wallet>) -> (Member, Entities<Wallet>) {
    let member = Cluster::new().dev("a", &[]).await;
    let wallets = member.owned.entities_with("wallets", options).await.unwrap();
    (member, wallets)
}

/// Declares wallets on `holder`, and on `other` when `holder` has all shards. Returns the handle of `other`.
pub(super) async fn held_by(
    holder: &Member,
    other: &Member,
    options: impl Fn() -> EntityOptions<Wallet>,
) -> Entities<Wallet> {
    let wallets = holder.owned.entities_with("wallets", options()).await.unwrap();
    crate::cluster::until(async || wallets.holders().iter().all(Option::is_some)).await;
    other.owned.entities_with("wallets", options()).await.unwrap()
}
