//! The entities of the scenario `operations`.

use std::ops::Range;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Message, Reply};
use umbel_ownership::EntityContext;
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_sims::Host;

use super::ledger::{Id, Ledger};

/// The account whose queue is full most of the time.
pub(super) const HOT: u64 = 0;
/// The account with long turns.
pub(super) const SLOW: u64 = 1;
/// The account that all payers ask.
pub(super) const GATEWAY: u64 = 2;
pub(super) const PAYERS: Range<u64> = 3..7;
/// The distance from a payer to the idle account that it asks as well. Two of these share its shard.
const PAYEE_OFFSET: u64 = 8;
/// The accounts that never wait.
pub(super) const IDLE: Range<u64> = 7..15;

/// The idle account that sets one timer after the other. The slow account has an interval.
pub(super) const ALARMED: u64 = IDLE.start;

const TIMER: &str = "tick";
const PERIOD: Duration = Duration::from_millis(500);

/// Time for which a payer's hook `stopped` waits.
const FLUSH_MS: u64 = 50;

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) enum Order {
    /// Takes this many milliseconds while the faults last. A payer then asks two accounts.
    Work(Id, u64),
    /// Answers with the epoch.
    Read(Reply<u64>),
    Tick,
}

/// An entity that counts its turns.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    total: u64,
    /// True between the hooks `stopped` and `arrived`.
    has_parted: bool,
}

type Context<'a> = EntityContext<'a, Account>;

impl AsyncEntity for Account {
    type Key = u64;
    type Message = Order;
    type Resources = Host;

    async fn start(context: &mut Context<'_>) -> Result<Self, EntityError> {
        Ledger::of(context.resources(), |entry| entry.starts(*context.key(), context.epoch()));
        match *context.key() {
            SLOW => context.send_interval(TIMER, PERIOD, Order::Tick)?,
            ALARMED => context.send_after(TIMER, PERIOD, Order::Tick),
            _ => {}
        }
        Ok(Self::default())
    }

    async fn handle(&mut self, order: Order, context: &mut Context<'_>) -> ActorResult {
        let key = *context.key();
        self.expect_parted(false, context);
        match order {
            Order::Work(id, ms) => self.turn(Some(id), ms, context).await,
            Order::Read(reply) => {
                self.turn(None, 0, context).await;
                reply.send(context.epoch());
            }
            Order::Tick => {
                self.turn(None, 0, context).await;
                Ledger::of(context.resources(), |entry| entry.ledger.ticked.insert(key));
                if key == ALARMED {
                    context.send_after(TIMER, PERIOD, Order::Tick);
                }
            }
        }
        Ok(())
    }

    async fn arrived(&mut self, context: &mut Context<'_>) -> ActorResult {
        self.expect_parted(true, context);
        self.has_parted = false;
        self.turn(None, 0, context).await;
        Ok(())
    }

    async fn stopped(&mut self, _: Parting, context: &mut Context<'_>) -> ActorResult {
        self.turn(None, if PAYERS.contains(context.key()) { FLUSH_MS } else { 0 }, context).await;
        self.has_parted = true;
        Ok(())
    }
}

impl Account {
    /// Works for this many milliseconds, and shows both ends of the turn to the ledger.
    async fn turn(&mut self, message: Option<Id>, ms: u64, context: &mut Context<'_>) {
        let (host, key, epoch) = (context.resources(), *context.key(), context.epoch());
        Ledger::of(host, |entry| entry.begins(key, epoch, self.total, message));
        if ms > 0 && !host.faults_are_over() {
            sleep(Duration::from_millis(ms)).await;
        }
        let pays = PAYERS.contains(&key) && message.is_some();
        for payee in [GATEWAY, key + PAYEE_OFFSET].into_iter().filter(|_| pays) {
            if let Err(why) = context.entities().ask(payee, Order::Read).await {
                let what = format!("the ask of payer {key} has failed: {why}");
                Ledger::of(host, |entry| entry.harmed("nothing-lost", what));
            }
        }
        Ledger::of(host, |entry| entry.ends(key, epoch, self.total, message));
        self.total += 1;
    }

    fn expect_parted(&self, expected: bool, context: &Context<'_>) {
        if self.has_parted != expected {
            let skipped = if expected { "stopped" } else { "arrived" };
            let what = format!("entity {} has moved without its hook `{skipped}`", context.key());
            Ledger::of(context.resources(), |entry| entry.report("hooks-run", what));
        }
    }
}
