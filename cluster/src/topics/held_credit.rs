//! The credit of other nodes that subscribers on this node hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_actors::wire::{Charge, Credit};

/// A token for each publishing node, which every unread publication that holds its credit shares.
#[derive(Debug, Default)]
pub(crate) struct HeldCredit(Mutex<BTreeMap<Arc<str>, Arc<()>>>);

impl HeldCredit {
    /// Returns a charge that holds `charge`, and is tracked until it is dropped.
    pub(super) fn track(&self, from: &Arc<str>, charge: Charge) -> Charge {
        let mut tokens = self.0.lock();
        if !tokens.contains_key(from) {
            tokens.retain(|_, token| is_shared(token));
        }
        let _token = tokens.entry(from.clone()).or_default().clone();
        Charge::new(Arc::new(Tracked { _charge: charge, _token }), 0)
    }

    /// Returns whether a subscriber holds credit of the node with this name.
    pub(crate) fn is_held(&self, node: &str) -> bool {
        self.0.lock().get(node).is_some_and(is_shared)
    }
}

fn is_shared(token: &Arc<()>) -> bool {
    Arc::strong_count(token) > 1
}

/// A charge with its token. Dropping it releases both.
struct Tracked {
    _charge: Charge,
    _token: Arc<()>,
}

impl Credit for Tracked {
    fn release(&self, _: u32) {}
}
