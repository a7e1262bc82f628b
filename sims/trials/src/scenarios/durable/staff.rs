//! The callers on each node: tellers, a reader of events, and an operator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;
use umbel_durable::store::shard_of;
use umbel_durable::{Actors, Cursor, Durable, EventsError, Keys, Page, Which};
use umbel_sims::__private::{Chance, TrialStore};
use umbel_sims::Host;

use super::bank::{Account, Courier, Payment, ToAccount, ToCourier};

const TELLERS: u64 = 3;
const RACERS: u8 = 4;
const ACCOUNTS: usize = 12;
const COURIERS: usize = 4;

/// The bank on one node.
pub(super) struct Branch {
    host: Host,
    accounts: Actors<Account>,
    couriers: Actors<Courier>,
    keys: Vec<String>,
}

/// The reader's position in the events, which outlives its process.
#[derive(Default)]
pub(super) struct Statements {
    cursor: Cursor,
    /// The last event of each account.
    last: BTreeMap<Arc<str>, i64>,
    gap: Option<String>,
}

impl Branch {
    pub(super) fn new(host: &Host, accounts: Actors<Account>, couriers: Actors<Courier>) -> Self {
        // Several actors share each shard.
        let keys = (0_u32..).map(|it| it.to_string()).filter(|it| shard_of(it).is_multiple_of(8));
        Self { host: host.clone(), accounts, couriers, keys: keys.take(ACCOUNTS).collect() }
    }

    /// Works until the faults have ended.
    pub(super) async fn work(&self) {
        tokio::join!(join_all((0..TELLERS).map(|teller| self.serve(teller))), self.supervise());
    }

    /// Makes calls whose reads and commits meet in one shard, until the faults have ended.
    pub(super) async fn race(&self) {
        join_all((1..=RACERS).map(|shard| self.race_in(shard))).await;
    }

    async fn race_in(&self, shard: u8) {
        let chance = &mut Chance::of(self.host.seed(), &[TELLERS + u64::from(shard)]);
        let keys = (1000_u32..).map(|it| it.to_string()).filter(|it| shard_of(it) == shard);
        let (keys, ms) = (Vec::from_iter(keys.take(2)), Duration::from_millis);
        let accounts = self.accounts.within(ms(1_000));
        let ask = |at: usize, message| accounts.ask(&keys[at], message);
        let write = |at| ask(at, ToAccount::Deposit(0));
        while !self.host.faults_are_over() {
            let _ = tokio::join!(write(0), ask(1, ToAccount::Balance));
            // Further calls arrive while the state of the first one is loaded.
            let later = async {
                sleep(ms(10)).await;
                for _ in 0..3 {
                    let _ = write(1).await;
                }
            };
            let _ = tokio::join!(write(1), later);
            // The reminder becomes due at about the time of the commit that forgets it.
            let payment = Payment { to: keys[1].clone(), cents: 1 };
            let _ = ask(0, ToAccount::Plan(payment, 10 + chance.below(50) as u64)).await;
            let _ = ask(0, ToAccount::Cancel).await;
            sleep(chance.between(Duration::ZERO, ms(600))).await;
        }
    }

    async fn serve(&self, teller: u64) {
        let chance = &mut Chance::of(self.host.seed(), &[teller]);
        while !self.host.faults_are_over() {
            // Half of the calls go to two accounts, so that they meet there.
            let among = if chance.one_in(2) { 2 } else { ACCOUNTS };
            let (key, courier) = (self.key(chance, among), self.key(chance, COURIERS));
            // Some payments go to a quiet shard, where no later message makes up for a lost hint.
            let to = match chance.one_in(6) {
                true => chance.below(200).to_string(),
                false => self.key(chance, ACCOUNTS).to_owned(),
            };
            let payment = Payment { to, cents: 1 + chance.below(40) as i64 };
            match chance.below(8) {
                0 => call(&self.couriers, courier, ToCourier::Trips, chance).await,
                1 => {
                    let gift = ToCourier::Carry(Payment { cents: 0, ..payment });
                    call(&self.couriers, courier, gift, chance).await;
                }
                _ => call(&self.accounts, key, order(payment, courier, chance), chance).await,
            }
            sleep(chance.between(Duration::ZERO, Duration::from_millis(200))).await;
        }
    }

