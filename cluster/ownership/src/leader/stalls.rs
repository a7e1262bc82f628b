//! The decision when the revocable shards of a stalled application move.
//!
//! A long turn that loses its shard is repeated, and stalls the next holder. So each holder gets more time than the last.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::grants::Key;

/// The stall that a shard's second holder may have. It doubles for each further one.
const SECOND_STALL_MAX: Duration = Duration::from_secs(30);

/// Time without a stalled holder after which a shard begins anew.
const CALM: Duration = Duration::from_secs(60);

/// The shards that were recently taken from stalled holders.
#[derive(Default)]
pub(super) struct Stalls(BTreeMap<Key, Taken>);

struct Taken {
    /// The last grant that was ended. The command may need a repetition.
    epoch: u64,
    stall_max: Duration,
    /// The last time at which its holder was stalled.
    stalled_at: Duration,
}

impl Stalls {
    /// Forgets the shards that have been calm.
    pub(super) fn forget(&mut self, now: Duration) {
        self.0.retain(|_, it| now < it.stalled_at + CALM);
    }

    /// Decides whether a grant ends, whose holder has made no progress for `stall`.
    pub(super) fn ends(&mut self, now: Duration, key: &Key, epoch: u64, stall: Duration) -> bool {
        let first = Taken { epoch, stall_max: SECOND_STALL_MAX, stalled_at: now };
        let taken = self.0.entry(key.clone()).or_insert(first);
        taken.stalled_at = now;
        if taken.epoch != epoch && stall >= taken.stall_max {
            taken.epoch = epoch;
            taken.stall_max = taken.stall_max.saturating_mul(2);
        }
        taken.epoch == epoch
    }
}

#[cfg(test)]
mod tests {
    use crate::grants::Name;

    use super::*;

    #[test]
    fn each_holder_of_a_shard_may_stall_for_longer_until_a_minute_is_calm() {
        let key = Key { name: Name::new("tallies").unwrap(), shard: Some(0) };
        let (mut stalls, mut now) = (Stalls::default(), Duration::ZERO);
        for (epoch, calm, expected) in [(1, 0, 4), (2, 0, 30), (3, 50, 60), (4, 0, 120), (5, 60, 4)]
        {
            now += Duration::from_secs(calm);
            let ended_after = (4..999).find(|seconds| {
                now += Duration::from_secs(1);
                stalls.forget(now);
                stalls.ends(now, &key, epoch, Duration::from_secs(*seconds))
            });
            assert_eq!(ended_after, Some(expected));
            assert!(stalls.ends(now, &key, epoch, Duration::ZERO), "a failed command is repeated");
        }
    }
}
