//! The durable actor of the demo, and the database in which it is stored.

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_bridges::durable::StoreLog;
use umbel_cluster::Node;
use umbel_cluster::protocol::NodeName;
use umbel_database::{Database, DatabaseUrl};
use umbel_durable::sql::SqlStore;
use umbel_durable::{Durable, Durables, Letter, Options, Turn};
use umbel_ownership::Ownership;

use crate::failure::Failure;

/// Time for which a repeated request is recognized. It outlasts all attempts of a transfer.
const KEEP_ANSWERS: Duration = Duration::from_secs(600);

/// Number of attempts of each step by which a node starts. A paused node may hold SQLite's lock.
const START_ATTEMPTS: usize = 10;

/// An account.
///
/// An application would write `#[umbel::actor(durable)]`. This crate implements the trait by hand,
/// because it does not depend on the crate `umbel`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) book: Book,
    /// The node that has last changed it.
    pub(super) node: String,
}

/// The effect of all transfers on one account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Book {
    pub(super) balance: i64,
    /// Number of transfers that have arrived.
    pub(super) deposits: u64,
    /// The sum of the squares of the numbers of its transfers. A lost one and a doubled one do not cancel.
    proof: u64,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Transfer {
    pub(super) number: u64,
    pub(super) dollars: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Order {
    Open(u32),
    Send(Transfer, String),
    Deposit(Transfer),
}

impl Book {
    pub(super) fn opened(dollars: u32) -> Self {
        Self { balance: dollars.into(), ..Self::default() }
    }

    pub(super) fn withdraw(&mut self, transfer: Transfer) {
        self.balance -= i64::from(transfer.dollars);
        self.proof = self.proof.wrapping_add(transfer.number.wrapping_pow(2));
    }

    pub(super) fn deposit(&mut self, transfer: Transfer) {
        self.balance += i64::from(transfer.dollars);
        self.deposits += 1;
        self.proof = self.proof.wrapping_add(transfer.number.wrapping_pow(2));
    }
}

impl Durable for Account {
    const KIND: &str = "account";
    const PURE: bool = true;
    type Message = Order;
    /// False if the account has too little money for a transfer.
    type Answer = bool;

    async fn handle(
        &mut self,
        order: Order,
        turn: &mut Turn<Self>,
    ) -> Result<bool, umbel_durable::Failure> {
        self.node = turn.resource::<NodeName>()?.to_string();
        match order {
            Order::Open(dollars) => self.book.balance += i64::from(dollars),
            Order::Send(it, _) if self.book.balance < i64::from(it.dollars) => return Ok(false),
            Order::Send(transfer, to) => {
                // The withdrawal and the message commit together.
                self.book.withdraw(transfer);
                turn.send(Letter::to::<Self>(&to, &Order::Deposit(transfer)));
            }
            Order::Deposit(transfer) => self.book.deposit(transfer),
        }
        Ok(true)
    }
}

/// Prepares a node for the accounts in `folder`, and returns their database, too.
pub(super) async fn connect(node: &Node, folder: &Path) -> Result<(Durables, Database), Failure> {
    let open = async |name| {
        let database = Database::open_with(DatabaseUrl::file(folder.join(name))).await;
        SqlStore::new(database.map_err(Failure::unexpected)?).await.map_err(Failure::unexpected)
    };
    // The leases have a file of their own, so that they never wait for the lock of the accounts.
    let log = StoreLog::new(insist(|| open("ownership.db")).await?);
    let store = insist(|| open("accounts.db")).await?;
    let owned = Ownership::builder(node).shared_log(log).start().await;
    let durables = Durables::start(&owned.map_err(Failure::unexpected)?, store.clone()).await;
    Ok((durables.map_err(Failure::unexpected)?, store.database().clone()))
}

/// Lets a node hold its share of the accounts in `folder`.
pub(crate) async fn hold(node: &Node, folder: &Path) -> Result<(), Failure> {
    let (durables, _) = connect(node, folder).await?;
    let options = Options::new().keep_answers(KEEP_ANSWERS).resource(node.id().name);
    let running = insist(|| durables.run_with::<Account>(options.clone())).await;
    running.map(drop).map_err(Failure::unexpected)
}

async fn insist<T, E, F: Future<Output = Result<T, E>>>(step: impl Fn() -> F) -> Result<T, E> {
    for _ in 1..START_ATTEMPTS {
        if let Ok(done) = step().await {
            return Ok(done);
        }
        sleep(Duration::from_millis(200)).await;
    }
    step().await
}
