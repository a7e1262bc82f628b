//! The accounts as durable actors, with the default settings.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use umbel::System;
use umbel::database::{Database, sqlx};
use umbel::durable::{Actors, Durables, SqlStore};

use super::account::{Account, LARGE, Operation, SMALL, Size};
use crate::load::Load;

pub(super) struct Accounts {
    actors: Actors<Account>,
    writes: AtomicU64,
}

impl Accounts {
    pub(super) async fn open(url: &str) -> Result<Arc<Self>> {
        let durables = Durables::start(&System::new("bench"), SqlStore::open(url).await?).await?;
        let actors = durables.run::<Account>().await?;
        for size in [SMALL, LARGE] {
            let open = Load::new(&actors, move |actors, number| async move {
                Ok(actors.get(size.key(number)).open(size.entries).await?)
            });
            open.run_each(64, size.accounts).await?;
        }
        Ok(Arc::new(Self { actors, writes: AtomicU64::new(0) }))
    }

    pub(super) fn load(self: &Arc<Self>, operation: Operation, size: Size) -> Load {
        Load::new(self, move |accounts, number| async move {
            let account = accounts.actors.get(size.key(number));
            if let Operation::Read = operation {
                ensure!(account.read().await? == size.entries, "a state is wrong");
                return Ok(());
            }
            let id = accounts.writes.fetch_add(1, Ordering::Relaxed);
            match operation {
                Operation::WriteOnce => account.add().once(id).await?,
                _ => account.add().await?,
            };
            Ok(())
        })
    }

    /// Checks that the counts in the database add up to the number of writes.
    pub(super) async fn check(&self, url: &str) -> Result<()> {
        let sum = sqlx::query_scalar("SELECT sum(CAST(state ->> 'count' AS int)) FROM umbel_state");
        let sum: i64 = sum.fetch_one(Database::open(url).await?.pool()).await?;
        let writes = self.writes.load(Ordering::Relaxed);
        ensure!(sum.cast_unsigned() == writes, "the database has {sum} of {writes} writes");
        Ok(())
    }
}