    fn key(&self, chance: &mut Chance, among: usize) -> &str {
        &self.keys[chance.below(among)]
    }

    /// Reads the events, pauses an account and ends the dead letters, on the first machine. A failed call is made again later.
    async fn supervise(&self) {
        let statements = self.host.oracle::<Statements>();
        for round in (1_u32..).take_while(|_| self.host.number() == 0) {
            let cursor = statements.lock().cursor.clone();
            match self.accounts.events(&cursor).await {
                Ok(page) => statements.lock().add(page, self.host.store().was_restored()),
                Err(EventsError::Ahead) if self.host.store().was_restored() => {
                    statements.lock().cursor = Cursor::default();
                }
                Err(EventsError::Store(_)) => {}
                Err(why) => statements.lock().gap = Some(why.to_string()),
            }
            let paused = Keys::One(&self.keys[1]);
            let _ = self.accounts.resume(paused).await;
            if self.host.faults_are_over() {
                return;
            }
            if round.is_multiple_of(5) {
                let _ = self.accounts.pause(paused).await;
            }
            if round.is_multiple_of(4) {
                let _ = self.couriers.retry(Which::All).await;
                let _ = self.accounts.retry(Which::All).await;
            }
            for dead in self.accounts.dead(None).await.unwrap_or_default() {
                if !dead.message.contains("Deposit") && round.is_multiple_of(3) {
                    let _ = self.accounts.discard(Which::One(dead.id)).await;
                }
            }
            sleep(Duration::from_millis(400)).await;
        }
    }
}

impl Statements {
    /// Takes a page. A restore does not take a reader back, so that may then see a gap.
    fn add(&mut self, page: Page, allows_gaps: bool) {
        self.cursor = page.next;
        for event in page.events {
            let number = event.decode().unwrap_or(-1);
            let last = self.last.insert(event.key.clone(), number).unwrap_or(0);
            if number != 0 && number != last + 1 && !allows_gaps {
                self.gap = Some(format!("event {number} of account {} follows {last}", event.key));
            }
        }
    }

    pub(super) fn hold(&self) -> Result<(), String> {
        self.gap.clone().map_or(Ok(()), Err)
    }
}

fn order(payment: Payment, courier: &str, chance: &mut Chance) -> ToAccount {
    match chance.below(24) {
        0..4 => ToAccount::Balance,
        4..9 | 22 => ToAccount::Transfer(payment),
        9..13 => ToAccount::Wire(payment, courier.to_owned()),
        13..17 => ToAccount::Plan(payment, chance.below(300) as u64),
        17 => ToAccount::Repeat(payment, 200 + chance.below(1_500) as u64),
        18..20 => ToAccount::Cancel,
        20 => ToAccount::Close(payment.to),
        21 => ToAccount::Fail,
        _ => ToAccount::Forge,
    }
}

/// Sends a message in one of the possible ways. The invariants of the store judge the outcome.
async fn call<A>(actors: &Actors<A>, key: &str, message: A::Message, chance: &mut Chance)
where
    A: Durable<Message: Clone>,
{
    let actors = actors.within(Duration::from_millis([100, 600, 2_500][chance.below(3)]));
    // Some ids are used again for other messages.
    let id = if chance.one_in(8) { 0 } else { chance.next() }.to_string();
    let (first, second) = (message.clone(), message);
    match chance.below(10) {
        0..3 => _ = actors.ask(key, first).await,
        3 => _ = tokio::join!(actors.ask(key, first), actors.ask(key, second)),
        4 => {
            let _ = actors.tell(key, first).await;
            if chance.one_in(2) {
                let _ = actors.ask(key, second).await;
            }
        }
        5 => {
            _ = tokio::join!(actors.tell_once(key, &id, first), actors.tell_once(key, &id, second))
        }
        6 => _ = tokio::join!(actors.ask_once(key, &id, first), actors.ask_once(key, &id, second)),
        7 => {
            let _ = actors.ask_once(key, &id, first).await;
            let _ = actors.ask_once(key, &id, second).await;
        }
        _ => _ = actors.ask_once(key, &id, first).await,
    }
}
