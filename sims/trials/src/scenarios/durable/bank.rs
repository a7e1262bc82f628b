//! The actors of the bank: accounts, which are pure, and couriers, which take their time and often fail.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_durable::{Durable, Failure, Letter, Turn, When};
use umbel_sims::Snapshot;

/// The event that the store rejects.
pub(super) const FORBIDDEN: &str = "-1";

/// The lowest balance. All accounts begin empty, so the sum of the bank is zero.
const CENTS_MIN: i64 = -100;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Account {
    cents: i64,
    /// The number of its last event. An account that is closed records 0.
    events: i64,
}

/// Money for an account.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Payment {
    pub(super) to: String,
    pub(super) cents: i64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum ToAccount {
    Balance,
    Deposit(i64),
    /// Pays in two messages, whose order then matters.
    Transfer(Payment),
    /// Pays through the courier of this key.
    Wire(Payment, String),
    /// Makes a transfer after this number of milliseconds, in place of the one that is planned.
    Plan(Payment, u64),
    /// Makes a transfer in each period of this number of milliseconds.
    Repeat(Payment, u64),
    Cancel,
    /// Moves the balance to this account, and deletes the actor.
    Close(String),
    /// Creates money in a turn that fails.
    Fail,
    /// Creates money in a turn that the store rejects.
    Forge,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Courier {
    trips: u64,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum ToCourier {
    Trips,
    Carry(Payment),
}

impl Durable for Account {
    const KIND: &str = "account";
    const PURE: bool = true;
    const SHARES_STATE: bool = true;
    type Message = ToAccount;
    type Answer = i64;

    async fn handle(&mut self, message: ToAccount, turn: &mut Turn<Self>) -> Result<i64, Failure> {
        let later = |payment| Letter::to::<Self>(turn.key(), &ToAccount::Transfer(payment));
        match message {
            ToAccount::Balance => {}
            ToAccount::Deposit(cents) => self.book(cents, turn),
            ToAccount::Transfer(Payment { to, cents }) => {
                self.book(-cents, turn);
                turn.send(deposit(&to, 1));
                turn.send(deposit(&to, cents - 1));
            }
            ToAccount::Wire(payment, courier) => {
                self.book(-payment.cents, turn);
                turn.send(Letter::to::<Courier>(&courier, &ToCourier::Carry(payment)));
            }
            ToAccount::Plan(payment, ms) => {
                let letter = later(payment);
                turn.remind("plan", When::After(Duration::from_millis(ms)), letter);
            }
            ToAccount::Repeat(payment, ms) => {
                let letter = later(payment);
                turn.remind("repeat", When::Every(Duration::from_millis(ms)), letter);
            }
            ToAccount::Cancel => ["plan", "repeat"].into_iter().for_each(|name| turn.forget(name)),
            ToAccount::Close(heir) => {
                turn.send(deposit(&heir, self.cents));
                turn.record(&0);
                turn.delete();
            }
            ToAccount::Fail => {
                self.book(1_000, turn);
                turn.send(deposit(turn.key(), 1_000));
                return Err("the clerk has noticed it".into());
            }
            ToAccount::Forge => {
                self.cents += 1_000;
                turn.record(&-1);
            }
        }
        Ok(self.cents)
    }
}

impl Account {
    /// Changes the balance. A withdrawal beyond the limit is refused, which undoes the whole turn.
    fn book(&mut self, cents: i64, turn: &mut Turn<Self>) {
        (self.cents, self.events) = (self.cents + cents, self.events + 1);
        turn.record(&self.events);
        if cents < 0 && self.cents < CENTS_MIN {
            turn.refuse("too little is left");
        }
    }
}

impl Durable for Courier {
    const KIND: &str = "courier";
    type Message = ToCourier;
    type Answer = u64;

    async fn handle(&mut self, message: ToCourier, turn: &mut Turn<Self>) -> Result<u64, Failure> {
        if let ToCourier::Carry(Payment { to, cents }) = message {
            self.trips += 1;
            turn.send(deposit(&to, cents));
            match turn.system().random() % 16 {
                0 => std::future::pending().await,
                1 => return Err(Failure::retry_after(Duration::from_millis(120))),
                2..5 => return Err("the road is closed".into()),
                5..10 => {}
                luck => sleep(Duration::from_millis(30 * (luck - 9))).await,
            }
        }
        Ok(self.trips)
    }
}

fn deposit(to: &str, cents: i64) -> Letter {
    Letter::to::<Account>(to, &ToAccount::Deposit(cents))
}

/// Checks that the accounts and the stored payments, including the dead letters, add up to zero.
pub(super) fn sum_stays(snapshot: &Snapshot<'_>) -> Result<(), String> {
    let (accounts, couriers) = (snapshot.durable::<Account>(), snapshot.durable::<Courier>());
    let held: i64 = accounts.states.values().map(|it| it.cents).sum();
    let sent = accounts.mail.iter().map(|it| &it.message["Deposit"]);
    let carried = couriers.mail.iter().map(|it| &it.message["Carry"]["cents"]);
    let moving: i64 = sent.chain(carried).filter_map(|cents| cents.as_i64()).sum();
    if held + moving == 0 {
        return Ok(());
    }
    Err(format!("the accounts have {held} cents, and {moving} are on their way"))
}
