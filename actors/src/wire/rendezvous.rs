//! The choice among several receivers, for the policies of the registry and of services.
//!
//! A policy keeps the [`best`] candidates. It then takes [`one_of`] them, in turn or at random, or
//! the [`owner`] of a key by rendezvous hashing.
//!
//! The hashing must never change: every build on every machine has to assign a key to the same
//! owner. Owners have no weights, so each candidate costs one integer comparison. The crate
//! `hrw-hash` supports weights, and therefore uses floating-point logarithms and sorts a table for
//! each key.

use std::cmp::Reverse;

pub use umbel_codec::__private::hash::{mixed, place};

/// Returns the index of the owner of `key`. `among` holds the candidates, each with its index and
/// the hash of its name. If two have the same hash, the lower index wins. Returns `None` if there
/// are no candidates.
pub fn owner(key: &[u8], among: impl IntoIterator<Item = (usize, u64)>) -> Option<usize> {
    let key = place(key);
    let weigh = |(index, place)| (mixed(place ^ key), Reverse(index));
    let (_, Reverse(index)) = among.into_iter().map(weigh).max()?;
    Some(index)
}

/// Returns the indices of the candidates with the lowest rank, in order. A candidate without a rank
/// is never among them.
pub fn best<C, R: Ord + Copy>(
    among: &[C],
    rank: impl Fn(&C) -> Option<R> + Copy,
) -> impl Iterator<Item = usize> + Clone {
    let lowest = among.iter().filter_map(rank).min();
    (0..among.len()).filter(move |index| lowest.is_some() && rank(&among[*index]) == lowest)
}

/// Returns the index at the position `number`, which wraps around. Returns `None` if there are no
/// indices.
pub fn one_of(mut indices: impl Iterator<Item = usize> + Clone, number: u64) -> Option<usize> {
    let position = number.checked_rem(indices.clone().count() as u64)?;
    indices.nth(usize::try_from(position).ok()?)
}
