//! Remembered entities: they must run again on each holder, without a message.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_actors::Message;
use umbel_ownership::{
    Entities, Entity, EntityContext, EntityOptions, KeyChanges, KeyStore, KeyStoreError, Ownership,
};
use umbel_sims::Host;

use super::PAUSE;
use super::application::Checked;
use crate::mutant::{HasMutant, Mutant};

const NAME: &str = "alarms";
const KEYS: u64 = 3;

/// The keys in the store, and the epoch under which each alarm has last started.
#[derive(Default)]
struct Alarms {
    stored: BTreeSet<u64>,
    started: BTreeMap<u64, u64>,
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct Set;

#[derive(Default)]
pub(super) struct Alarm(Option<Host>);

impl Entity for Alarm {
    type Key = u64;
    type Message = Set;

    fn started(&mut self, context: &mut EntityContext<'_, Self>) {
        let host = self.0.as_ref().expect("the alarm was prepared");
        host.oracle::<Alarms>().lock().started.insert(*context.key(), context.epoch());
    }

    fn handle(&mut self, _: Set, _: &mut EntityContext<'_, Self>) {}
}

/// A store outside the world that takes a moment to answer.
struct Store(Host);

impl KeyStore<u64> for Store {
    async fn load(&self, _: u16) -> Result<Vec<u64>, KeyStoreError> {
        sleep(PAUSE / 5).await;
        let keys = self.0.oracle::<Alarms>().lock().stored.iter().copied().collect();
        Ok(if self.0.mutant() == Some(Mutant::Amnesia) { Vec::new() } else { keys })
    }

    async fn save(&self, changes: &KeyChanges<u64>) -> Result<(), KeyStoreError> {
        sleep(PAUSE / 5).await;
        let alarms = self.0.oracle::<Alarms>();
        alarms.lock().stored.extend(&changes.started);
        alarms.lock().stored.retain(|key| !changes.stopped.contains(key));
        Ok(())
    }
}

pub(super) async fn declare(host: &Host, owned: &Ownership) -> Checked<Entities<Alarm>> {
    let (options, host) =
        (EntityOptions::new().shards(1).remember(Store(host.clone())), host.clone());
    let options = options.prepare(move |alarm: &mut Alarm| alarm.0 = Some(host.clone()));
    Ok(owned.entities_with(NAME, options).await?)
}

/// Starts all alarms, and waits until the store has them.
pub(super) async fn set(host: &Host, owned: &Ownership) -> Checked<Entities<Alarm>> {
    let alarms = owned.find_entities(NAME).await?.ok_or("the alarms are missing")?;
    while host.oracle::<Alarms>().lock().stored.len() < KEYS as usize {
        for key in 0..KEYS {
            alarms.tell(key, Set).await?;
        }
        sleep(3 * PAUSE).await;
    }
    Ok(alarms)
}

/// Checks that all alarms run on the current holder.
pub(super) fn check(host: &Host, alarms: &Entities<Alarm>) -> Checked<()> {
    let holder = alarms.holders().pop().flatten().ok_or("the alarms have no holder")?;
    match host.oracle::<Alarms>().lock().started.iter().find(|(_, epoch)| **epoch != holder.epoch) {
        Some((key, _)) => {
            Err(format!("alarm {key} does not run under epoch {}", holder.epoch).into())
        }
        None => Ok(()),
    }
}
