//! The names of peers as labels of metrics.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

/// A recorder keeps each label for ever, and replicas have a new name at each start.
const LABELS_MAX: usize = 1024;

/// The label of all further peers. It is no valid name of a node.
const OTHERS: &str = "_others";

/// The names that a node has used as labels.
#[derive(Default)]
pub(crate) struct PeerLabels(Mutex<BTreeSet<Arc<str>>>);

impl PeerLabels {
    pub(crate) fn of(&self, peer: &Arc<str>) -> Arc<str> {
        let mut used = self.0.lock();
        if used.len() < LABELS_MAX {
            used.insert(peer.clone());
        }
        used.get(peer).cloned().unwrap_or_else(|| OTHERS.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_beyond_the_limit_share_a_label_and_earlier_ones_keep_theirs() {
        let labels = PeerLabels::default();
        let label = |number: usize| labels.of(&format!("n{number}").into()).to_string();
        assert!((0..LABELS_MAX).all(|number| label(number) == format!("n{number}")));
        assert_eq!([label(LABELS_MAX), label(0)], [OTHERS, "n0"]);
    }
}
