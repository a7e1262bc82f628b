//! The arrival of entities from the previous holder of their shard.

use std::collections::VecDeque;

use super::executor::Executor;
use super::key::SharedKey;
use super::losses::Losses;
use super::shard::Shard;
use super::snapshot::{Record, Snapshot};
use crate::holding::Transfer;
use crate::probe::Safeguard;

/// Takes in everything that the previous holder has sent ahead, before the worker's next message.
pub(super) fn restore_all(shard: &mut Shard, executor: &mut Executor, transfer: Transfer) {
    let losses = Losses::of_arrival(&executor.host, shard.number);
    let mut records = transfer.records.into_iter();
    let mut unsaved = VecDeque::new();
    executor.repeat(shard.number, move |shard, executor| {
        if let Some(record) = records.next() {
            match executor.host.codec.decode(&record) {
                Ok(Record::Entity(key, snapshot)) => {
                    restore(shard, executor, key, snapshot, &losses)
                }
                Ok(Record::Late(_)) if executor.host.omits(Safeguard::BusyWaits) => {}
                Ok(Record::Late(key)) => shard.expect(executor, key),
                Ok(Record::Unsaved(key, runs)) => {
                    shard.record(&*key, runs);
                    unsaved.push_back(key);
                }
                Err(why) => losses.add(None, why),
            }
        } else {
            shard.revive(executor, unsaved.pop_front()?);
        }
        Some(())
    });
}

/// Takes in one entity.
pub(super) fn restore(
    shard: &mut Shard,
    executor: &mut Executor,
    key: SharedKey,
    Snapshot { state, timers, has_stopped }: Snapshot,
    losses: &Losses,
) {
    let entity = state.and_then(|state| {
        let mut entity = executor.idle.create(&*key, shard.epoch);
        entity.read(&state).map_err(|why| losses.add(Some(&*key), why)).ok()?;
        Some(entity)
    });
    if has_stopped {
        shard.record(&*key, false);
    }
    shard.adopt(executor, key, entity, timers);
}
