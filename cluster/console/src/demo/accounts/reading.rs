//! The accounts and the money in transit, as the database has them.

use std::collections::BTreeMap;

use tokio::time::Instant;
use umbel_database::{Database, sqlx};
use umbel_durable::Durable;

use crate::demo::accounts::account::{Account, Order};
use crate::failure::Failure;
use crate::screens::{Ledger, LedgerRow};

/// One statement sees one snapshot. Asking the actors in turn would miss or double the money that
/// moves meanwhile.
const SNAPSHOT: &str = "
    SELECT key, state, '' FROM umbel_state WHERE kind = $1
    UNION ALL SELECT key, '', message FROM umbel_mail WHERE kind = $1";

/// One snapshot of the database.
#[derive(Default)]
pub(super) struct Reading {
    pub(super) accounts: BTreeMap<String, Account>,
    /// The dollars of the stored deposits, by the account that has yet to handle them.
    pub(super) in_transit: BTreeMap<String, u64>,
}

impl Reading {
    pub(super) async fn of(database: &Database) -> Result<Self, Failure> {
        let query = sqlx::query_as::<_, (String, String, String)>(SNAPSHOT).bind(Account::KIND);
        let rows = query.fetch_all(database.pool()).await.map_err(unreadable)?;
        let mut reading = Self::default();
        for (key, state, message) in rows {
            let account = reading.accounts.entry(key.clone()).or_default();
            if message.is_empty() {
                *account = serde_json::from_str(&state).map_err(unreadable)?;
            } else if let Order::Deposit(it) = serde_json::from_str(&message).map_err(unreadable)? {
                *reading.in_transit.entry(key).or_default() += u64::from(it.dollars);
            }
        }
        Ok(reading)
    }

    pub(super) fn ledger(&self, opened_with: u64) -> Ledger {
        let row = |(name, account): (&String, &Account)| LedgerRow {
            name: name.clone(),
            // No account may be overdrawn. If one is, its debt is left out, so the sum is wrong.
            balance: account.book.balance.try_into().unwrap_or(0),
            in_transit: self.in_transit.get(name).copied().unwrap_or(0),
            node: account.node.clone(),
        };
        let accounts = self.accounts.iter().map(row).collect();
        Ledger { accounts, opened_with, read_at: Some(Instant::now()) }
    }
}

fn unreadable(why: impl std::fmt::Display) -> Failure {
    Failure::unexpected(format!("could not read the accounts: {why}"))
}
