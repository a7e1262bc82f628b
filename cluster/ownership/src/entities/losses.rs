//! The account of the entities that a planned move loses.

use std::sync::Arc;

use parking_lot::Mutex;

use super::host::Host;
use super::key::AnyKey;
use crate::holding::{Lapse, report};

/// The entities of one shard whose states, timers or turns are lost. Dropping it reports them, so a
/// move that is cancelled reports them, too.
pub(super) struct Losses {
    host: Arc<Host>,
    shard: u16,
    account: Mutex<Account>,
}

#[derive(Default)]
struct Account {
    count: usize,
    is_arrival: bool,
    /// The first reason, and its key if that is known.
    first: Option<(String, Option<String>)>,
}

impl Losses {
    pub(super) fn new(host: &Arc<Host>, shard: u16) -> Self {
        Self { host: host.clone(), shard, account: Mutex::default() }
    }

    /// Begins the account of the next holder.
    pub(super) fn of_arrival(host: &Arc<Host>, shard: u16) -> Self {
        let account = Mutex::new(Account { is_arrival: true, ..Account::default() });
        Self { host: host.clone(), shard, account }
    }

    /// Counts entities as lost, until they are [spared](Self::spare).
    pub(super) fn expect(&self, count: usize) {
        self.account.lock().count += count;
    }

    pub(super) fn spare(&self, count: usize) {
        self.account.lock().count -= count;
    }

    /// Records why expected entities are lost.
    pub(super) fn explain(&self, key: Option<&dyn AnyKey>, why: impl ToString) {
        self.account
            .lock()
            .first
            .get_or_insert_with(|| (why.to_string(), key.map(AnyKey::describe)));
    }

    /// Counts one more entity as lost.
    pub(super) fn add(&self, key: Option<&dyn AnyKey>, why: impl ToString) {
        self.expect(1);
        self.explain(key, why);
    }
}

impl Drop for Losses {
    fn drop(&mut self) {
        let Account { count, is_arrival, first } = std::mem::take(self.account.get_mut());
        if count > 0 {
            let ended = || ("this node has ended, or has lost its lease".to_owned(), None);
            let (why, key) = first.unwrap_or_else(ended);
            self.host.totals().lost += count as u64;
            let what = match self.host.settings().at_lapse {
                Lapse::Freeze => "entities lose their states in a move",
                // Agents and durable shards have no states to move.
                Lapse::End => "a move has not finished, so its actors go on from their store",
            };
            tracing::error!(
                target: "umbel", entities = self.host.name(), shard = self.shard, count, key, why,
                "{what}"
            );
            let router = &self.host.router;
            report::pass_on(&router.shared, &router.name, count as u64);
            if is_arrival {
                report::pass_back(&router.shared, &router.name, count as u64);
            }
        }
    }
}
