//! The arrival of entities from the previous holder of their shard.

use super::AsyncEntity;
use super::desk::Desk;
use super::losses::Losses;
use super::parcel::{self, Luggage, Parcel};
use super::shard::Shard;
use crate::holding::Cargo;
use crate::probe::Safeguard;

const NO_CODEC: &str = "this node lacks the option `move_states`";

/// Takes in everything that the previous holder has sent ahead.
pub(super) fn unload<E: AsyncEntity>(shard: &mut Shard<E>, desk: &mut Desk<E>, cargo: Cargo) {
    let losses = Losses::new(&desk.host, shard.number);
    for state in cargo.states {
        let read = desk.host.options.codec.as_ref().map(|codec| (codec.read_by_order)(&state));
        match read.unwrap_or_else(|| Err(NO_CODEC.to_owned())) {
            Ok((key, entity)) => shard.adopt(desk, key, Some(entity), Vec::new()),
            Err(why) => losses.add(None, why),
        }
    }
    let mut unsaved = Vec::new();
    for parcel in cargo.parcels {
        match parcel::decode(&parcel) {
            Ok(Parcel::Entity(key, luggage)) => unpack(shard, desk, key, luggage, &losses),
            Ok(Parcel::Late(_)) if desk.host.omits(Safeguard::BusyWaits) => {}
            Ok(Parcel::Late(key)) => shard.expect(desk, key),
            Ok(Parcel::Unsaved(key, runs)) => {
                shard.remembered.iter_mut().for_each(|it| it.record(&key, runs));
                unsaved.push(key);
            }
            Err(why) => losses.add(None, why),
        }
    }
    unsaved.into_iter().for_each(|key| shard.revive(desk, key));
}

/// Takes in one entity.
pub(super) fn unpack<E: AsyncEntity>(
    shard: &mut Shard<E>,
    desk: &mut Desk<E>,
    key: E::Key,
    Luggage { state, timers, has_stopped }: Luggage<E::Message>,
    losses: &Losses<E>,
) {
    let codec = desk.host.options.codec.as_ref().ok_or_else(|| NO_CODEC.to_owned());
    let entity = state.map(|state| codec.and_then(|codec| (codec.read)(&state)));
    let entity = entity.and_then(|read| read.map_err(|why| losses.add(Some(&key), why)).ok());
    if has_stopped {
        shard.remembered.iter_mut().for_each(|it| it.record(&key, false));
    }
    shard.adopt(desk, key, entity, timers);
}
