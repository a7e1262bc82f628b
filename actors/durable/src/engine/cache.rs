//! The states of idle actors.

use std::collections::HashMap;
use std::mem::take;
use std::sync::Arc;

use super::actor::Known;
use crate::data::hot::HotStates;
use crate::store::State;

/// The memory of an entry beside its key and its text.
const ENTRY_BYTES: usize = 128;

/// The share of the cache that the texts always leave to the decoded states.
const DECODED_ONE_IN: usize = 8;

/// A cache with two generations. When the young one is full, the old one is dropped. It is never iterated.
pub(super) struct Cache {
    young: Generation,
    old: Generation,
    young_bytes: usize,
    old_bytes: usize,
    bytes_max: usize,
    /// The decoded states, in the room that the texts leave.
    pub(super) hot: Arc<HotStates>,
}

/// States, each with the tenure of its shard in which it is valid.
type Generation = HashMap<Arc<str>, (u64, Option<State>)>;

impl Cache {
    pub(super) fn new(bytes_max: usize) -> Self {
        let hot = Arc::new(HotStates::new(bytes_max / 2));
        Self {
            young: Generation::new(),
            old: Generation::new(),
            young_bytes: 0,
            old_bytes: 0,
            bytes_max,
            hot,
        }
    }

    /// Removes a state, and returns it if it belongs to this tenure.
    pub(super) fn take(&mut self, key: &str, tenure: u64) -> Known<State> {
        let young = self.young.remove(key);
        self.young_bytes -= young.as_ref().map_or(0, |(_, state)| bytes(key, state.as_ref()));
        let old = || self.old.remove(key).inspect(|it| self.old_bytes -= bytes(key, it.1.as_ref()));
        young.or_else(old).filter(|it| it.0 == tenure).map(|it| it.1)
    }

    /// Adds the state of a key that was taken before.
    pub(super) fn put(&mut self, key: Arc<str>, tenure: u64, state: Option<State>) {
        let bytes = bytes(&key, state.as_ref());
        let generation_bytes_max = (self.bytes_max - self.bytes_max / DECODED_ONE_IN) / 2;
        if bytes > generation_bytes_max {
            return;
        }
        if self.young_bytes + bytes > generation_bytes_max {
            (self.old, self.old_bytes) = (take(&mut self.young), take(&mut self.young_bytes));
        }
        self.young_bytes += bytes;
        self.young.insert(key, (tenure, state));
        let free_bytes = self.bytes_max - self.young_bytes - self.old_bytes;
        self.hot.set_bytes_max(free_bytes.min(self.bytes_max / 2));
    }
}

fn bytes(key: &str, state: Option<&State>) -> usize {
    ENTRY_BYTES + key.len() + state.map_or(0, |it| it.json.len())
}
