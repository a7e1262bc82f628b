//! Deadlock detection for event handlers that publish events.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// A graph of event handlers that wait for room in each other's queues. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(super) struct WaitGraph(Arc<Mutex<Edges>>);

/// For each pair of topics, the number of handlers of the first one that wait for room in the
/// queues of the second one.
#[derive(Debug, Default)]
struct Edges(BTreeMap<(String, String), usize>);

/// A handler that waits for room. Dropping it removes it from the graph.
pub(super) struct Waiting {
    graph: WaitGraph,
    wait: (String, String),
}

impl WaitGraph {
    /// Records that a handler of `handled` waits for room in a queue of `topic`. Returns `None` if
    /// that would be a deadlock: the handlers of `topic` already wait for those of `handled`,
    /// directly or through others.
    pub(super) fn wait(&self, handled: &str, topic: &str) -> Option<Waiting> {
        let wait = (handled.to_owned(), topic.to_owned());
        self.0.lock().begin(&wait).then(|| Waiting { graph: self.clone(), wait })
    }

    /// Returns `topic`, and the topics whose handlers wait for it, directly or through others.
    #[cfg(feature = "ownership")]
    pub(super) fn blocked_by(&self, topic: &str) -> Vec<String> {
        let edges = self.0.lock();
        let waiting: BTreeSet<_> =
            edges.0.keys().map(|(handled, _)| handled.as_str()).chain([topic]).collect();
        waiting.into_iter().filter(|it| edges.reaches(it, topic)).map(str::to_owned).collect()
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.graph.0.lock().end(&self.wait);
    }
}

impl Edges {
    fn begin(&mut self, wait: &(String, String)) -> bool {
        let (handled, topic) = wait;
        if self.reaches(topic, handled) {
            return false;
        }
        *self.0.entry(wait.clone()).or_default() += 1;
        true
    }

    fn end(&mut self, wait: &(String, String)) {
        if let Some(count) = self.0.get_mut(wait) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(wait);
            }
        }
    }

    /// Returns whether handlers of `from` wait for those of `to`, directly or through others.
    fn reaches(&self, from: &str, to: &str) -> bool {
        let (mut seen, mut next) = (BTreeSet::from([from]), vec![from]);
        while let Some(topic) = next.pop() {
            if topic == to {
                return true;
            }
            let waited_for = self.0.keys().filter(|(handled, _)| handled == topic);
            next.extend(waited_for.map(|(_, topic)| topic.as_str()).filter(|one| seen.insert(one)));
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_that_would_cause_a_deadlock_is_refused() {
        let graph = WaitGraph::default();
        assert!(graph.wait("a", "a").is_none(), "a handler waits for itself");
        let first = graph.wait("a", "b").unwrap();
        let second = graph.wait("b", "c").unwrap();
        let again = graph.wait("a", "b").unwrap();
        assert!(graph.wait("c", "a").is_none());
        assert!(graph.wait("a", "c").is_some(), "two paths to the same topic are not a cycle");
        drop(first);
        assert!(graph.wait("c", "a").is_none(), "another handler still waits");
        drop(again);
        assert!(graph.wait("c", "a").is_some());
        drop(second);
        assert!(graph.0.lock().0.is_empty());
    }
}
