//! The rejection of messages from former holders of owned names.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_actors::__private::owned::Stamp;

/// Maximum number of names in each of the two generations.
const NAMES_MAX: usize = 1 << 16;

/// The highest epoch that this node has seen of each owned name. A name is kept until at least
/// [`NAMES_MAX`] others were seen after it.
#[derive(Default)]
pub(crate) struct Fences(Mutex<Generations>);

#[derive(Default)]
struct Generations {
    young: BTreeMap<u64, Arc<Mutex<u64>>>,
    old: BTreeMap<u64, Arc<Mutex<u64>>>,
}

impl Fences {
    /// Calls `deliver` unless a higher epoch was seen. A message of a higher epoch on another link
    /// waits meanwhile, so it cannot overtake.
    pub(crate) fn pass<R>(&self, stamp: Stamp, deliver: impl FnOnce() -> R) -> Option<R> {
        let fence = self.of(stamp.name);
        let mut highest = fence.lock();
        (stamp.epoch >= *highest).then(|| {
            *highest = stamp.epoch;
            deliver()
        })
    }

    fn of(&self, name: u64) -> Arc<Mutex<u64>> {
        let Generations { young, old } = &mut *self.0.lock();
        let fence = young.entry(name).or_insert_with(|| old.remove(&name).unwrap_or_default());
        let fence = fence.clone();
        if young.len() == NAMES_MAX {
            *old = std::mem::take(young);
        }
        fence
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_epoch_is_rejected_until_its_name_is_displaced() {
        let fences = Fences::default();
        let passes = |name, epoch| fences.pass(Stamp { name, epoch }, || ()).is_some();
        assert!(passes(0, 5) && passes(0, 5) && passes(0, 7) && !passes(0, 5));
        let mut others = 1..;
        assert!(others.by_ref().take(NAMES_MAX).all(|name| passes(name, 1)));
        assert!(!passes(0, 5));
        assert!(others.take(2 * NAMES_MAX).all(|name| passes(name, 1)));
        assert!(passes(0, 5));
    }
}
